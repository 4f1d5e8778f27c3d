/* Finds out whether a write fits into memory, and refuses it (docs/internals/engine.md, "A full memory"). What may go
 * beyond the limit is decided by admission_rule.h. Commands use command_has_room() in engine.h. */
#ifndef SYN_NODES_REPLICATED_ENGINE_MEMORY_ADMISSION_H
#define SYN_NODES_REPLICATED_ENGINE_MEMORY_ADMISSION_H

#include "nodes/replicated/engine/execution.h"
#include "utils/database.h"

/* Returns the database of a command's first key, which in database 0 may have the prefix of another. */
static inline uint32_t memory_charged_database(const struct command *cmd, const slice_t *argv, uint32_t argc,
                                               uint32_t selected)
{
    uint32_t at = (uint32_t)cmd->first_key;
    return selected == 0 && at > 0 && at < argc && at < STEP_FEW_ARGUMENTS ? database_of(argv[at]) : selected;
}

/* A script needs room for its arguments and for this much, which covers the overhead of a few keys. */
enum { SCRIPT_ROOM_BYTES = 256 };

/* Returns true if a full Redis would refuse the command. */
bool command_needs_memory(const struct command_context *c);

/* Returns true if a unit that has not written may store these bytes. If room is about to be made, it returns false and
 * sets `expects_memory`. */
bool memory_has_room(struct execution *x, uint32_t database, uint64_t bytes);

/* Counts a refusal, unless the unit will run again. */
void memory_note_refusal(struct execution *x, uint32_t database, uint64_t bytes);

/* Counts a refusal, replies OOM, and returns false. */
bool memory_refuse(struct command_context *c, uint32_t database, uint64_t bytes);

/* Returns the store_flags with which a unit of cluster version 8 may exceed the memory limit. */
unsigned memory_slack(const struct execution *x);

/* Decides on a change of `bytes` bytes for which the store has no room. Returns true if it must be made nevertheless.
 * Otherwise the reply has an error. */
bool memory_may_exceed(struct command_context *c, uint32_t database, uint64_t bytes);

/* Returns true if the unit lacked memory that its group is about to get, and must be sent again. */
static inline bool unit_awaits_memory(const struct unit_state *u)
{
    return u->expects_memory && !u->changed;
}

#endif
