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

#define TENS(t) t "0" t "1" t "2" t "3" t "4" t "5" t "6" t "7" t "8" t "9"

size_t number_digits(uint8_t *p, uint64_t v)
{
    static const char PAIRS[] =
        TENS("0") TENS("1") TENS("2") TENS("3") TENS("4") TENS("5") TENS("6") TENS("7") TENS("8") TENS("9");
    size_t n = 0;
    uint64_t top = v;
    for (; top >= 10000; top /= 10000) {
        n += 4;
    }
    n += 1 + (size_t)(top >= 10) + (size_t)(top >= 100) + (size_t)(top >= 1000);
    uint8_t *at = p + n;
    for (; v >= 100; v /= 100) {
        at -= 2;
        memcpy(at, &PAIRS[v % 100 * 2], 2);
    }
    if (v >= 10) {
        memcpy(p, &PAIRS[v * 2], 2);
    } else {
        *p = (uint8_t)('0' + v);
    }
    return n;
}

void number_append(struct buf *out, uint64_t v)
{
    out->len += number_digits(buf_reserve(out, NUMBER_DIGITS_MAX), v);
}
