/* Prints a double with few digits, as Redis 7.4 prints scores (decimal.h). The digits come from the Grisu2 algorithm in
 * Florian Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with Integers" (PLDI 2010). */
#include "utils/text/decimal.h"

#include "utils/number.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { FIRST_POWER = -348, POWER_STEP = 8, LOWEST_EXPONENT = -60 };

/* The leading 64 bits, rounded, of 10^-348, 10^-340, and so on up to 10^340. */
static const uint64_t POWERS_OF_TEN[] = {
    0xfa8fd5a0081c0288, 0xbaaee17fa23ebf76, 0x8b16fb203055ac76, 0xcf42894a5dce35ea, 0x9a6bb0aa55653b2d,
    0xe61acf033d1a45df, 0xab70fe17c79ac6ca, 0xff77b1fcbebcdc4f, 0xbe5691ef416bd60c, 0x8dd01fad907ffc3c,
    0xd3515c2831559a83, 0x9d71ac8fada6c9b5, 0xea9c227723ee8bcb, 0xaecc49914078536d, 0x823c12795db6ce57,
    0xc21094364dfb5637, 0x9096ea6f3848984f, 0xd77485cb25823ac7, 0xa086cfcd97bf97f4, 0xef340a98172aace5,
    0xb23867fb2a35b28e, 0x84c8d4dfd2c63f3b, 0xc5dd44271ad3cdba, 0x936b9fcebb25c996, 0xdbac6c247d62a584,
    0xa3ab66580d5fdaf6, 0xf3e2f893dec3f126, 0xb5b5ada8aaff80b8, 0x87625f056c7c4a8b, 0xc9bcff6034c13053,
    0x964e858c91ba2655, 0xdff9772470297ebd, 0xa6dfbd9fb8e5b88f, 0xf8a95fcf88747d94, 0xb94470938fa89bcf,
    0x8a08f0f8bf0f156b, 0xcdb02555653131b6, 0x993fe2c6d07b7fac, 0xe45c10c42a2b3b06, 0xaa242499697392d3,
    0xfd87b5f28300ca0e, 0xbce5086492111aeb, 0x8cbccc096f5088cc, 0xd1b71758e219652c, 0x9c40000000000000,
    0xe8d4a51000000000, 0xad78ebc5ac620000, 0x813f3978f8940984, 0xc097ce7bc90715b3, 0x8f7e32ce7bea5c70,
    0xd5d238a4abe98068, 0x9f4f2726179a2245, 0xed63a231d4c4fb27, 0xb0de65388cc8ada8, 0x83c7088e1aab65db,
    0xc45d1df942711d9a, 0x924d692ca61be758, 0xda01ee641a708dea, 0xa26da3999aef774a, 0xf209787bb47d6b85,
    0xb454e4a179dd1877, 0x865b86925b9bc5c2, 0xc83553c5c8965d3d, 0x952ab45cfa97a0b3, 0xde469fbd99a05fe3,
    0xa59bc234db398c25, 0xf6c69a72a3989f5c, 0xb7dcbf5354e9bece, 0x88fcf317f22241e2, 0xcc20ce9bd35c78a5,
    0x98165af37b2153df, 0xe2a0b5dc971f303a, 0xa8d9d1535ce3b396, 0xfb9b7cd9a4a7443c, 0xbb764c4ca7a44410,
    0x8bab8eefb6409c1a, 0xd01fef10a657842c, 0x9b10a4e5e9913129, 0xe7109bfba19c0c9d, 0xac2820d9623bf429,
    0x80444b5e7aa7cf85, 0xbf21e44003acdd2d, 0x8e679c2f5e44ff8f, 0xd433179d9c8cb841, 0x9e19db92b4e31ba9,
    0xeb96bf6ebadf77d9, 0xaf87023b9bf0ee6b,
};

/* The number digits * 10^tens. */
struct decimal {
    uint64_t digits;
    int tens;
};

/* Returns the power of two by which an entry of POWERS_OF_TEN must be multiplied. The factor is log2(10) * 2^19. */
static int power_exponent(int index)
{
    return ((FIRST_POWER + index * POWER_STEP) * 1741647 >> 19) - 63;
}

static uint64_t multiply_high(uint64_t a, uint64_t b)
{
    return (uint64_t)(((unsigned __int128)a * b + (UINT64_C(1) << 63)) >> 64);
}

/* Returns by how much to lower the last digit, which is worth `unit`, to come closest to the exact value. The digits
 * are `rest` below the upper end of the interval, the exact value is `distance` below it, and the interval has this
 * width. */
static uint64_t correction(uint64_t rest, uint64_t unit, uint64_t distance, uint64_t width)
{
    uint64_t steps = 0;
    while (rest < distance && width - rest >= unit &&
           (rest + unit < distance || distance - rest > rest + unit - distance)) {
        rest += unit;
        steps++;
    }
    return steps;
}

/* Takes digits from `upper`, which has `point` binary places, until they lie in the interval. */
static struct decimal generate_digits(uint64_t upper, int point, uint64_t distance, uint64_t width)
{
    const uint64_t one = UINT64_C(1) << point;
    uint64_t whole = upper >> point, fraction = upper & (one - 1);
    int tens = 9;
    for (uint64_t unit = 1000000000; unit > 0; unit /= 10, tens--) {
        uint64_t rest = (whole % unit << point) + fraction;
        if (rest <= width) {
            return (struct decimal){whole / unit - correction(rest, unit << point, distance, width), tens};
        }
    }
    struct decimal d = {whole, 0};
    do {
        fraction *= 10;
        width *= 10;
        distance *= 10;
        d = (struct decimal){d.digits * 10 + (fraction >> point), d.tens - 1};
        fraction &= one - 1;
    } while (fraction >= width);
    d.digits -= correction(fraction, one, distance, width);
    return d;
}

/* Converts a finite, positive number. Every number between the midpoints to its two neighbours is read back as it. */
static struct decimal grisu2(double value)
{
    const uint64_t hidden_bit = UINT64_C(1) << 52;
    uint64_t bits;
    memcpy(&bits, &value, sizeof bits);
    uint64_t mantissa = bits < hidden_bit ? bits : (bits & (hidden_bit - 1)) | hidden_bit;
    int shift = __builtin_clzll(mantissa), twos = (bits < hidden_bit ? 1 : (int)(bits >> 52)) - 1075 - shift;
    uint64_t exact = mantissa << shift, half_gap = UINT64_C(1) << (shift - 1);

    int index = (-(twos + 64) * 3 / 10 - FIRST_POWER) / POWER_STEP - 3;
    index = index > 0 ? index : 0;
    while (twos + power_exponent(index) + 64 < LOWEST_EXPONENT) {
        index++;
    }
    /* Each product may be wrong by one, so the interval is narrowed by that much. */
    uint64_t power = POWERS_OF_TEN[index], upper = multiply_high(exact + half_gap, power) - 1;
    uint64_t lower = multiply_high(exact - (mantissa == hidden_bit ? half_gap / 2 : half_gap), power) + 1;
    struct decimal d = generate_digits(upper, -(twos + power_exponent(index) + 64), upper - multiply_high(exact, power),
                                       upper - lower);
    d.tens -= FIRST_POWER + index * POWER_STEP;
    return d;
}

static char *put_text(char *p, const void *text, int count)
{
    memcpy(p, text, (size_t)count);
    return p + count;
}

static char *put_zeros(char *p, int count)
{
    memset(p, '0', (size_t)count);
    return p + count;
}

/* Writes the digits with a point after the first `whole` of them, unless no digit would follow the point. */
static char *put_digits(char *p, const uint8_t *digits, int count, int whole)
{
    p = put_text(p, digits, whole);
    return count == whole ? p : put_text(put_text(p, ".", 1), digits + whole, count - whole);
}

static char *put_decimal(char *p, struct decimal d)
{
    uint8_t digits[NUMBER_DIGITS_MAX];
    int count = (int)number_digits(digits, d.digits), whole = count + d.tens, exponent = abs(whole - 1);
    if (d.tens >= 0 && exponent < count + 7) {
        return put_zeros(put_text(p, digits, count), d.tens);
    }
    if (d.tens < 0 && (d.tens > -7 || exponent < 4)) {
        return whole > 0 ? put_digits(p, digits, count, whole)
                         : put_text(put_zeros(put_text(p, "0.", 2), -whole), digits, count);
    }
    p = put_text(put_digits(p, digits, count, 1), whole > 0 ? "e+" : "e-", 2);
    return put_text(p, digits, (int)number_digits(digits, (uint64_t)exponent));
}

size_t decimal_print_short(char out[static DECIMAL_SHORT_BYTES], double value)
{
    char *p = signbit(value) ? put_text(out, "-", 1) : out;
    value = fabs(value);
    if (!isfinite(value)) {
        p = put_text(p, isinf(value) ? "inf" : "nan", 3);
    } else if (value <= 0x1p62 && (double)(uint64_t)value == value) {
        p += number_digits((uint8_t *)p, (uint64_t)value);
    } else {
        p = put_decimal(p, grisu2(value));
    }
    return (size_t)(p - out);
}
