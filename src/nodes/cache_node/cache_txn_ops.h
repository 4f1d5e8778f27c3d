/* What the cache does in a transaction (service.h). What joins is an op on a key, or an ATOMIC entry. */
#ifndef SYN_NODES_CACHE_NODE_CACHE_TXN_OPS_H
#define SYN_NODES_CACHE_NODE_CACHE_TXN_OPS_H

#include "nodes/cache_node/machine/cache_sm.h"
#include "nodes/service.h"

extern const struct txn_ops CACHE_TXN_OPS;
/* An ATOMIC entry of several commands over several keys each, which are ATOMIC entries themselves. kind: ALL or
 * SCRIPTS. */
void cache_txn_begin(struct buf *all, enum cache_multi kind, uint64_t wall_ms);
void cache_txn_add(struct buf *all, slice_t atomic);
void cache_put_one(struct buf *out, slice_t key, slice_t op);
/* Instead of an op: the key is as it was when the group had applied this entry, or nothing is done. */
void cache_put_watched(struct buf *out, slice_t key, uint64_t index, uint8_t was /* CACHE_WAS_* */);

#endif
