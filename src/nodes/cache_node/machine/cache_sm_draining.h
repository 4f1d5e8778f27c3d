/* Bounds what a full database may add while it is drained. An allowance counts from the database's size at its first
 * use, which may be far above any limit. This is replicated state, so only an entry may change it. */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_DRAINING_H
#define SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_DRAINING_H

#include "nodes/cache_node/machine/cache_sm.h"

enum allowance {
    ALLOWANCE_RESULTS, /* for transactions that acknowledge messages while memory is full */
    ALLOWANCE_CLEANUP, /* for scripts that delete jobs while the disk's level is LEVEL_EXHAUSTED */
    ALLOWANCE_COUNT,
};

/* Returns true if the allowance has room for `bytes` more, which one that has not begun always has for 0. */
bool cache_sm_allowance_admits(const struct cache_sm *m, enum allowance kind, uint32_t database, uint64_t bytes);

/* Begins the allowance if necessary, and deducts `message_bytes`, which do not count as the memory of keys. */
void cache_sm_use_allowance(struct cache_sm *m, enum allowance kind, uint32_t database, uint64_t message_bytes);

/* Ends the allowance of a database that has room again. */
void cache_sm_end_allowance(struct cache_sm *m, enum allowance kind, uint32_t database);

/* These write the allowances to a snapshot, and load one record. The latter returns false if it is malformed. */
void sm_allowances_save(struct cache_sm *m);
bool sm_allowance_restore(struct cache_sm *m, struct reader *r);

#endif
