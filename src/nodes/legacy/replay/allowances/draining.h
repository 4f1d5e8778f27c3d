/* Recognises the writes of consumers as cluster version 11 did, and admits them to a database that is full on keys or
 * disk. Logs of that version must replay, so nothing here may change. */
#ifndef SYN_NODES_LEGACY_REPLAY_ALLOWANCES_DRAINING_H
#define SYN_NODES_LEGACY_REPLAY_ALLOWANCES_DRAINING_H

#include "nodes/legacy/replay/allowances/cache_sm_draining.h"
#include "nodes/replicated/engine/execution.h"

/* Classifies a command with a valid arity that is sent alone. */
enum drain_class drain_class_of_command(const struct command *cmd, const slice_t *argv, uint32_t argc);

/* Classifies the script with this text by its first write. */
enum drain_class drain_class_of_script(const struct command_context *c, slice_t script);

/* Returns false only if the script's text shows that it calls no command that may grow the data, except to repeat a
 * renewal or delivery. `c` is its first write, or the command that runs it. */
bool script_may_store(const struct command_context *c, slice_t script, bool (*may_grow)(const struct command *));

/* Classifies the current unit, a valid transaction, by the commands that store data. */
enum drain_class drain_class_of_transaction(const struct execution *x);

/* Returns true if a write of this class may add `bytes` to a full database. The resource is keys or disk. */
bool drain_admits(struct execution *x, enum tenant_resource resource, uint32_t database, enum drain_class class,
                  uint64_t bytes);

/* Returns true for LMOVE and its relatives. */
bool command_moves_element(const struct command *cmd);

#endif
