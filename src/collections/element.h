/* An element of a collection, and its packed form, which small collections, tree leaves and snapshots share.
 *
 * The packed form is a varint of (member length << 2 | has a value << 1 | has a score), a varint of the value's length,
 * a varint of the byte-swapped score, the member and the value. Absent parts are left out. Swapping the bytes makes the
 * scores of whole numbers short. */
#ifndef SYN_COLLECTIONS_ELEMENT_H
#define SYN_COLLECTIONS_ELEMENT_H

#include "utils/buf.h"

struct element {
    slice_t member; /* a list's item, a set's member or a hash's field */
    slice_t value;  /* the value of a hash's field */
    uint64_t score; /* 0 if the element has none */
};

enum { ELEMENT_HAS_SCORE = 1, ELEMENT_HAS_VALUE = 2, ELEMENT_FLAG_BITS = 2 };

/* Returns the size of the packed form. */
size_t element_size(const struct element *e);

/* Writes the packed form, and returns its end. */
uint8_t *element_pack(uint8_t *to, const struct element *e);

/* Reads a packed element from bytes that may be damaged. Returns false if they are. */
bool element_read(struct reader *r, struct element *e);

static inline uint64_t element_varint(const uint8_t **at)
{
    uint64_t number = *(*at)++;
    if (number >= 0x80) {
        number &= 0x7f;
        unsigned shift = 7;
        do {
            number |= (uint64_t)(**at & 0x7f) << shift;
            shift += 7;
        } while (*(*at)++ >= 0x80);
    }
    return number;
}

/* Reads an element that element_pack() has written, and returns its end. The element points into those bytes. */
static inline const uint8_t *element_unpack(const uint8_t *at, struct element *e)
{
    uint64_t head = element_varint(&at);
    e->member.len = head >> ELEMENT_FLAG_BITS;
    e->value.len = head & ELEMENT_HAS_VALUE ? element_varint(&at) : 0;
    e->score = head & ELEMENT_HAS_SCORE ? __builtin_bswap64(element_varint(&at)) : 0;
    e->member.ptr = at;
    e->value.ptr = at + e->member.len;
    return e->value.ptr + e->value.len;
}

#endif
