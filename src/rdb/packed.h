/* Redis' three formats for a sequence of values in one string. This header is private to the codec. */
#ifndef SYN_RDB_PACKED_H
#define SYN_RDB_PACKED_H

#include "utils/buf.h"

enum packing { PACKING_NONE, PACKING_LISTPACK, PACKING_ZIPLIST, PACKING_INTSET };

/* A position in a packed string, which it borrows. A zeroed cursor is at its end. */
struct packed_cursor {
    enum packing packing;
    struct reader entries;
    uint64_t left;         /* the number of values that remain */
    size_t previous_bytes; /* the size of the previous entry, or of every entry of an intset */
};

/* A value is an integer if `string.ptr` is NULL. */
struct packed_value {
    slice_t string;
    int64_t integer;
    char digits[21];
};

/* Validates a whole packed string, and places the cursor before its first value. Returns false if it is malformed. */
bool packed_open(struct packed_cursor *cursor, enum packing packing, slice_t bytes);

/* Reads the next value. Returns false at the end. */
bool packed_next(struct packed_cursor *cursor, struct packed_value *value);

/* Reads the next value. Returns false at the end, or if the value is not an integer. */
bool packed_next_integer(struct packed_cursor *cursor, int64_t *integer);

/* Returns a value as a string, which may point into the struct. */
slice_t packed_text(struct packed_value *value);

/* Decodes a little-endian signed integer of at most 8 bytes. */
int64_t packed_signed(slice_t bytes);

/* These append one entry of a listpack. */
void listpack_put_string(struct buf *out, slice_t string);
void listpack_put_integer(struct buf *out, int64_t integer);

/* A listpack consists of a header, its entries, and the byte PACKED_END. */
enum { PACKED_END = 0xff, LISTPACK_OVERHEAD_BYTES = 7 };
void listpack_put_header(struct buf *out, size_t entry_bytes, uint64_t n_entries);

#endif
