/* Decides whether a script or transaction may write when memory is short (docs/internals/engine.md, "A full memory").
 * As in Redis, it is refused before its first write, or not at all. Commands use command_has_room() in engine.h. */
#ifndef SYN_NODES_KEYSPACE_ENGINE_MEMORY_ADMISSION_H
#define SYN_NODES_KEYSPACE_ENGINE_MEMORY_ADMISSION_H

#include "nodes/keyspace/engine/execution.h"

/* Returns true if a transaction may begin whose growing commands have `growth` bytes of arguments.
 * `grows_streams` says that it may add streams, consumer groups or pending entries. */
bool memory_admits_transaction(struct execution *x, uint64_t growth, bool grows_streams);

/* Returns true if a script that has a "#!lua" line and may write can begin. Otherwise the reply has an error. */
bool memory_admits_script(struct command_context *c, bool allows_oom);

/* Returns true if a script may call this write command. Otherwise the reply has an error. */
bool memory_admits_call(struct command_context *c);

/* Returns the store_flags with which a unit of cluster version 8 may exceed the memory limit. */
unsigned memory_slack(const struct execution *x);

/* Decides on a change of `bytes` bytes for which the store has no room. Returns true if it must be made nevertheless.
 * Otherwise the reply has an error. */
bool memory_may_exceed(struct command_context *c, uint64_t bytes);

/* Returns true if the unit lacked memory that its group is about to get, and must be sent again. */
static inline bool unit_awaits_memory(const struct unit_state *u)
{
    return u->expects_memory && !u->changed;
}

#endif
