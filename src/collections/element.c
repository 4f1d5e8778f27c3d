/* Packs elements, and checks packed elements that come from outside (element.h). */
#include "collections/element.h"

enum { VARINT_BYTES_MAX = 10 };

static size_t varint_size(uint64_t number)
{
    return (size_t)(63 - __builtin_clzll(number | 1)) / 7 + 1;
}

static uint8_t *put_varint(uint8_t *to, uint64_t number)
{
    for (; number >= 0x80; number >>= 7) {
        *to++ = (uint8_t)(number | 0x80);
    }
    *to = (uint8_t)number;
    return to + 1;
}

static uint8_t *put_slice(uint8_t *to, slice_t bytes)
{
    if (bytes.len > 0) {
        memcpy(to, bytes.ptr, bytes.len);
    }
    return to + bytes.len;
}

size_t element_size(const struct element *e)
{
    return varint_size(e->member.len << ELEMENT_FLAG_BITS) + e->member.len +
           (e->value.len > 0 ? varint_size(e->value.len) + e->value.len : 0) +
           (e->score != 0 ? varint_size(__builtin_bswap64(e->score)) : 0);
}

uint8_t *element_pack(uint8_t *to, const struct element *e)
{
    unsigned flags = (e->value.len > 0 ? ELEMENT_HAS_VALUE : 0) | (e->score != 0 ? ELEMENT_HAS_SCORE : 0);
    to = put_varint(to, e->member.len << ELEMENT_FLAG_BITS | flags);
    to = e->value.len > 0 ? put_varint(to, e->value.len) : to;
    to = e->score != 0 ? put_varint(to, __builtin_bswap64(e->score)) : to;
    return put_slice(put_slice(to, e->member), e->value);
}

static uint64_t read_varint(struct reader *r)
{
    uint64_t number = 0;
    for (unsigned i = 0; i < VARINT_BYTES_MAX; i++) {
        uint8_t byte = reader_u8(r);
        number |= (uint64_t)(byte & 0x7f) << 7 * i;
        if (byte < 0x80) {
            return number;
        }
    }
    r->ok = false;
    return 0;
}

bool element_read(struct reader *r, struct element *e)
{
    size_t before = reader_left(r);
    uint64_t head = read_varint(r);
    uint64_t value_len = head & ELEMENT_HAS_VALUE ? read_varint(r) : 0;
    e->score = head & ELEMENT_HAS_SCORE ? __builtin_bswap64(read_varint(r)) : 0;
    e->member = reader_take(r, head >> ELEMENT_FLAG_BITS);
    e->value = reader_take(r, value_len);
    return r->ok && before - reader_left(r) == element_size(e);
}
