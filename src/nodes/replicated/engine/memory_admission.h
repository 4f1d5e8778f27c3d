/* Decides whether a script or transaction may write when memory is short (docs/internals/engine.md, "A full memory").
 * As in Redis, it is refused before its first write, or not at all. Commands use command_has_room() in engine.h. */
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

/* What a transaction may add to memory. A set of databases has one bit for each. */
struct transaction_growth {
    uint64_t bytes;     /* the arguments of its growing commands */
    uint32_t databases; /* the set in which those commands write */
    uint32_t others;    /* the set in which it runs scripts, or may add streams, consumer groups or pending entries */
};

/* Returns true if a transaction may begin. */
bool memory_admits_transaction(struct execution *x, struct transaction_growth growth);

/* Returns true if a script that has a "#!lua" line and may write can begin. Otherwise the reply has an error. */
bool memory_admits_script(struct command_context *c, slice_t script, bool allows_oom);

/* Returns true if the script with this text may call this write command. Otherwise the reply has an error. */
bool memory_admits_call(struct command_context *c, slice_t script);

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
