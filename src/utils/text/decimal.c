/* Converts exactly between doubles and text (decimal.h). Both directions multiply a big integer by powers of ten and
 * two, and then round once, half to even. */
#include "utils/text/decimal.h"

#include "utils/assert.h"

#include <string.h>

enum {
    BIG_LIMBS = 128,
    /* Later digits only matter as zero or non-zero, because a value halfway between two doubles has at most 768
     * significant digits. */
    DIGITS_KEPT = 800,
    FIVE_TO_13 = 1220703125,
    BILLION = 1000000000,
    NO_DIGIT = 36,
};

#define SIGN_BIT (UINT64_C(1) << 63)
#define HIDDEN_BIT (UINT64_C(1) << 52)
#define INFINITY_BITS (UINT64_C(0x7ff) << 52)
#define QUIET_BIT (UINT64_C(1) << 51)

/* An unsigned integer, least significant limb first. The highest of its n limbs is not zero. */
struct big {
    int n;
    uint32_t limbs[BIG_LIMBS];
};

static void big_multiply_add(struct big *b, uint32_t factor, uint32_t addend)
{
    uint64_t carry = addend;
    for (int i = 0; i < b->n; i++) {
        carry += (uint64_t)b->limbs[i] * factor;
        b->limbs[i] = (uint32_t)carry;
        carry >>= 32;
    }
    if (carry != 0) {
        syn_assert(b->n < BIG_LIMBS);
        b->limbs[b->n++] = (uint32_t)carry;
    }
}

/* Divides `b` in place, and returns the remainder. */
static inline uint32_t big_divide(struct big *b, uint32_t divisor)
{
    uint64_t rest = 0;
    for (int i = b->n - 1; i >= 0; i--) {
        rest = rest << 32 | b->limbs[i];
        b->limbs[i] = (uint32_t)(rest / divisor);
        rest %= divisor;
    }
    b->n -= b->n > 0 && b->limbs[b->n - 1] == 0;
    return (uint32_t)rest;
}

static int big_bits(const struct big *b)
{
    return b->n == 0 ? 0 : 32 * b->n - __builtin_clz(b->limbs[b->n - 1]);
}

/* Multiplies by 2^power and rounds down. Returns true if that dropped a bit that was set. */
static bool big_shift(struct big *b, int power)
{
    int limbs = power >= 0 ? power / 32 : -((31 - power) / 32);
    big_multiply_add(b, UINT32_C(1) << (power - 32 * limbs), 0);
    if (limbs >= 0 && b->n > 0) {
        syn_assert(b->n + limbs <= BIG_LIMBS);
        memmove(b->limbs + limbs, b->limbs, (size_t)b->n * sizeof b->limbs[0]);
        memset(b->limbs, 0, (size_t)limbs * sizeof b->limbs[0]);
        b->n += limbs;
        return false;
    }
    int dropped = limbs >= 0 ? 0 : -limbs < b->n ? -limbs : b->n;
    bool inexact = false;
    for (int i = 0; i < dropped; i++) {
        inexact |= b->limbs[i] != 0;
    }
    b->n -= dropped;
    memmove(b->limbs, b->limbs + dropped, (size_t)b->n * sizeof b->limbs[0]);
    return inexact;
}

static uint32_t power_of_five(int power)
{
    uint32_t result = 1;
    while (power-- > 0) {
        result *= 5;
    }
    return result;
}

/* Multiplies by 10^tens * 2^twos and rounds down. Returns true if the result is inexact. */
static bool big_scale(struct big *b, int tens, int twos)
{
    for (int left = tens; left > 0; left -= 13) {
        big_multiply_add(b, left >= 13 ? FIVE_TO_13 : power_of_five(left), 0);
    }
    bool inexact = big_shift(b, tens + twos);
    for (int left = -tens; left > 0; left -= 13) {
        inexact |= (left >= 13 ? big_divide(b, FIVE_TO_13) : big_divide(b, power_of_five(left))) != 0;
    }
    return inexact;
}

/* Like big_scale, but rounds to the nearest integer. `above` says that the true value is slightly more than b. */
static void big_round(struct big *b, int tens, int twos, bool above)
{
    above |= big_scale(b, tens, twos + 1);
    bool half = big_divide(b, 2) != 0, odd = b->n > 0 && (b->limbs[0] & 1) != 0;
    if (half && (above || odd)) {
        big_multiply_add(b, 1, 1);
    }
}

/* --- text to number */

static int digit_value(char c)
{
    int letter = c | 32;
    return c >= '0' && c <= '9' ? c - '0' : letter >= 'a' && letter <= 'z' ? letter - 'a' + 10 : NO_DIGIT;
}

static bool starts_with_letters(const char *text, const char *lower)
{
    while (*lower != '\0' && (*text | 32) == *lower) {
        text++, lower++;
    }
    return *lower == '\0';
}

static const char *skip_space_and_sign(const char *p, bool *negative)
{
    while (*p == ' ' || (*p >= '\t' && *p <= '\r')) {
        p++;
    }
    *negative = *p == '-';
    return p + (*p == '-' || *p == '+');
}

size_t decimal_parse_unsigned(const char *text, int base, uint64_t *out)
{
    bool negative, overflow = false;
    const char *p = skip_space_and_sign(text, &negative);
    if ((base == 0 || base == 16) && p[0] == '0' && (p[1] | 32) == 'x' && digit_value(p[2]) < 16) {
        p += 2;
        base = 16;
    } else if (base == 0) {
        base = p[0] == '0' ? 8 : 10;
    }
    const char *first = p;
    uint64_t value = 0;
    for (; digit_value(*p) < base; p++) {
        overflow |= __builtin_mul_overflow(value, (uint64_t)base, &value);
        overflow |= __builtin_add_overflow(value, (uint64_t)digit_value(*p), &value);
    }
    *out = overflow ? UINT64_MAX : negative ? 0 - value : value;
    return p == first ? 0 : (size_t)(p - text);
}

/* The value is digits * base^power, or slightly more if `above` is set. */
struct significand {
    struct big digits;
    int count;
    int64_t power;
    bool above;
};

static bool has_digits(const char *p, int base)
{
    return digit_value(p[p[0] == '.']) < base;
}

static const char *read_significand(const char *p, int base, struct significand *s)
{
    s->digits.n = s->count = 0;
    s->power = 0;
    s->above = false;
    /* Digits collect in `pending`, so that several go into the big integer in one step. */
    uint32_t pending = 0, factor = 1;
    for (bool fraction = false; digit_value(*p) < base || (*p == '.' && !fraction); p++) {
        if (*p == '.') {
            fraction = true;
        } else if (s->count == DIGITS_KEPT) {
            s->above |= *p != '0';
            s->power += !fraction;
        } else {
            s->count += s->count > 0 || *p != '0';
            s->power -= fraction;
            pending = pending * (uint32_t)base + (uint32_t)digit_value(*p);
            factor *= (uint32_t)base;
        }
        if (factor >= UINT32_C(1) << 28) {
            big_multiply_add(&s->digits, factor, pending);
            pending = 0, factor = 1;
        }
    }
    big_multiply_add(&s->digits, factor, pending);
    return p;
}

/* Parses the exponent that `letter` introduces, and returns the position after it. A letter without digits after it is
 * not part of the number. */
static const char *read_exponent(const char *p, char letter, int64_t *exponent)
{
    *exponent = 0;
    const char *digit = (*p | 32) == letter ? p + 1 + (p[1] == '-' || p[1] == '+') : NULL;
    if (digit == NULL || digit_value(*digit) >= 10) {
        return p;
    }
    for (; digit_value(*digit) < 10; digit++) {
        *exponent = *exponent < INT64_MAX / 100 ? *exponent * 10 + (*digit - '0') : *exponent;
    }
    *exponent = p[1] == '-' ? -*exponent : *exponent;
    return digit;
}

/* Returns the bits of the double that is nearest to b * 2^twos. `above` says that the true value is slightly more than
 * that, which decides a tie. */
static uint64_t nearest_double(struct big *b, int64_t twos, bool above)
{
    int64_t top = big_bits(b) - 1 + twos;
    if (b->n == 0 || top < -1076 || top > 1023) {
        return b->n > 0 && top > 0 ? INFINITY_BITS : 0;
    }
    int64_t unit = top - 52 > -1074 ? top - 52 : -1074;
    big_round(b, 0, (int)(twos - unit), above);
    uint64_t mantissa = (b->n > 0 ? b->limbs[0] : 0) | (uint64_t)(b->n > 1 ? b->limbs[1] : 0) << 32;
    /* Adding the mantissa, instead of OR-ing it in, lets its leading 1 bit and any carry from rounding raise the
     * exponent field. */
    return ((uint64_t)(unit + 1074) << 52) + mantissa;
}

static const char *read_finite(const char *p, int base, uint64_t *bits)
{
    struct significand s;
    int64_t exponent;
    p = read_exponent(read_significand(p, base, &s), base == 16 ? 'p' : 'e', &exponent);
    int64_t tens = s.power + exponent;
    if (base == 16) {
        *bits = nearest_double(&s.digits, 4 * s.power + exponent, s.above);
    } else if (s.count == 0 || s.count + tens < -330 || s.count + tens > 310) {
        *bits = s.count > 0 && s.count + tens > 0 ? INFINITY_BITS : 0;
    } else {
        /* A negative power of ten is a division, so the digits are first scaled by 2^twos to leave the quotient more
         * bits than a double has. Each power of ten removes less than 10/3 bits. */
        int twos = tens < 0 ? 66 - (int)tens * 10 / 3 - big_bits(&s.digits) : 0;
        s.above |= big_scale(&s.digits, (int)tens, twos);
        *bits = nearest_double(&s.digits, -twos, s.above);
    }
    return p;
}

/* "nan" may be followed by a name in parentheses. If that is a number, it becomes the payload. */
static const char *read_nan(const char *p, uint64_t *bits)
{
    *bits = INFINITY_BITS | QUIET_BIT;
    if (*p != '(') {
        return p;
    }
    const char *end = p + 1;
    while (digit_value(*end) != NO_DIGIT || *end == '_') {
        end++;
    }
    uint64_t payload;
    if (*end == ')' && p + 1 + decimal_parse_unsigned(p + 1, 0, &payload) == end) {
        *bits |= payload & (QUIET_BIT - 1);
    }
    return *end == ')' ? end + 1 : p;
}

size_t decimal_parse(const char *text, double *out)
{
    bool negative;
    uint64_t bits = INFINITY_BITS;
    const char *p = skip_space_and_sign(text, &negative);
    if (p[0] == '0' && (p[1] | 32) == 'x' && has_digits(p + 2, 16)) {
        p = read_finite(p + 2, 16, &bits);
    } else if (has_digits(p, 10)) {
        p = read_finite(p, 10, &bits);
    } else if (starts_with_letters(p, "inf")) {
        p += starts_with_letters(p, "infinity") ? 8 : 3;
    } else if (starts_with_letters(p, "nan")) {
        p = read_nan(p + 3, &bits);
    } else {
        *out = 0;
        return 0;
    }
    bits |= negative ? SIGN_BIT : 0;
    memcpy(out, &bits, sizeof *out);
    return (size_t)(p - text);
}

/* --- number to text */

/* A finite value without its sign: mantissa * 2^twos. */
struct binary {
    uint64_t mantissa;
    int twos;
};

/* Writes v * 10^tens, rounded to an integer, with leading zeros up to `least` digits. Returns the number of digits. */
static int rounded_digits(char *out, struct binary v, int tens, int least)
{
    struct big b;
    b.limbs[0] = (uint32_t)v.mantissa;
    b.limbs[1] = (uint32_t)(v.mantissa >> 32);
    b.n = b.limbs[1] != 0 ? 2 : b.limbs[0] != 0;
    big_round(&b, tens, v.twos, false);
    char text[DECIMAL_TEXT_BYTES], *end = text + sizeof text, *p = end;
    while (b.n > 0) {
        uint32_t part = big_divide(&b, BILLION);
        for (int i = 0; i < 9 && (b.n > 0 || part > 0); i++, part /= 10) {
            *--p = (char)('0' + part % 10);
        }
    }
    while (end - p < least) {
        *--p = '0';
    }
    memcpy(out, p, (size_t)(end - p));
    return (int)(end - p);
}

/* Writes the first `count` significant digits of v, rounded, and returns the decimal exponent of the first digit. */
static int significant_digits(char *out, struct binary v, int count)
{
    const int64_t log10_of_2 = 1292913986; /* times 2^32 */
    int tens = v.mantissa == 0 ? 0 : (int)((63 - __builtin_clzll(v.mantissa) + v.twos) * log10_of_2 >> 32);
    while (rounded_digits(out, v, count - 1 - tens, count) > count) {
        tens++;
    }
    return tens;
}

/* Writes `count` digits with a point after the first `whole` of them. */
static char *put_with_point(char *p, const char *digits, int count, int whole, bool always_point)
{
    memcpy(p, digits, (size_t)whole);
    p += whole;
    if (count > whole || always_point) {
        *p++ = '.';
    }
    memcpy(p, digits + whole, (size_t)(count - whole));
    return p + count - whole;
}

static char *put_exponent(char *p, int tens, bool upper)
{
    *p++ = upper ? 'E' : 'e';
    *p++ = tens < 0 ? '-' : '+';
    tens = tens < 0 ? -tens : tens;
    if (tens >= 100) {
        *p++ = (char)('0' + tens / 100);
    }
    *p++ = (char)('0' + tens / 10 % 10);
    *p++ = (char)('0' + tens % 10);
    return p;
}

/* Returns true if v is less than 10^tens. */
static bool is_below(struct binary v, int tens)
{
    struct big b = {.n = 2, .limbs = {(uint32_t)v.mantissa, (uint32_t)(v.mantissa >> 32)}};
    big_scale(&b, -tens, v.twos);
    return b.n == 0;
}

static char *put_general(char *p, struct binary v, int precision, bool alternate, bool upper)
{
    enum { ZEROS = 4 }; /* the most zeros that %g prints before the first significant digit */
    char text[DECIMAL_TEXT_BYTES] = "0000", *digits = text + ZEROS;
    int count = precision > 0 ? precision : 1, tens = significant_digits(digits, v, count);
    bool scientific = tens < -ZEROS || tens >= count;
    /* The flag '#' normally keeps trailing zeros. This copies an exception in glibc, which drops them if rounding up is
     * the only reason why the number needs an exponent. */
    bool keeps_zeros = alternate && !(tens == count && is_below(v, tens));
    if (!scientific && tens < 0) {
        digits += tens;
        count -= tens;
    }
    int whole = scientific || tens < 0 ? 1 : tens + 1;
    while (!keeps_zeros && count > whole && digits[count - 1] == '0') {
        count--;
    }
    p = put_with_point(p, digits, count, whole, alternate);
    return scientific ? put_exponent(p, tens, upper) : p;
}

/* Returns true if %g prints the number as plain digits because it is whole and short. Most numbers in scripts are. */
static bool is_short_integer(double magnitude, int precision)
{
    return precision >= 14 && magnitude < 1e14 && (double)(uint64_t)magnitude == magnitude;
}

static char *put_integer(char *p, uint64_t number)
{
    char digits[sizeof "100000000000000"], *end = digits + sizeof digits, *first = end;
    do {
        *--first = (char)('0' + number % 10);
    } while ((number /= 10) > 0);
    return (char *)memcpy(p, first, (size_t)(end - first)) + (end - first);
}

size_t decimal_print(char out[static DECIMAL_TEXT_BYTES], double value, char conversion, int precision, bool alternate)
{
    syn_assert(precision >= 0 && precision <= DECIMAL_PRECISION_MAX);
    uint64_t bits;
    memcpy(&bits, &value, sizeof bits);
    char *p = out, digits[DECIMAL_TEXT_BYTES];
    if (bits & SIGN_BIT) {
        *p++ = '-';
    }
    bits &= ~SIGN_BIT;
    bool upper = conversion == 'E' || conversion == 'G';
    struct binary v = {bits, -1074};
    if (bits >= HIDDEN_BIT) {
        v = (struct binary){(bits & (HIDDEN_BIT - 1)) | HIDDEN_BIT, (int)(bits >> 52) - 1075};
    }
    if (bits >= INFINITY_BITS) {
        memcpy(p, bits == INFINITY_BITS ? (upper ? "INF" : "inf") : (upper ? "NAN" : "nan"), 3);
        p += 3;
    } else if (conversion == 'f') {
        int count = rounded_digits(digits, v, precision, precision + 1);
        p = put_with_point(p, digits, count, count - precision, alternate);
    } else if (conversion == 'e' || conversion == 'E') {
        int tens = significant_digits(digits, v, precision + 1);
        p = put_exponent(put_with_point(p, digits, precision + 1, 1, alternate), tens, upper);
    } else if (!alternate && is_short_integer(value < 0 ? -value : value, precision)) {
        p = put_integer(p, (uint64_t)(value < 0 ? -value : value));
    } else {
        p = put_general(p, v, precision, alternate, upper);
    }
    return (size_t)(p - out);
}
