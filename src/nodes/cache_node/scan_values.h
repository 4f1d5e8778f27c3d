/* The short strings that SCAN WITHVALUES adds to a page of keys.
 *
 * They follow the keys in the reply to CACHE_QUERY_SCAN. Each key has its TTL as a u64 and then its value, or only a
 * zero if it is left out. The list may end early, and a leader of an older release sends none. */
#ifndef SYN_NODES_CACHE_NODE_SCAN_VALUES_H
#define SYN_NODES_CACHE_NODE_SCAN_VALUES_H

#include "nodes/cache_node/machine/cache_sm_store.h"

/* Appends the values of the keys with which `reply` ends. cache_sm_scan() has written those from `keys_at` on. */
void scan_values_put(const struct cache_sm *m, uint64_t now_ms, struct buf *reply, size_t keys_at);

/* Reads the next key's value, and its TTL as PTTL reports it. Returns false if the key was left out. */
bool scan_values_next(struct reader *in, slice_t *value, int64_t *ttl_ms);

#endif
