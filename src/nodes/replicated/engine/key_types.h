/* What routing needs to know about the types of keys. Commands use key_type_info() (engine.h). */
#ifndef SYN_NODES_REPLICATED_ENGINE_KEY_TYPES_H
#define SYN_NODES_REPLICATED_ENGINE_KEY_TYPES_H

#include "utils/slice.h"

struct command;

/* The keys that a command can work on. This matters where NODE_TYPE stores streams apart from the other keys. */
enum key_class { KEYS_OTHERS, KEYS_STREAMS, KEYS_ANY };

/* Classifies a command whose arity has been checked. The class of RESTORE depends on its payload. */
enum key_class command_key_class(const struct command *cmd, const slice_t *argv);

/* The text of RESTORE's error BUSYKEY. */
#define BUSY_KEY_TEXT "Target key name already exists."

#endif
