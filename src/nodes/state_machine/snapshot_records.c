/* Frames and parses the records of a snapshot (snapshot_records.h). The state machines interpret their contents. */
#include "nodes/state_machine/snapshot_records.h"

#include "utils/assert.h"

enum { HEAD_BYTES = 5 };

size_t record_begin(struct buf *out, uint8_t kind)
{
    buf_put_u8(out, kind);
    buf_put_u32(out, 0);
    return out->len;
}

void record_end(struct buf *out, size_t body)
{
    syn_assert(out->len - body <= UINT32_MAX);
    le32_put(out->ptr + body - 4, (uint32_t)(out->len - body));
}

/* Returns the size of the record at the start of `s`, or HEAD_BYTES if its header is still incomplete. */
static uint64_t record_bytes(slice_t s)
{
    return s.len < HEAD_BYTES ? HEAD_BYTES : HEAD_BYTES + (uint64_t)le32_get(s.ptr + 1);
}

static void deliver(struct record_reader *r, slice_t record, record_fn fn, void *arg)
{
    r->refused = !fn(arg, record.ptr[0], slice_of(record.ptr + HEAD_BYTES, record.len - HEAD_BYTES));
}

/* Moves the bytes that the unfinished record lacks out of `piece`, and delivers the record if it is then complete. */
static void complete_partial(struct record_reader *r, slice_t *piece, record_fn fn, void *arg)
{
    while (r->part.len > 0 && piece->len > 0) {
        uint64_t missing = record_bytes(buf_slice(&r->part)) - r->part.len;
        size_t n = missing < piece->len ? (size_t)missing : piece->len;
        buf_append(&r->part, piece->ptr, n);
        *piece = slice_of(piece->ptr + n, piece->len - n);
        if (r->part.len >= HEAD_BYTES && r->part.len == record_bytes(buf_slice(&r->part))) {
            deliver(r, buf_slice(&r->part), fn, arg);
            buf_fini(&r->part); /* A record can be very long, and a reader may live as long as its machine. */
        }
    }
}

bool record_reader_feed(struct record_reader *r, slice_t piece, record_fn fn, void *arg)
{
    if (!r->refused) {
        complete_partial(r, &piece, fn, arg);
    }
    while (!r->refused && piece.len >= HEAD_BYTES && piece.len >= record_bytes(piece)) {
        size_t n = (size_t)record_bytes(piece);
        deliver(r, slice_of(piece.ptr, n), fn, arg);
        piece = slice_of(piece.ptr + n, piece.len - n);
    }
    if (!r->refused) {
        buf_append_slice(&r->part, piece);
    }
    return !r->refused;
}

bool record_reader_done(const struct record_reader *r)
{
    return !r->refused && r->part.len == 0;
}

void record_reader_fini(struct record_reader *r)
{
    buf_fini(&r->part);
}
