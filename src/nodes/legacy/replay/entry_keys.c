/* Inspects a cache entry before it is applied, to find which keys it writes and whether it only frees space. */
#include "nodes/legacy/replay/cache_writes.h"

/* The initial capacity of a key list. It is enough for most batches, so the buffer rarely has to grow. */
enum { KEYS_FIRST_BYTES = 1000 };

bool cache_write_keys(slice_t op, struct buf *keys)
{
    struct reader r = reader_of(op);
    uint8_t kind = reader_u8(&r);
    if (kind != CACHE_ENTRY_BATCH && kind != CACHE_ENTRY_ATOMIC && kind != CACHE_ENTRY_CLEAR) {
        return false;
    }
    reader_u64(&r), reader_u64(&r), reader_u64(&r); /* skips the fields that identify the request */
    if (kind == CACHE_ENTRY_ATOMIC) {
        reader_u8(&r);
    }
    uint32_t n = 0;
    if (kind != CACHE_ENTRY_CLEAR) {
        reader_u64(&r);
        n = reader_u32(&r);
    }
    buf_reserve(keys, op.len < KEYS_FIRST_BYTES ? op.len : KEYS_FIRST_BYTES);
    buf_put_u32(keys, n);
    for (uint32_t i = 0; i < n && r.ok; i++) {
        buf_put_bytes(keys, reader_bytes(&r));
        reader_bytes(&r);
    }
    return r.ok;
}

enum space_need legacy_write_space_needed(slice_t op)
{
    struct reader r = reader_of(op);
    uint8_t kind = reader_u8(&r);
    if (kind != CACHE_ENTRY_BATCH) {
        return kind == CACHE_ENTRY_CLEAR ? SPACE_FREES : SPACE_CONSUMES;
    }
    /* Skip the three fields that identify the request, and the wall time. */
    reader_u64(&r), reader_u64(&r), reader_u64(&r), reader_u64(&r);
    uint32_t n = reader_u32(&r);
    bool all_shrink = n > 0;
    for (uint32_t i = 0; i < n && all_shrink; i++) {
        reader_bytes(&r);
        slice_t command = reader_bytes(&r);
        if (n == 1 && cache_op_reads(command) && reader_done(&r)) {
            return SPACE_NONE; /* Under PBFT, a batch may exist only to order reads. */
        }
        all_shrink = r.ok && cache_op_shrinks(command);
    }
    return all_shrink ? SPACE_FREES : SPACE_CONSUMES;
}
