/* Tests the deterministic floating-point functions of scripts. Their results must be close to the C library's, and a
 * checksum over all results shows that they are bit-identical on every machine. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "lua/meter.h"
#include "lua/metered_libc.h"
#include "utils/prng.h"

/* STEPS_MAX is the largest distance allowed from the C library's result, in units in the last place. Neither result
 * need be correctly rounded. */
enum { VALUES = 20000, STEPS_MAX = 2 };

/* These inputs are edge cases: zeros, infinities, the limits of overflow and underflow, and arguments that are hard to
 * reduce modulo pi / 2. */
static const double special[] = {
    0.0,    -0.0,  1,     -1,   INFINITY,          -INFINITY,          NAN, 0.5, 2, 1e308, -1e308,
    5e-324, 709.5, 710.2, -745, 3.141592653589793, 1.5707963267948966, 1e22};
enum { SPECIAL = sizeof special / sizeof special[0] };

static uint64_t sum;

/* Maps a double to an integer so that the order is preserved and adjacent doubles differ by one. */
static int64_t order_of(double x)
{
    int64_t bits = 0;
    memcpy(&bits, &x, sizeof bits);
    return bits < 0 ? INT64_MIN - bits : bits;
}

static void check(const char *name, double x, double y, double ours, double theirs)
{
    int64_t steps =
        isnan(ours) || isnan(theirs) ? (isnan(ours) != isnan(theirs)) * 1000 : llabs(order_of(ours) - order_of(theirs));
    if (steps > STEPS_MAX || (!isnan(ours) && signbit(ours) != signbit(theirs))) {
        fail_msg("%s(%.17g, %.17g) = %.17g, the C library says %.17g", name, x, y, ours, theirs);
    }
    sum = sum * 31 + (isnan(ours) ? 1 : (uint64_t)order_of(ours));
}

static double any(struct prng *g, uint32_t i)
{
    double part = (double)(prng_u64(g) >> 11) * 0x1p-53 - 0.5;
    const double sizes[] = {2, 20, 1500, 1e6, 1e17};
    return i < SPECIAL  ? special[i]
           : i % 7 == 6 ? floor(part * 100) / 4
           : i % 7 == 5 ? ldexp(part, (int)prng_below(g, 1800) - 900)
                        : part * sizes[i % 7];
}

static void test_unary_functions(void **state)
{
    (void)state;
    static const struct {
        const char *name;
        double (*ours)(double), (*theirs)(double);
    } functions[] = {{"exp", metered_exp, exp},    {"log", metered_log, log},    {"log10", metered_log10, log10},
                     {"sin", metered_sin, sin},    {"cos", metered_cos, cos},    {"tan", metered_tan, tan},
                     {"asin", metered_asin, asin}, {"acos", metered_acos, acos}, {"atan", metered_atan, atan},
                     {"sinh", metered_sinh, sinh}, {"cosh", metered_cosh, cosh}, {"tanh", metered_tanh, tanh}};
    struct prng g;
    prng_init(&g, 1);
    for (size_t f = 0; f < sizeof functions / sizeof functions[0]; f++) {
        for (uint32_t i = 0; i < VALUES; i++) {
            double x = any(&g, i);
            check(functions[f].name, x, 0, functions[f].ours(x), functions[f].theirs(x));
        }
    }
}

static void test_binary_functions(void **state)
{
    (void)state;
    struct prng g;
    prng_init(&g, 2);
    for (uint32_t i = 0; i < VALUES * 4; i++) {
        double x = any(&g, i / SPECIAL), y = any(&g, i < SPECIAL * SPECIAL ? i % SPECIAL : i);
        check("pow", x, y, metered_pow(x, y), pow(x, y));
        if (fabs(x) > 1e-250 && fabs(y) < 1e50) { /* Outside this range the result loses precision. */
            check("atan2", x, y, metered_atan2(x, y), atan2(x, y));
        }
    }
}

static void test_same_bits(void **state)
{
    (void)state;
    assert_int_equal(sum, 0x290d48921039883d);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_unary_functions), cmocka_unit_test(test_binary_functions),
                                       cmocka_unit_test(test_same_bits)};
    struct meter enough = {.left = INT64_MAX};
    meter = &enough;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
