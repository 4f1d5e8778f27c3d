/* Visits the keys of a group's store with their sizes, for statistics. The order differs between replicas, so commands
 * must use cache_sm_scan() instead. */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_MEASURE_H
#define SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_MEASURE_H

#include "nodes/cache_node/machine/cache_sm.h"

/* Receives a key, and the bytes that it counts against the memory limit without a stream that it refers to. The
 * function may read the store, but must not change it. */
typedef void (*cache_measure_fn)(void *arg, slice_t key, const struct cache_item *item, uint64_t bytes);

/* Visits the keys of one bucket of the hash table that exist at the log time `now_ms`. `cursor` is 0 at first. Returns
 * the next cursor, or 0 after the last bucket. A key may be visited twice if the table shrinks meanwhile. */
uint64_t cache_sm_measure(struct cache_sm *m, uint64_t cursor, uint64_t now_ms, cache_measure_fn visit, void *arg);

#endif
