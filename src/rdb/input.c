/* Decodes the lengths and strings of which an RDB file consists, and records a reader's failure. */
#include "rdb/reader_state.h"
#include "utils/number.h"

#include <inttypes.h>
#include <lzf.h>
#include <stdarg.h>
#include <stdio.h>

/* LZF's longest back reference takes 3 bytes and produces 264. */
enum { LZF_EXPANSION_MAX = 88, QUOTED_BYTES_MAX = 48 };

void rdb_quote(struct buf *out, slice_t name)
{
    buf_put_u8(out, '"');
    for (size_t i = 0; i < name.len && i < QUOTED_BYTES_MAX; i++) {
        uint8_t byte = name.ptr[i];
        if (byte >= ' ' && byte <= '~' && byte != '"' && byte != '\\') {
            buf_put_u8(out, byte);
        } else {
            buf_printf(out, "\\x%02x", byte);
        }
    }
    buf_append_str(out, name.len > QUOTED_BYTES_MAX ? "...\"" : "\"");
}

bool rdb_fail(struct rdb_reader *r, enum rdb_status status, const char *format, ...)
{
    if (!rdb_ok(r)) {
        return false;
    }
    char reason[160];
    va_list args;
    va_start(args, format);
    vsnprintf(reason, sizeof reason, format, args);
    va_end(args);
    r->status = status;
    buf_printf(&r->error, "%s (at byte %" PRIu64, reason, r->offset);
    if (r->in_key && r->source != NULL) {
        buf_append_str(&r->error, ", in key ");
        rdb_quote(&r->error, r->item.key.name);
        buf_printf(&r->error, " of database %" PRIu64, r->item.key.database);
    }
    buf_append(&r->error, ")", sizeof ")");
    return false;
}

bool rdb_corrupt(struct rdb_reader *r, const char *reason)
{
    return rdb_fail(r, RDB_CORRUPT, "the data is corrupt: %s", reason);
}

bool rdb_admit_string(struct rdb_reader *r, uint64_t bytes)
{
    if (bytes > r->max_string_bytes || bytes > r->max_total_bytes - r->decoded_bytes) {
        return rdb_fail(r, RDB_TOO_LARGE, "a value is larger than the limit of %" PRIu64 " bytes", r->max_string_bytes);
    }
    r->decoded_bytes += rdb_ok(r) ? bytes : 0;
    return rdb_ok(r);
}

/* Takes between 1 and `max` bytes, or none after a failure. */
static slice_t take_some(struct rdb_reader *r, uint64_t max)
{
    if (r->input.len == 0 && r->source != NULL && rdb_ok(r)) {
        r->input = r->source(r->source_arg);
    }
    if (r->input.len == 0 || !rdb_ok(r)) {
        rdb_fail(r, RDB_TRUNCATED, "the data is truncated");
        return SLICE_LIT("");
    }
    slice_t taken = slice_of(r->input.ptr, max < r->input.len ? max : r->input.len);
    r->input = slice_of(taken.ptr + taken.len, r->input.len - taken.len);
    r->offset += taken.len;
    if (r->source != NULL) {
        r->checksum = rdb_checksum(r->checksum, taken);
    }
    return taken;
}

void rdb_take_bytes(struct rdb_reader *r, void *out, size_t n)
{
    for (size_t done = 0; done < n && rdb_ok(r);) {
        slice_t taken = take_some(r, n - done);
        memcpy((uint8_t *)out + done, taken.ptr, taken.len);
        done += taken.len;
    }
    if (!rdb_ok(r)) {
        memset(out, 0, n);
    }
}

uint64_t rdb_take_fixed(struct rdb_reader *r, size_t bytes)
{
    uint8_t value[8] = {0};
    rdb_take_bytes(r, value, bytes);
    return le64_get(value);
}

static uint64_t finish_length(struct rdb_reader *r, uint64_t first)
{
    if (first < LENGTH_14_BITS) {
        return first;
    }
    if (first < LENGTH_32_BITS) {
        return (first - LENGTH_14_BITS) << 8 | rdb_take_fixed(r, 1);
    }
    if (first == LENGTH_32_BITS) {
        return __builtin_bswap32((uint32_t)rdb_take_fixed(r, 4));
    }
    if (first != LENGTH_64_BITS) {
        rdb_corrupt(r, "a length is malformed");
    }
    return __builtin_bswap64(rdb_take_fixed(r, 8));
}

uint64_t rdb_take_length(struct rdb_reader *r)
{
    return finish_length(r, rdb_take_fixed(r, 1));
}

void rdb_skip_lengths(struct rdb_reader *r, int n)
{
    for (int i = 0; i < n; i++) {
        rdb_take_length(r);
    }
}

/* Takes n bytes. The storage grows only as they arrive, so a false length allocates nothing. */
static slice_t take_raw(struct rdb_reader *r, uint64_t n, struct buf *storage)
{
    if (r->source == NULL && n > 0 && n <= r->input.len) {
        return take_some(r, n);
    }
    buf_clear(storage);
    while (storage->len < n && rdb_ok(r)) {
        buf_append_slice(storage, take_some(r, n - storage->len));
    }
    return rdb_ok(r) && n > 0 ? buf_slice(storage) : SLICE_LIT("");
}

static slice_t take_compressed(struct rdb_reader *r, struct buf *storage)
{
    uint64_t stored_bytes = rdb_take_length(r);
    uint64_t bytes = rdb_take_length(r);
    if (bytes == 0 || bytes > UINT32_MAX || stored_bytes > UINT32_MAX || stored_bytes > 2 * bytes ||
        bytes > stored_bytes * LZF_EXPANSION_MAX) {
        rdb_corrupt(r, "a compressed string has an impossible length");
    }
    rdb_admit_string(r, bytes);
    slice_t stored = take_raw(r, stored_bytes, &r->compressed);
    buf_clear(storage);
    if (rdb_ok(r) &&
        lzf_decompress(stored.ptr, (unsigned)stored.len, buf_reserve(storage, bytes), (unsigned)bytes) != bytes) {
        rdb_corrupt(r, "a compressed string is malformed");
    }
    return rdb_ok(r) ? slice_of(storage->ptr, bytes) : SLICE_LIT("");
}

slice_t rdb_take_string(struct rdb_reader *r, struct buf *storage)
{
    uint64_t first = rdb_take_fixed(r, 1);
    if (first == STRING_LZF) {
        return take_compressed(r, storage);
    }
    if (first == STRING_INT8 || first == STRING_INT16 || first == STRING_INT32) {
        int64_t integer = packed_signed(take_raw(r, UINT64_C(1) << (first - STRING_INT8), storage));
        return number_print((char *)buf_reserve(storage, NUMBER_DIGITS_MAX + 1), integer);
    }
    uint64_t bytes = finish_length(r, first);
    if (r->source == NULL && bytes > r->input.len) {
        rdb_fail(r, RDB_TRUNCATED, "the data is truncated");
    }
    rdb_admit_string(r, bytes);
    return take_raw(r, bytes, storage);
}

bool rdb_take_packed(struct rdb_reader *r, enum packing packing)
{
    return packed_open(&r->packed, packing, rdb_take_string(r, &r->node)) ||
           rdb_corrupt(r, "a listpack, ziplist or intset is malformed");
}
