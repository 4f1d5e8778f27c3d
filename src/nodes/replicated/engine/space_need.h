/* Classifies commands by their effect on the size of the data, for a full disk or a full database. */
#ifndef SYN_NODES_REPLICATED_ENGINE_SPACE_NEED_H
#define SYN_NODES_REPLICATED_ENGINE_SPACE_NEED_H

#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/space_class.h"

enum { SHORT_VALUE_BYTES = 256 };

/* Returns the stored state of a key, without counting as a use of it. */
struct cache_item stored_item(const struct execution *x, slice_t key);

/* Returns true if the command's name is in a list that ends with NULL. */
bool command_is_among(const struct command *cmd, const char *const *names);

/* Classifies a command with a valid arity by its first four arguments. If `x` is NULL, it assumes the best state. */
enum space_need command_space_need(const struct execution *x, const struct command *cmd, const slice_t *argv,
                                   uint32_t argc);

/* Returns the size of the arguments after the command's first key. */
uint64_t command_value_bytes(const struct command_context *c);

/* Returns true if the command can enlarge the memory of keys. */
bool command_may_grow_keys(const struct command *cmd);

/* Returns a bit for each database in which the current unit, a valid transaction, acknowledges a message or entry. */
uint32_t unit_acknowledged_databases(const struct execution *x);

#endif
