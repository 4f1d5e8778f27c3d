/* How a client's node submits key commands before FEATURE_ENGINE. */
#ifndef SYN_NODES_LEGACY_CACHE_OPS_DOOR_H
#define SYN_NODES_LEGACY_CACHE_OPS_DOOR_H

#include "nodes/cache_node/doors/cache_door.h"

/* Submits the entry that ends the lease `token` to fill the key argv[1], by writing it with `op` or by giving it up. */
void legacy_submit_fill(struct call *c, enum cache_multi multi, uint64_t token, slice_t op);

/* Gives up a lease whose client has gone. */
void legacy_abandon_fill(struct node *n, slice_t key, uint64_t token);

#endif
