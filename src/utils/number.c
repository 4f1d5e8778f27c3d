/* See number.h. */
#include "utils/number.h"

bool number_parse(slice_t s, int64_t *out)
{
    bool negative = s.len > 0 && s.ptr[0] == '-';
    size_t i = negative;
    uint64_t v = 0, max = (uint64_t)INT64_MAX + negative;
    if (s.len == i || s.len - i > 19 || (s.ptr[i] == '0' && s.len > 1)) {
        return false;
    }
    for (; i < s.len; i++) {
        uint64_t d = (uint64_t)s.ptr[i] - '0';
        if (d > 9 || v > (max - d) / 10) {
            return false;
        }
        v = v * 10 + d;
    }
    *out = (int64_t)(negative ? 0 - v : v);
    return true;
}

slice_t number_print(char text[21], int64_t v)
{
    uint64_t left = v < 0 ? 0 - (uint64_t)v : (uint64_t)v;
    size_t at = 21;
    do {
        text[--at] = (char)('0' + left % 10);
        left /= 10;
    } while (left != 0);
    if (v < 0) {
        text[--at] = '-';
    }
    return slice_of(text + at, 21 - at);
}

size_t number_digits(uint8_t *p, uint64_t v)
{
    size_t n = 1;
    for (uint64_t bound = 10; v >= bound && ++n < NUMBER_DIGITS_MAX;) {
        bound *= 10;
    }
    uint8_t *at = p + n;
    for (; v >= 100; v /= 100) {
        uint32_t two = (uint32_t)(v % 100);
        *--at = (uint8_t)('0' + two % 10);
        *--at = (uint8_t)('0' + two / 10);
    }
    *--at = (uint8_t)('0' + (uint32_t)v % 10);
    if (v >= 10) {
        *--at = (uint8_t)('0' + (uint32_t)v / 10);
    }
    return n;
}

void number_append(struct buf *out, uint64_t v)
{
    out->len += number_digits(buf_reserve(out, NUMBER_DIGITS_MAX), v);
}
