/* What eviction needs from a group's store (docs/internals/eviction.md). */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_EVICTION_H
#define SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_EVICTION_H

#include "nodes/cache_node/machine/cache_sm.h"

struct sampled_key {
    slice_t name; /* valid until the store changes */
    uint64_t version;
    uint64_t expire_ms; /* 0 if the key does not expire; comparable only with that of other keys */
    uint64_t bytes;     /* without the object of a handle, and without the parts of a large value */
};

/* Calls `visit` for the few keys at a cursor, and returns the next cursor. The cursors go round the keys of a database,
 * or all keys for DATABASES, starting at any number. The result differs between replicas. */
uint64_t cache_sm_sample(const struct cache_sm *m, uint32_t database, uint64_t cursor,
                         void (*visit)(void *, const struct sampled_key *), void *arg);

/* Frees data that belongs to no key, such as the parts of deleted large values, until the group uses at most `bytes`.
 * Returns false if that is not enough. Call it only while an entry is applied. */
bool cache_sm_shrink_to(struct cache_sm *m, uint64_t bytes);

#endif
