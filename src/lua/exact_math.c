/* Implements the libm functions that have one exact result, using integer operations. Versions of libm agree on those
 * results, but not on the bits of a NaN or on what the C standard leaves open. Here an invalid operation gives the NaN
 * of x86_results.h, and the exponent of an infinity is 0. */
#include "lua/metered_libc.h"

#include <math.h>
#include <string.h>

#include "lua/x86_results.h"

#define REAL_SIGN (UINT64_C(1) << 63)
#define REAL_FRACTION ((UINT64_C(1) << 52) - 1)

static uint64_t real_bits(double x)
{
    uint64_t bits;
    memcpy(&bits, &x, sizeof bits);
    return bits;
}

static double real_from_bits(uint64_t bits)
{
    double x;
    memcpy(&x, &bits, sizeof x);
    return x;
}

static int real_exponent(double x)
{
    return (int)(real_bits(x) >> 52 & 0x7ff) - 1023;
}

static double with_sign_of(double magnitude, double x)
{
    return real_from_bits((real_bits(magnitude) & ~REAL_SIGN) | (real_bits(x) & REAL_SIGN));
}

static double toward_zero(double x)
{
    int power = real_exponent(x);
    if (power >= 52) {
        return isnan(x) ? x + x : x;
    }
    return real_from_bits(real_bits(x) & (power < 0 ? REAL_SIGN : ~(REAL_FRACTION >> power)));
}

double metered_floor(double x)
{
    double whole = toward_zero(x);
    return whole > x ? whole - 1 : whole;
}

double metered_ceil(double x)
{
    double whole = toward_zero(x);
    return whole < x ? whole + 1 : whole;
}

double metered_modf(double x, double *whole)
{
    *whole = toward_zero(x);
    return with_sign_of(isinf(x) ? 0 : x - *whole, x);
}

/* This file is compiled with -fno-math-errno, so the builtin becomes a processor instruction and does not call libm. */
double metered_sqrt(double x)
{
    return x86_arithmetic(__builtin_sqrt(x), x, x);
}

double metered_frexp(double x, int *power)
{
    *power = 0;
    if (x == 0 || !isfinite(x)) {
        return x + x;
    }
    if (real_exponent(x) == -1023) {
        x *= 0x1p54;
        *power = -54;
    }
    *power += real_exponent(x) + 1;
    return real_from_bits((real_bits(x) & (REAL_SIGN | REAL_FRACTION)) | UINT64_C(1022) << 52);
}

double metered_ldexp(double x, int power)
{
    int own;
    double fraction = metered_frexp(x, &own);
    int64_t sum = (int64_t)own + power;
    sum = sum < -1100 ? -1100 : sum > 1100 ? 1100 : sum;
    /* Multiply by 2^sum in two steps, because that power may not fit in a double. The first product is exact, so a
     * subnormal result is rounded only once. */
    int64_t half = sum / 2;
    return fraction * real_from_bits((uint64_t)(half + 1023) << 52) *
           real_from_bits((uint64_t)(sum - half + 1023) << 52);
}

double metered_fmod(double x, double y)
{
    if (!isfinite(x) || isnan(y) || y == 0) {
        return x86_arithmetic((x * y) / (x * y), y, x);
    }
    if (fabs(x) < fabs(y)) {
        return x;
    }
    int x_power, y_power;
    uint64_t rest = (uint64_t)(metered_frexp(fabs(x), &x_power) * 0x1p53);
    uint64_t divisor = (uint64_t)(metered_frexp(fabs(y), &y_power) * 0x1p53);
    rest %= divisor;
    for (int left = x_power - y_power; left > 0; left -= 11) {
        rest = (rest << (left < 11 ? left : 11)) % divisor;
    }
    return with_sign_of(metered_ldexp((double)rest, y_power - 53), x);
}
