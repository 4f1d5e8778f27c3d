/* How a group's store applies BATCH and ATOMIC entries. */
#ifndef SYN_NODES_LEGACY_REPLAY_CACHE_SM_ENTRIES_H
#define SYN_NODES_LEGACY_REPLAY_CACHE_SM_ENTRIES_H

#include "nodes/cache_node/machine/cache_sm_internal.h"
#include "nodes/legacy/replay/cache_entries.h"

/* cache_sm_batch.c. `r` is at the entry's body, after its request head. */
bool sm_entry_has_version(const struct cache_sm *m, enum cache_entry_kind kind, struct reader r);
bool sm_batch_valid(struct reader r);
void sm_batch_run(struct cache_sm *m, struct reader r);
void sm_atomic_run(struct cache_sm *m, struct reader r);
void sm_clear_run(struct cache_sm *m, struct reader r);
struct batch_op {
    slice_t key, op;
};
bool next_op(struct reader *r, struct batch_op *o); /* of a batch or an atomic entry */
/* Prepares `item`, the state of `key`, for running `op`. If the key has no guard and the op has FENCE, the item gets
 * the floor of the op's resource as its guard. Every write with FENCE must call this first. The guard points into `op`.
 */
void sm_guard_from_floor(const struct cache_sm *m, slice_t key, slice_t op, struct cache_item *item);
/* Returns true, with an error in `out`, if an operation from before FEATURE_ENGINE meets a key that is not a string. */
bool sm_refuses_typed(const struct cache_sm *m, const struct cell *c, struct buf *out);
#define TYPED_KEY_REPLY "-BUSY the cluster was upgraded while the command was under way: nothing was done, retry\r\n"
/* Runs one op on one key, its reply goes to out. True: the key has changed. */
bool sm_run(struct cache_sm *m, const struct batch_op *o, uint64_t wall_ms, struct buf *out);
/* cache_sm_multi.c: what follows the head of an atomic entry; true: something has changed. */
/* Returns true if the cluster version of this machine is at least `rules`, or was never set. */
bool sm_has_version(const struct cache_sm *m, uint32_t cluster_version);
bool multi_valid(const struct cache_sm *m, struct reader r);
bool multi_run(struct cache_sm *m, struct reader r, struct buf *out);

struct multi {
    enum cache_multi kind;
    uint64_t wall_ms;
    uint32_t n;
};
bool get_multi(struct reader *r, struct multi *x); /* r: at its ops, then */
/* cache_sm_txn.c: CACHE_MULTI_TXN */
bool txn_op_valid(const struct cache_sm *m, slice_t op);
bool txn_run(struct cache_sm *m, struct reader r, const struct multi *x, struct buf *out);

/* cache_sm_script.c: CACHE_MULTI_SCRIPT; r: at its ops */
bool script_valid(const struct cache_sm *m, struct reader r, uint32_t n);
bool script_run(struct cache_sm *m, struct reader r, const struct multi *x, struct buf *out);
/* cache_sm_script_batch.c */
bool scripts_op_valid(const struct cache_sm *m, slice_t op);
bool scripts_run_batch(struct cache_sm *m, struct reader r, const struct multi *x, struct buf *out);

/* replay/snapshots/cache_v1.c */
bool sm_fills_restore(struct cache_sm *m, struct reader *r);

#endif
