/* How a client's node builds the cache's part of a transaction, or a batch of scripts. */
#ifndef SYN_NODES_LEGACY_HANDLERS_CACHE_TXN_H
#define SYN_NODES_LEGACY_HANDLERS_CACHE_TXN_H

#include "nodes/legacy/replay/cache_entries.h"
#include "nodes/service.h"

/* Adds the output of cache_put_one() or cache_put_watched(), or an ATOMIC entry, to a part that is empty at first.
 * Returns false for any other operation. */
bool cache_txn_add_op(const struct node *n, struct buf *entry, slice_t op);

/* Tracks the keys that a client has read in the transaction at log index `index` (CLIENT TRACKING). */
void cache_txn_track(struct node *n, struct conn *c, slice_t entry, uint64_t index);

/* Begins an ATOMIC entry that will hold several commands, by writing its header to the empty buffer `entry`. `kind` is
 * CACHE_MULTI_TXN or CACHE_MULTI_SCRIPTS. `wall_ms` is the current Unix time, for commands such as EXPIREAT. */
void cache_txn_begin(struct buf *entry, enum cache_multi kind, uint64_t wall_ms);

/* Appends a multi-key command or a script to an entry begun by cache_txn_begin(). `atomic` is the ATOMIC entry that the
 * command would be on its own. */
void cache_txn_add(struct buf *entry, slice_t atomic);

/* Encodes an operation on one key in the form that cache_txn_add_op() accepts. */
void cache_put_one(struct buf *out, slice_t key, slice_t op);

/* Encodes a WATCH condition for cache_txn_add_op(): the transaction aborts if `key` has changed since the entry at
 * `index`. `was` holds the CACHE_WAS_* flags that describe the key at the time of WATCH. */
void cache_put_watched(struct buf *out, slice_t key, uint64_t index, uint8_t was);

#endif
