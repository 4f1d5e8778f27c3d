/* Decodes listpacks, ziplists and intsets, and encodes listpacks. */
#include "rdb/packed.h"

#include "utils/number.h"

/* The first byte of a listpack entry. Up to LISTPACK_STRING_12, its low bits belong to the length or the integer. */
enum {
    LISTPACK_STRING_6 = 0x80,
    LISTPACK_INT_13 = 0xc0,
    LISTPACK_STRING_12 = 0xe0,
    LISTPACK_STRING_32 = 0xf0,
    LISTPACK_INT_16 = 0xf1,
    LISTPACK_INT_64 = 0xf4,
};

/* The byte of a ziplist entry that follows the size of the previous entry. */
enum {
    ZIPLIST_STRING_14 = 0x40,
    ZIPLIST_STRING_32 = 0x80,
    ZIPLIST_INT_16 = 0xc0,
    ZIPLIST_INT_32 = 0xd0,
    ZIPLIST_INT_64 = 0xe0,
    ZIPLIST_INT_24 = 0xf0,
    ZIPLIST_ZERO = 0xf1,
    ZIPLIST_INT_8 = 0xfe,
};

enum { ZIPLIST_LONG_PREVIOUS = 0xfe, COUNT_UNKNOWN = UINT16_MAX, BACK_LENGTH_BYTES_MAX = 5 };

int64_t packed_signed(slice_t bytes)
{
    uint64_t value = bytes.len > 0 && bytes.ptr[bytes.len - 1] >= 0x80 ? UINT64_MAX : 0;
    for (size_t i = bytes.len; i-- > 0;) {
        value = value << 8 | bytes.ptr[i];
    }
    return (int64_t)value;
}

/* Encodes the size that ends a listpack entry, in groups of 7 bits. Redis 7 adds a leading zero group to a size that
 * exactly fills two or more groups with ones, and Redis 8.8 and Valkey 9.1 do not. `padded` selects the older form. */
static slice_t back_length(uint8_t out[BACK_LENGTH_BYTES_MAX], uint64_t size, bool padded)
{
    size_t n = 1;
    while (n < BACK_LENGTH_BYTES_MAX && (size + (padded && n > 1)) >> (7 * n) != 0) {
        n++;
    }
    for (size_t i = 0; i < n; i++) {
        out[i] = (uint8_t)((size >> (7 * (n - 1 - i)) & 0x7f) | (i > 0 ? 0x80 : 0));
    }
    return slice_of(out, n);
}

static bool decode_listpack_entry(struct reader *in, struct packed_value *value)
{
    static const uint8_t INTEGER_BYTES[] = {2, 3, 4, 8};
    const uint8_t *start = in->p;
    uint8_t tag = reader_u8(in);
    if (tag < LISTPACK_STRING_6) {
        value->integer = tag;
    } else if (tag < LISTPACK_INT_13) {
        value->string = reader_take(in, tag & 0x3fU);
    } else if (tag < LISTPACK_STRING_12) {
        value->integer = ((tag & 0x0f) << 8 | reader_u8(in)) - ((tag & 0x10) << 8);
    } else if (tag < LISTPACK_STRING_32) {
        value->string = reader_take(in, (tag & 0x0fU) << 8 | reader_u8(in));
    } else if (tag == LISTPACK_STRING_32) {
        value->string = reader_bytes(in);
    } else if (tag <= LISTPACK_INT_64) {
        value->integer = packed_signed(reader_take(in, INTEGER_BYTES[tag - LISTPACK_INT_16]));
    } else {
        return false;
    }
    uint8_t bytes[BACK_LENGTH_BYTES_MAX];
    slice_t expected = back_length(bytes, (uint64_t)(in->p - start), reader_left(in) > 0 && in->p[0] == 0);
    return slice_eq(reader_take(in, expected.len), expected);
}

/* Returns the size of the integer that follows a ziplist's tag, or 0 if none does. */
static size_t ziplist_integer_bytes(uint8_t tag)
{
    switch (tag) {
    case ZIPLIST_INT_8:
        return 1;
    case ZIPLIST_INT_16:
        return 2;
    case ZIPLIST_INT_24:
        return 3;
    case ZIPLIST_INT_32:
        return 4;
    case ZIPLIST_INT_64:
        return 8;
    default:
        return 0;
    }
}

static bool decode_ziplist_entry(struct packed_cursor *cursor, struct packed_value *value)
{
    struct reader *in = &cursor->entries;
    const uint8_t *start = in->p;
    uint8_t first = reader_u8(in);
    if (first == PACKED_END || (first == ZIPLIST_LONG_PREVIOUS ? reader_u32(in) : first) != cursor->previous_bytes) {
        return false;
    }
    uint8_t tag = reader_u8(in);
    if (tag < ZIPLIST_STRING_14) {
        value->string = reader_take(in, tag);
    } else if (tag < ZIPLIST_STRING_32) {
        value->string = reader_take(in, (tag & 0x3fU) << 8 | reader_u8(in));
    } else if (tag == ZIPLIST_STRING_32) {
        value->string = reader_take(in, __builtin_bswap32(reader_u32(in)));
    } else if (tag >= ZIPLIST_ZERO && tag < ZIPLIST_INT_8) {
        value->integer = tag - ZIPLIST_ZERO;
    } else if (ziplist_integer_bytes(tag) > 0) {
        value->integer = packed_signed(reader_take(in, ziplist_integer_bytes(tag)));
    } else {
        return false;
    }
    cursor->previous_bytes = (size_t)(in->p - start);
    return in->ok;
}

static bool decode_entry(struct packed_cursor *cursor, struct packed_value *value)
{
    value->string = SLICE_NONE;
    value->integer = 0;
    switch (cursor->packing) {
    case PACKING_LISTPACK:
        return decode_listpack_entry(&cursor->entries, value);
    case PACKING_ZIPLIST:
        return decode_ziplist_entry(cursor, value);
    default:
        value->integer = packed_signed(reader_take(&cursor->entries, cursor->previous_bytes));
        return cursor->entries.ok;
    }
}

static bool open_intset(struct packed_cursor *cursor)
{
    uint32_t width = reader_u32(&cursor->entries);
    cursor->previous_bytes = width;
    cursor->left = reader_u32(&cursor->entries);
    if (!cursor->entries.ok || (width != 2 && width != 4 && width != 8) ||
        cursor->left * width != reader_left(&cursor->entries)) {
        return false;
    }
    struct packed_cursor check = *cursor;
    int64_t previous = 0;
    packed_next_integer(&check, &previous);
    for (int64_t next; packed_next_integer(&check, &next); previous = next) {
        if (next <= previous) {
            return false;
        }
    }
    return true;
}

bool packed_open(struct packed_cursor *cursor, enum packing packing, slice_t bytes)
{
    *cursor = (struct packed_cursor){.packing = packing, .entries = reader_of(bytes)};
    if (packing == PACKING_INTSET) {
        return open_intset(cursor);
    }
    struct reader *in = &cursor->entries;
    uint32_t total_bytes = reader_u32(in);
    uint32_t last_offset = packing == PACKING_ZIPLIST ? reader_u32(in) : 0;
    uint16_t count = reader_u16(in);
    if (!in->ok || total_bytes != bytes.len || reader_left(in) == 0 || in->end[-1] != PACKED_END) {
        return false;
    }
    in->end--;
    struct packed_cursor check = *cursor;
    for (struct packed_value value; reader_left(&check.entries) > 0; cursor->left++) {
        if (!decode_entry(&check, &value)) {
            return false;
        }
    }
    return (count == COUNT_UNKNOWN || count == cursor->left) &&
           (packing != PACKING_ZIPLIST || last_offset == bytes.len - 1 - check.previous_bytes);
}

bool packed_next(struct packed_cursor *cursor, struct packed_value *value)
{
    if (cursor->left == 0) {
        return false;
    }
    cursor->left--;
    return decode_entry(cursor, value);
}

bool packed_next_integer(struct packed_cursor *cursor, int64_t *integer)
{
    struct packed_value value;
    if (!packed_next(cursor, &value)) {
        return false;
    }
    *integer = value.integer;
    return value.string.ptr == NULL;
}

slice_t packed_text(struct packed_value *value)
{
    return value->string.ptr != NULL ? value->string : number_print(value->digits, value->integer);
}

static void end_listpack_entry(struct buf *out, size_t start)
{
    uint8_t bytes[BACK_LENGTH_BYTES_MAX];
    buf_append_slice(out, back_length(bytes, out->len - start, true));
}

void listpack_put_string(struct buf *out, slice_t string)
{
    size_t start = out->len;
    if (string.len < 1 << 6) {
        buf_put_u8(out, (uint8_t)(LISTPACK_STRING_6 | string.len));
    } else if (string.len < 1 << 12) {
        buf_put_u8(out, (uint8_t)(LISTPACK_STRING_12 | string.len >> 8));
        buf_put_u8(out, (uint8_t)string.len);
    } else {
        buf_put_u8(out, LISTPACK_STRING_32);
        buf_put_u32(out, (uint32_t)string.len);
    }
    buf_append_slice(out, string);
    end_listpack_entry(out, start);
}

void listpack_put_integer(struct buf *out, int64_t integer)
{
    size_t start = out->len;
    if (integer >= 0 && integer < LISTPACK_STRING_6) {
        buf_put_u8(out, (uint8_t)integer);
    } else if (integer >= INT16_MIN && integer <= INT16_MAX) {
        buf_put_u8(out, LISTPACK_INT_16);
        buf_put_u16(out, (uint16_t)integer);
    } else {
        buf_put_u8(out, LISTPACK_INT_64);
        buf_put_u64(out, (uint64_t)integer);
    }
    end_listpack_entry(out, start);
}

void listpack_put_header(struct buf *out, size_t entry_bytes, uint64_t n_entries)
{
    buf_put_u32(out, (uint32_t)(entry_bytes + LISTPACK_OVERHEAD_BYTES));
    buf_put_u16(out, n_entries < COUNT_UNKNOWN ? (uint16_t)n_entries : COUNT_UNKNOWN);
}
