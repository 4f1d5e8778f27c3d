/* The renewal of fill leases (docs/internals/cache.md, "Filling a miss"). */
#ifndef SYN_NODES_CACHE_NODE_CACHE_SM_FILL_H
#define SYN_NODES_CACHE_NODE_CACHE_SM_FILL_H

#include "nodes/cache_node/machine/cache_sm.h"

/* Makes a lease last for at least fill_ms from now. Returns false unless `token` is the key's newest lease. */
bool cache_sm_renew_fill(struct cache_sm *m, slice_t key, uint64_t token, uint64_t fill_ms);

#endif
