/* Decides which writes a full database admits (docs/internals/tenants.md, "Draining"). As in Redis, a script or
 * transaction is refused before its first write, or not at all. */
#ifndef SYN_NODES_REPLICATED_ENGINE_ADMISSION_RULE_H
#define SYN_NODES_REPLICATED_ENGINE_ADMISSION_RULE_H

#include "nodes/replicated/engine/execution.h"

/* What a transaction may add to memory. A set of databases has one bit for each. */
struct transaction_growth {
    uint64_t bytes;     /* the arguments of its growing commands */
    uint32_t databases; /* the set in which those commands write */
    uint32_t others;    /* the set in which it runs scripts, or may add streams, consumer groups or pending entries */
};

/* A function that is given a command and returns false has put an error into its reply, unless its comment differs. */
struct admission_rule {
    bool (*memory_admits_transaction)(struct execution *x, struct transaction_growth growth);
    /* Decides whether a script that has a "#!lua" line and may write can begin. */
    bool (*memory_admits_script)(struct command_context *c, slice_t script, bool allows_oom);
    /* Decides whether the script with this text may call this write command. */
    bool (*memory_admits_call)(struct command_context *c, slice_t script);
    /* Decides on a change for which the store has no room, and leaves the reply to its caller. */
    bool (*memory_may_exceed)(struct command_context *c, uint32_t database, uint64_t bytes);
    /* These decide on a command that was sent alone, a script's command, and the current unit, a valid transaction. */
    bool (*disk_admits_command)(struct command_context *c);
    bool (*disk_admits_call)(struct command_context *c, slice_t script);
    bool (*disk_admits_transaction)(struct execution *x, struct buf *error);
};

/* These are defined in overdraft_rule.c, and in legacy/replay/allowances/allowance_rule.c. */
extern const struct admission_rule OVERDRAFT_RULE, ALLOWANCE_RULE;

static inline const struct admission_rule *admission_rule_of(uint32_t cluster_version)
{
    return cluster_version >= FEATURE_OVERDRAFT ? &OVERDRAFT_RULE : &ALLOWANCE_RULE;
}

/* Only cluster version 11 needs these, which end its allowances when a database has room again. */
void allowances_note_room(struct cache_sm *keys, uint32_t database);
void allowances_follow_levels(struct cache_sm *keys, const struct tenant_levels *levels);

/* Returns true if the database has used half of an overdraft, so that the pops of its workers must find nothing. */
bool database_withholds_jobs(const struct cache_sm *keys, const struct tenant_levels *levels, uint32_t database);

/* Refuses a script that begins with a worker's pop from such a database, and returns false. */
bool refuse_withheld_job(struct command_context *c, uint32_t database);

#endif
