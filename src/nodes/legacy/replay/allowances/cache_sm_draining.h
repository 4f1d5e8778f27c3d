/* Bounds what a full database may add before FEATURE_OVERDRAFT. An allowance counts from the database's size at its
 * first use, which may be far above any limit. This is replicated state, so only an entry may change it. */
#ifndef SYN_NODES_LEGACY_REPLAY_ALLOWANCES_CACHE_SM_DRAINING_H
#define SYN_NODES_LEGACY_REPLAY_ALLOWANCES_CACHE_SM_DRAINING_H

#include "nodes/cache_node/machine/cache_sm.h"
#include "nodes/state_machine/tenant_rule.h"

/* Each class of writes has an allowance, which begins where that of the previous class has run out. */
enum drain_class {
    DRAIN_NONE,
    DRAIN_WORK,      /* takes a job, or stores its result */
    DRAIN_UPKEEP,    /* renews a lease, or deletes jobs */
    DRAIN_ESSENTIAL, /* Refusing it would lose a job or end a worker. */
};

/* Returns true if the allowance of this class, or of a lower one, has room. The resource is keys or disk. */
bool cache_sm_use_allowance(struct cache_sm *m, enum tenant_resource resource, uint32_t database,
                            enum drain_class class, uint64_t bytes);

/* Deducts messages, which do not count as the memory of keys, from the disk's allowances that have begun. */
void cache_sm_deduct_messages(struct cache_sm *m, uint32_t database, uint64_t bytes);

/* Ends the allowances above `class`, for whose writes the database has room again. */
void cache_sm_end_allowances(struct cache_sm *m, enum tenant_resource resource, uint32_t database,
                             enum drain_class class);

/* Returns true if the reserve for scripts above the bound is not used up. */
bool cache_sm_group_has_script_reserve(const struct cache_sm *m);

/* Returns true if the reserve for scripts, above the bound and above the database's quota, is not used up. */
bool cache_sm_has_script_reserve(const struct cache_sm *m, uint32_t database);

#endif
