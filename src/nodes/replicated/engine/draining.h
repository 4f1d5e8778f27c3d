/* Recognises the writes of consumers, and admits them to a database that is full on keys or disk
 * (docs/internals/tenants.md, "Draining"). This decides the results of entries, so a change needs a cluster version. */
#ifndef SYN_NODES_REPLICATED_ENGINE_DRAINING_H
#define SYN_NODES_REPLICATED_ENGINE_DRAINING_H

#include "nodes/cache_node/machine/cache_sm_draining.h"
#include "nodes/replicated/engine/execution.h"

/* These classify a command with a valid arity that is sent alone, and one that is part of a transaction. */
enum drain_class drain_class_of_command(const struct command *cmd, const slice_t *argv, uint32_t argc);
enum drain_class drain_class_of_step(const struct command *cmd, const slice_t *argv, uint32_t argc);

/* Classifies the script with this text by its first write. */
enum drain_class drain_class_of_script(const struct command_context *c, slice_t script);

/* Returns true if the command can enlarge the memory of keys. */
bool command_may_grow_keys(const struct command *cmd);

/* Returns false only if the script's text shows that it calls no command that may grow the data, except to repeat a
 * renewal or delivery. `c` is its first write, or the command that runs it. */
bool script_may_store(const struct command_context *c, slice_t script, bool (*may_grow)(const struct command *));

/* Classifies the current unit, a valid transaction, by the commands that store data. */
enum drain_class drain_class_of_transaction(const struct execution *x);

/* Returns a bit for each database in which the current transaction acknowledges, which makes it DRAIN_WORK there. */
uint32_t drain_acknowledged_databases(const struct execution *x);

/* Returns true if a write of this class may add `bytes` to a full database. The resource is keys or disk. */
bool drain_admits(struct execution *x, enum tenant_resource resource, uint32_t database, enum drain_class class,
                  uint64_t bytes);

#endif
