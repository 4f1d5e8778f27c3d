/* Measures the keys and hash fields that have expired and that no DUE entry has removed yet, so that they do not count
 * as live data (docs/internals/cache.md, "Expiry"). */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_EXPIRY_H
#define SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_EXPIRY_H

#include "nodes/cache_node/machine/cache_sm.h"

/* Returns the part of cache_sm_usage().bytes that has expired at the log time `now_ms`. For more than a thousand items
 * it is an estimate that differs between replicas, so it must not influence the replicated state. */
uint64_t cache_sm_expired_bytes(const struct cache_sm *m, uint64_t now_ms);

/* Returns true if `bytes` more, which do not fit within the memory limit now, may fit once the expired data has been
 * removed. The result is the same on all replicas. It is false before cluster version 9. */
bool cache_sm_expiry_makes_room(const struct cache_sm *m, uint64_t bytes);

/* Returns how often this replica has given a key or a field an expiry time. It is not part of the replicated state. */
uint64_t cache_sm_expiries_added(const struct cache_sm *m);

/* Estimates from a sample the mean time to live, in milliseconds, of a database's keys that have one. As in Redis, the
 * result is 0 if the sample has no such key. It differs between replicas. */
uint64_t cache_sm_mean_ttl_ms(const struct cache_sm *m, uint32_t database, uint64_t now_ms);

/* Returns the number of a database's hashes in which some field has an expiry time. */
uint32_t cache_sm_expiring_hashes(const struct cache_sm *m, uint32_t database);

#endif
