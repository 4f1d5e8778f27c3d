/* Encodes the cache's part of a transaction, and tracks the keys that it reads (cache_txn.h). */
#include "nodes/legacy/handlers/cache_txn.h"

#include "nodes/legacy/handlers/cache_ops_door.h"
#include "nodes/legacy/replay/cache_txn_ops.h"

static void increment_count(struct buf *entry)
{
    le32_put(entry->ptr + ATOMIC_COUNT_AT, le32_get(entry->ptr + ATOMIC_COUNT_AT) + 1);
}

void cache_txn_begin(struct buf *entry, enum cache_multi kind, uint64_t wall_ms)
{
    cache_put_head(entry, CACHE_ENTRY_ATOMIC, (struct request_id){0}, 0);
    buf_put_u8(entry, (uint8_t)kind);
    buf_put_u64(entry, wall_ms);
    buf_put_u32(entry, 0);
}

/* An entry is a list of (key, operation) pairs. The whole command goes into one CACHE_SEVERAL operation on its first
 * key. Each further key gets a CACHE_NAMED operation, which does nothing but list that key in the entry. */
void cache_txn_add(struct buf *entry, slice_t atomic)
{
    static const uint8_t named = CACHE_NAMED;
    struct reader r = reader_of(slice_of(atomic.ptr + ATOMIC_HEAD_BYTES, atomic.len - ATOMIC_HEAD_BYTES)),
                  keys = reader_of(slice_of(atomic.ptr + ATOMIC_COUNT_AT, atomic.len - ATOMIC_COUNT_AT));
    uint32_t n = reader_u32(&keys);
    buf_put_bytes(entry, reader_bytes(&keys));
    reader_bytes(&keys);
    buf_put_u32(entry, (uint32_t)reader_left(&r) + 1);
    buf_put_u8(entry, CACHE_SEVERAL);
    buf_append_slice(entry, slice_of(r.p, reader_left(&r)));
    increment_count(entry);
    for (uint32_t i = 1; i < n; i++) {
        cache_put_op(entry, reader_bytes(&keys), slice_of(&named, 1));
        reader_bytes(&keys);
        increment_count(entry);
    }
}

bool cache_txn_add_op(const struct node *n, struct buf *entry, slice_t op)
{
    if (entry->len == 0) {
        cache_txn_begin(entry, CACHE_MULTI_TXN, n->wall_ms);
    }
    if (op.ptr[0] == CACHE_ENTRY_ATOMIC) {
        cache_txn_add(entry, op);
    } else if (op.ptr[0] == CACHE_ENTRY_BATCH) {
        buf_append_slice(entry, slice_of(op.ptr + 1, op.len - 1));
        increment_count(entry);
    }
    return op.ptr[0] == CACHE_ENTRY_ATOMIC || op.ptr[0] == CACHE_ENTRY_BATCH;
}

/* A script may read any key that it is given, so all of its keys are tracked. */
void track_txn(struct node *n, struct conn *c, slice_t ops, uint64_t index)
{
    struct reader r = reader_of(ops);
    bool script = false;
    while (r.ok && reader_left(&r) > 0 && cache_conn(c)->tracking) {
        slice_t key = reader_bytes(&r), op = reader_bytes(&r);
        uint8_t first = op.len > 0 ? op.ptr[0] : 0;
        script =
            first == CACHE_NAMED ? script : first == CACHE_SEVERAL && op.len > 1 && op.ptr[1] == CACHE_MULTI_SCRIPT;
        if (r.ok && (script || (first != CACHE_NAMED && first != CACHE_SEVERAL && first != CACHE_WATCHED &&
                                op.len > 0 && cache_op_reads(op)))) {
            track_logged_read(n, c, key, index);
        }
    }
}

void cache_txn_track(struct node *n, struct conn *c, slice_t entry, uint64_t index)
{
    struct cache_conn *k = cache_conn(c);
    if (k->tracks_txn) {
        k->tracks_txn = false;
        track_txn(n, c, slice_of(entry.ptr + ATOMIC_COUNT_AT + 4, entry.len - ATOMIC_COUNT_AT - 4), index);
    }
}

void cache_put_one(struct buf *out, slice_t key, slice_t op)
{
    buf_put_u8(out, CACHE_ENTRY_BATCH);
    cache_put_op(out, key, op);
}

void cache_put_watched(struct buf *out, slice_t key, uint64_t index, uint8_t was)
{
    uint8_t condition[10] = {CACHE_WATCHED};
    le64_put(condition + 1, index);
    condition[9] = was;
    cache_put_one(out, key, slice_of(condition, sizeof condition));
}
