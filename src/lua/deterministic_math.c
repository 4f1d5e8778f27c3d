/* Implements transcendental functions that give the same result on every machine. Those of the C library may differ in
 * the last bit between versions or processors, which would make replicas diverge.
 *
 * IEEE 754 defines the results of +, -, *, / and sqrt exactly, so this file uses only those, and is compiled without
 * fused multiply-add. Intermediate values use double-double arithmetic (about 100 bits), so the final result is nearly
 * always the nearest double. */
#include <math.h>
#include <stdint.h>

#include "lua/meter.h"
#include "lua/metered_libc.h"

/* These functions are up to 50 times as slow as the C library's. Charging what they cost in Redis would let an endless
 * loop pause a node for minutes, so the charge under a ceiling lies between the two. */
enum { WORK_REAL = 500, WORK_REAL_UNDER_CEILING = 200 };

/* A double-double number, whose value is high + low. */
struct pair {
    double high, low;
};

static const struct pair LN2 = {0x1.62e42fefa39efp-1, 0x1.abc9e3b39803fp-56},
                         INVERSE_LN10 = {0x1.bcb7b1526e50ep-2, 0x1.95355baaafad3p-57};
static const struct pair HALF_PI = {0x1.921fb54442d18p+0, 0x1.1a62633145c07p-54};

/* Returns a + b without rounding error (Knuth's two-sum). */
static struct pair exact_sum(double a, double b)
{
    double s = a + b, b_part = s - a;
    return (struct pair){s, (a - (s - b_part)) + (b - b_part)};
}

/* Returns a * b without rounding error (Dekker's product). */
static struct pair exact_product(double a, double b)
{
    const double split = 0x1p27 + 1;
    double p = a * b, t = split * a, u = split * b;
    double ah = t - (t - a), bh = u - (u - b), al = a - ah, bl = b - bh;
    return (struct pair){p, ((ah * bh - p) + ah * bl + al * bh) + al * bl};
}

static struct pair pair_of(double a)
{
    return (struct pair){a, 0};
}
static struct pair negative(struct pair a)
{
    return (struct pair){-a.high, -a.low};
}

static struct pair add(struct pair a, struct pair b)
{
    struct pair s = exact_sum(a.high, b.high), t = exact_sum(a.low, b.low);
    s = exact_sum(s.high, s.low + t.high);
    return exact_sum(s.high, s.low + t.low);
}

static struct pair multiply(struct pair a, struct pair b)
{
    struct pair p = exact_product(a.high, b.high);
    return exact_sum(p.high, p.low + (a.high * b.low + a.low * b.high));
}

static struct pair divide(struct pair a, struct pair b)
{
    double q = a.high / b.high;
    struct pair rest = add(a, negative(multiply(pair_of(q), b)));
    double r = rest.high / b.high;
    rest = add(rest, negative(multiply(pair_of(r), b)));
    return add(exact_sum(q, r), pair_of(rest.high / b.high));
}

/* Divides `a` by the integer `n`, faster than divide() would. */
static struct pair divide_by_int(struct pair a, double n)
{
    double q = a.high / n;
    struct pair p = exact_product(q, n);
    return exact_sum(q, ((a.high - p.high) - p.low + a.low) / n);
}

static struct pair square_root(struct pair a)
{
    if (a.high <= 0) {
        return pair_of(0);
    }
    double s = metered_sqrt(a.high);
    return exact_sum(s, add(a, negative(exact_product(s, s))).high / (2 * s));
}

static struct pair scale(struct pair a, int power)
{
    return (struct pair){metered_ldexp(a.high, power), metered_ldexp(a.low, power)};
}

/* Sums x^n / n! for n = first, first + 2, and so on, optionally with alternating signs. These are the Taylor series of
 * sin, cos, sinh and cosh, for x near 0. */
static struct pair series(struct pair x, int first, bool alternates)
{
    struct pair term = first == 0 ? pair_of(1) : x, sum = term, square = multiply(x, x);
    square = alternates ? negative(square) : square;
    for (int n = first + 2; fabs(term.high) > fabs(sum.high) * 0x1p-110 && n < 60; n += 2) {
        term = divide_by_int(multiply(term, square), (double)n * (n - 1));
        sum = add(sum, term);
    }
    return sum;
}

/* Returns r and sets *power so that e^x = r * 2^*power. |x| must be below 2000. */
static struct pair exponential(struct pair x, int *power)
{
    enum { HALVED = 8, TERMS = 10 };
    double k = metered_floor(x.high / LN2.high + 0.5);
    struct pair r = scale(add(x, negative(multiply(pair_of(k), LN2))), -HALVED), sum = pair_of(1);
    for (int n = TERMS; n > 0; n--) {
        sum = add(pair_of(1), divide_by_int(multiply(sum, r), n));
    }
    for (int i = 0; i < HALVED; i++) {
        sum = multiply(sum, sum);
    }
    *power = (int)k;
    return sum;
}

/* Returns the natural logarithm of x, which must be finite and positive. */
static struct pair logarithm(double x)
{
    int power = 0;
    double m = metered_frexp(x, &power);
    if (m < 0x1.6a09e667f3bcdp-1) {
        m *= 2;
        power--;
    }
    struct pair s = divide(pair_of(m - 1), exact_sum(m, 1)), square = multiply(s, s), sum = pair_of(0);
    for (int n = 45; n > 0; n -= 2) {
        sum = add(multiply(sum, square), divide_by_int(pair_of(1), n));
    }
    return add(multiply(pair_of(power), LN2), scale(multiply(sum, s), 1));
}

/* Reduces the angle x to k * pi/2 + *rest, where k is the nearest integer, and returns k modulo 4 (Payne-Hanek
 * reduction). It skips the leading bits of 2/pi, whose product with x is a multiple of 4. */
static unsigned reduce_angle(double x, struct pair *rest)
{
    static const uint64_t two_by_pi[] = {
        0xa2f9836e4e441529, 0xfc2757d1f534ddc0, 0xdb6295993c439041, 0xfe5163abdebbc561, 0xb7246e3a424dd2e0,
        0x06492eea09d1921c, 0xfe1deb1cb129a73e, 0xe88235f52ebb4484, 0xe99c7026b45f7e41, 0x3991d639835339f4,
        0x9c845f8bbdf9283b, 0x1ff897ffde05980f, 0xef2f118b5a0a6d1f, 0x6d367ecf27cb09b7, 0x4f463f669e5fea2d,
        0x7527bac7ebe5f17b, 0x3d0739f78a5292ea, 0x6bfb5fb11f8d5d08, 0x56033046fc7b6bab, 0xf0cfbc209af4361d};
    enum { WORDS = 5 };
    int power = 0;
    uint64_t m = (uint64_t)metered_ldexp(metered_frexp(x, &power), 53), product[WORDS], carry = 0;
    power -= 53;
    unsigned skip = power > 2 ? (unsigned)power - 2 : 0, shift = power > 2 ? 0 : (unsigned)(2 - power);
    for (unsigned i = 0; i < WORDS; i++) { /* least significant word first */
        unsigned at = skip / 64 + WORDS - 2 - i, bits = skip % 64;
        uint64_t word = i == WORDS - 1 ? 0
                        : bits == 0    ? two_by_pi[at]
                                       : two_by_pi[at] << bits | two_by_pi[at + 1] >> (64 - bits);
        unsigned __int128 p = (unsigned __int128)word * m + carry;
        product[i] = (uint64_t)p;
        carry = (uint64_t)(p >> 64);
    }
    for (unsigned i = 0; shift > 0 && i + 1 < WORDS; i++) {
        product[i] = product[i] >> shift | product[i + 1] << (64 - shift);
    }
    unsigned whole = (unsigned)(product[3] >> 62);
    bool rounds_up = (product[3] >> 61 & 1) != 0;
    /* When rounding up, negate the fraction (two's complement) to get the distance to the next integer. */
    for (unsigned i = 0, carries = 1; rounds_up && i < 4; i++) {
        product[i] = ~product[i] + carries;
        carries = carries && product[i] == 0;
    }
    product[3] &= (1ULL << 62) - 1;
    struct pair sum = pair_of(0);
    for (int i = 3; i >= 0; i--) {
        sum = add(sum, pair_of(metered_ldexp((double)(product[i] >> 32), 34 - 64 * (4 - i))));
        sum = add(sum, pair_of(metered_ldexp((double)(uint32_t)product[i], 2 - 64 * (4 - i))));
    }
    *rest = multiply(rounds_up ? negative(sum) : sum, HALF_PI);
    return (whole + rounds_up) & 3;
}

/* Computes the sine and cosine of a finite x. */
static void sine_and_cosine(double x, struct pair *sine, struct pair *cosine)
{
    struct pair rest = pair_of(fabs(x));
    unsigned turns = fabs(x) < 0.78 ? 0 : reduce_angle(fabs(x), &rest);
    struct pair s = series(rest, 1, true), c = series(rest, 0, true);
    *sine = turns & 1 ? c : s;
    *cosine = turns & 1 ? s : c;
    *sine = (turns & 2) != (x < 0 ? 2 : 0) ? negative(*sine) : *sine;
    *cosine = turns == 1 || turns == 2 ? negative(*cosine) : *cosine;
}

/* Returns atan(y / x) for x and y that are not negative and not both 0. The angle is halved three times first, so that
 * the series converges quickly. */
static struct pair arctangent(struct pair y, struct pair x)
{
    bool is_steep = y.high > x.high;
    struct pair t = is_steep ? divide(x, y) : divide(y, x);
    for (int i = 0; i < 3; i++) {
        t = divide(t, add(pair_of(1), square_root(add(pair_of(1), multiply(t, t)))));
    }
    struct pair square = negative(multiply(t, t)), sum = pair_of(0);
    for (int n = 35; n > 0; n -= 2) {
        sum = add(multiply(sum, square), divide_by_int(pair_of(1), n));
    }
    t = scale(multiply(sum, t), 3);
    return is_steep ? add(HALF_PI, negative(t)) : t;
}

static double rounded(struct pair a, int power)
{
    return metered_ldexp(a.high + a.low, power);
}

double metered_exp(double x)
{
    meter_charge_by_version(WORK_REAL, WORK_REAL_UNDER_CEILING);
    if (isnan(x) || fabs(x) > 1000) {
        return isnan(x) ? x : x > 0 ? INFINITY : 0;
    }
    int power = 0;
    struct pair e = exponential(pair_of(x), &power);
    return rounded(e, power);
}

/* Counts the work of a logarithm towards the script's limit, and returns true if x is finite and positive. Otherwise
 * *value is the logarithm of x: an infinity or NaN. */
static bool has_logarithm(double x, double *value)
{
    meter_charge_by_version(WORK_REAL, WORK_REAL_UNDER_CEILING);
    *value = isnan(x) || x == INFINITY ? x : x == 0 ? -INFINITY : NAN;
    return x > 0 && x < INFINITY;
}

double metered_log(double x)
{
    double value = 0;
    return has_logarithm(x, &value) ? rounded(logarithm(x), 0) : value;
}

double metered_log10(double x)
{
    double value = 0;
    return has_logarithm(x, &value) ? rounded(multiply(logarithm(x), INVERSE_LN10), 0) : value;
}

/* Returns pow(x, y) in the special cases: an argument is NaN or infinite, x is 0, or the result overflows or underflows
 * (C17, F.10.4.4). `is_odd` says that y is an odd integer. */
static double special_power(double x, double y, bool is_odd)
{
    double size = fabs(x);
    if (isnan(x) || isnan(y)) {
        return NAN;
    }
    if (isinf(y)) {
        return size == 1 ? 1 : (size > 1) == (y > 0) ? INFINITY : 0;
    }
    double value = (size > 1) == (y > 0) ? INFINITY : 0;
    return is_odd ? copysign(value, x) : value;
}

double metered_pow(double x, double y)
{
    meter_charge_by_version(x == 2 || y == 2 ? WORK_CALL : 2 * WORK_REAL, 2 * WORK_CALL);
    if (y == 0 || x == 1) {
        return 1;
    }
    if (y == 2 || y == 1) {
        return y == 2 ? x * x : x;
    }
    if (x == 2 && y == metered_floor(y) && fabs(y) < 1000) {
        return metered_ldexp(1, (int)y);
    }
    bool is_whole = metered_floor(y) == y, is_odd = is_whole && fabs(metered_fmod(y, 2)) == 1;
    if (isnan(x) || isnan(y) || isinf(x) || isinf(y) || x == 0) {
        return special_power(x, y, is_odd);
    }
    if (x == -1 || (x < 0 && !is_whole)) {
        return !is_whole ? NAN : is_odd ? -1 : 1;
    }
    meter_charge_by_version(0, 2 * WORK_REAL_UNDER_CEILING);
    struct pair log = logarithm(fabs(x));
    if (fabs(log.high * y) > 1000) {
        return special_power(x, y, is_odd);
    }
    int power = 0;
    struct pair e = exponential(multiply(log, pair_of(y)), &power);
    double value = rounded(e, power);
    return is_odd ? copysign(value, x) : value;
}

/* Counts the work of a trigonometric function towards the script's limit, and returns true if x is finite. */
static bool begin_trigonometric(double x)
{
    meter_charge_by_version(4 * WORK_REAL, WORK_REAL_UNDER_CEILING);
    return !isnan(x) && !isinf(x);
}

/* Returns true if x is so close to 0 that sin, tan and similar functions return x itself, including its sign. */
static bool is_tiny(double x)
{
    return fabs(x) < 0x1p-60;
}

double metered_sin(double x)
{
    struct pair s, c;
    if (!begin_trigonometric(x) || is_tiny(x)) {
        return is_tiny(x) ? x : NAN;
    }
    sine_and_cosine(x, &s, &c);
    return rounded(s, 0);
}

double metered_cos(double x)
{
    struct pair s, c;
    if (!begin_trigonometric(x)) {
        return NAN;
    }
    sine_and_cosine(x, &s, &c);
    return rounded(c, 0);
}

double metered_tan(double x)
{
    struct pair s, c;
    if (!begin_trigonometric(x) || is_tiny(x)) {
        return is_tiny(x) ? x : NAN;
    }
    sine_and_cosine(x, &s, &c);
    return rounded(divide(s, c), 0);
}

/* Converts `a`, the angle of the point (|x|, |y|), to the angle of (x, y). `is_left` says that x is negative. */
static double signed_angle(struct pair a, double y, bool is_left)
{
    return copysign(rounded(is_left ? add(scale(HALF_PI, 1), negative(a)) : a, 0), y);
}

double metered_atan2(double y, double x)
{
    meter_charge_by_version(4 * WORK_REAL, WORK_REAL_UNDER_CEILING);
    double a = fabs(y), b = fabs(x);
    if (isnan(a) || isnan(b)) {
        return NAN;
    }
    if (isinf(a) || isinf(b)) {
        a = isinf(a) ? 1 : 0;
        b = isinf(b) ? 1 : 0;
    }
    if (a == 0) {
        return signed_angle(pair_of(0), y, signbit(x));
    }
    int power = 0;
    metered_frexp(a > b ? a : b, &power);
    return signed_angle(arctangent(pair_of(metered_ldexp(a, -power)), pair_of(metered_ldexp(b, -power))), y, x < 0);
}

double metered_atan(double x)
{
    return is_tiny(x) ? x : metered_atan2(x, 1);
}

/* Returns sqrt(1 - x^2), the other coordinate of a point on the unit circle. */
static struct pair unit_circle_coordinate(double x)
{
    meter_charge_by_version(4 * WORK_REAL, WORK_REAL_UNDER_CEILING);
    return square_root(multiply(exact_sum(1, x), exact_sum(1, -x)));
}

double metered_asin(double x)
{
    if (is_tiny(x)) {
        return x;
    }
    return fabs(x) <= 1 ? signed_angle(arctangent(pair_of(fabs(x)), unit_circle_coordinate(x)), x, false) : NAN;
}

double metered_acos(double x)
{
    return fabs(x) <= 1 ? signed_angle(arctangent(unit_circle_coordinate(x), pair_of(fabs(x))), 1, x < 0) : NAN;
}

/* Returns (e^x + sign * e^-x) / 2 for x >= 0, which is cosh or sinh. */
static double half_sum(double x, int sign)
{
    if (x > 1000) {
        return INFINITY;
    }
    int power = 0;
    struct pair e = exponential(pair_of(x), &power), inverse = scale(divide(pair_of(sign), e), -2 * power);
    return rounded(add(e, inverse), power - 1);
}

double metered_sinh(double x)
{
    meter_charge_by_version(4 * WORK_REAL, WORK_REAL_UNDER_CEILING);
    if (isnan(x) || fabs(x) < 0.5) {
        return isnan(x) || is_tiny(x) ? x : rounded(series(pair_of(x), 1, false), 0);
    }
    return copysign(half_sum(fabs(x), -1), x);
}

double metered_cosh(double x)
{
    meter_charge_by_version(4 * WORK_REAL, WORK_REAL_UNDER_CEILING);
    return isnan(x) ? x : half_sum(fabs(x), 1);
}

double metered_tanh(double x)
{
    meter_charge_by_version(4 * WORK_REAL, WORK_REAL_UNDER_CEILING);
    if (isnan(x) || is_tiny(x) || fabs(x) > 25) {
        return isnan(x) || is_tiny(x) ? x : copysign(1, x);
    }
    if (fabs(x) < 0.5) {
        return rounded(divide(series(pair_of(x), 1, false), series(pair_of(x), 0, false)), 0);
    }
    int power = 0;
    struct pair e = exponential(pair_of(2 * fabs(x)), &power);
    e = scale(e, power);
    return copysign(rounded(divide(add(e, pair_of(-1)), add(e, pair_of(1))), 0), x);
}
