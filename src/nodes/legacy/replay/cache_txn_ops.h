/* The cache's part in transactions (struct txn_ops in service.h), and encoders for that part. */
#ifndef SYN_NODES_LEGACY_REPLAY_CACHE_TXN_OPS_H
#define SYN_NODES_LEGACY_REPLAY_CACHE_TXN_OPS_H

#include "nodes/cache_node/machine/cache_sm.h"
#include "nodes/legacy/replay/cache_entries.h"
#include "nodes/service.h"

/* The cache's transaction hooks. add_op accepts the output of cache_put_one() or cache_put_watched(), or an ATOMIC
 * entry (the log entry of one multi-key command or script). */
extern const struct txn_ops CACHE_TXN_OPS;

/* Tracks the keys that a client has read in the transaction at log index `index` (CLIENT TRACKING). */
void cache_txn_track(struct node *n, struct conn *c, slice_t entry, uint64_t index);

/* Begins an ATOMIC entry that will hold several commands, by writing its header to the empty buffer `entry`. `kind` is
 * CACHE_MULTI_TXN or CACHE_MULTI_SCRIPTS. `wall_ms` is the current Unix time, for commands such as EXPIREAT. */
void cache_txn_begin(struct buf *entry, enum cache_multi kind, uint64_t wall_ms);

/* Appends a multi-key command or a script to an entry begun by cache_txn_begin(). `atomic` is the ATOMIC entry that the
 * command would be on its own. */
void cache_txn_add(struct buf *entry, slice_t atomic);

/* Encodes an operation on one key in the form that CACHE_TXN_OPS.add_op accepts. */
void cache_put_one(struct buf *out, slice_t key, slice_t op);

/* Encodes a WATCH condition for CACHE_TXN_OPS.add_op: the transaction aborts if `key` has changed since the entry at
 * `index`. `was` holds the CACHE_WAS_* flags that describe the key at the time of WATCH. */
void cache_put_watched(struct buf *out, slice_t key, uint64_t index, uint8_t was);

#endif
