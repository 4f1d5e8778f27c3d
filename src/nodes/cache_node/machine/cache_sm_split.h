/* Divides a group's keys among the stores of its children, when a restore reshards the cluster. */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_SPLIT_H
#define SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_SPLIT_H

#include "nodes/cache_node/machine/cache_sm.h"

/* Gives an empty store what `from` has besides keys and leases: its index and clock, its memory bound, the floors of
 * its guards and its remembered replies. Returns false if those are malformed. */
bool cache_sm_inherit(struct cache_sm *to, struct cache_sm *from);

/* Returns the store that takes a key, or NULL to discard it. That store must have inherited from the key's. */
typedef struct cache_sm *(*key_destination_fn)(void *arg, slice_t key);

/* Moves every key out of `from`, which can then only be freed. A stream's key keeps its handle. */
void cache_sm_move_keys(struct cache_sm *from, key_destination_fn destination, void *arg);

#endif
