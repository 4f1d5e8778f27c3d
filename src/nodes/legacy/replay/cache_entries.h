/* The contents of BATCH and ATOMIC entries, in which cluster versions before FEATURE_ENGINE store commands on keys. */
#ifndef SYN_NODES_LEGACY_REPLAY_CACHE_ENTRIES_H
#define SYN_NODES_LEGACY_REPLAY_CACHE_ENTRIES_H

#include "nodes/cache_node/machine/cache_sm.h"
#include "nodes/legacy/replay/ops/cache_op.h"

/* MSETNX has an op for each key, which writes it; FILL and ABANDON have one; the others have the source and the
 * destination, with empty ops. */
enum cache_multi {
    CACHE_MULTI_MSETNX = 1,
    CACHE_MULTI_RENAME,
    CACHE_MULTI_RENAMENX,
    CACHE_MULTI_COPY,
    CACHE_MULTI_COPY_REPLACE,
    CACHE_MULTI_FILL, /* one key; op: u64 token of the right, then the op that writes it: -STALEFILL when the right is
                         over */
    CACHE_MULTI_ABANDON, /* one key; op: u64 token: the right ends; 1, or 0 when it was over */
    CACHE_MULTI_TXN, /* a transaction's: any ops, done in order; a key may come several times. Its reply is no RESP: u32
                        length and RESP3 of each */
    CACHE_MULTI_SCRIPT,      /* the keys that a script names; the first has the script (cache_sm_script.c). Not before
                                FEATURE_SCRIPTS */
    CACHE_MULTI_SCRIPTS,     /* several of them in their order, each by itself: as ALL, with SEVERAL and NAMED. An empty
                                answer: it was not run, and is to be sent again */
    CACHE_MULTI_ONE,         /* one key; op: any, as in a batch, but that no line has it first */
    CACHE_MULTI_RESET_FENCE, /* one key; op: u64 token, then the resource. Not before FEATURE_RESET_FENCE */
    CACHE_MULTI_MAX
};
/* In ALL, instead of an op, by its first byte. STILL: u64 index, u8 CACHE_WAS_*: the key has not changed since that
 * entry (WATCH). SEVERAL: one of the others, with its kind and all that follows; its further keys come behind it with
 * NAMED, which says nothing more. STILL and NAMED have no reply. */
enum { CACHE_NAMED = 253, CACHE_SEVERAL, CACHE_WATCHED };
enum cache_txn_verdict {
    CACHE_TXN_OK,
    CACHE_TXN_WATCH_FAILED,
    CACHE_TXN_FENCED,
    CACHE_TXN_OOM,
    CACHE_TXN_REPLY_LIMIT,
    CACHE_TXN_WORK_LIMIT,
    CACHE_TXN_MALFORMED /* it is something else, or damaged */
};
/* May this ATOMIC entry with ALL be done now? Then every op of it will be. */
enum cache_txn_verdict cache_sm_validate(struct cache_sm *m, uint64_t now_ms, slice_t entry);
void cache_put_op(struct buf *out, slice_t key, slice_t op); /* of a batch; the caller counts */

/* Returns true if `op` is the cache's part of a transaction. Such a part is valid only inside a transaction entry
 * (transactions.h), never as an entry of its own. */
bool cache_op_is_transaction(slice_t op);

#endif
