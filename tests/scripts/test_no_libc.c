/* Tests that the script engine's replacements for C library functions give the results that glibc gave in earlier
 * releases, and that the engine has the fingerprint that its peers expect. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <ctype.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lua/script_format.h"
#include "lua/metered_libc.h"
#include "scripts/fake_host.h"
#include "utils/text/decimal.h"
#include "utils/prng.h"

#pragma GCC diagnostic ignored "-Wformat-nonliteral"

enum { ROUNDS = 100000 };

static struct prng prng;

static uint64_t bits_of(double x)
{
    uint64_t bits;
    memcpy(&bits, &x, sizeof bits);
    return bits;
}

static double any_double(void)
{
    static const double special[] = {0,    1,    0.5,       2.5,       9.5,    1e-5,     1e-4,
                                     1e15, 1e23, 0x1p-1074, 0x1p-1022, 0x1p53, INFINITY, NAN};
    uint64_t bits = prng_u64(&prng);
    double x, sign = bits & 1 ? -1 : 1;
    switch (prng_below(&prng, 5)) {
    case 0:
        return sign * special[prng_below(&prng, sizeof special / sizeof special[0])];
    case 1:
        return sign * (double)(bits >> prng_below(&prng, 64));
    case 2:
        return sign * (double)(bits % 100000) / 64;
    case 3:
        bits >>= 11 + prng_below(&prng, 53);
        break;
    default:
        break;
    }
    memcpy(&x, &bits, sizeof x);
    return x + 0 * sign;
}

static void check_parse(const char *text)
{
    char *end;
    double ours, theirs = strtod(text, &end);
    size_t length = decimal_parse(text, &ours);
    if (bits_of(ours) != bits_of(theirs) || length != (size_t)(end - text)) {
        fail_msg("'%s' gives %a after %zu bytes, not %a after %td", text, ours, length, theirs, end - text);
    }
}

static void test_reading_reals(void **state)
{
    (void)state;
    static const char *const texts[] = {"1e309",
                                        "-1e-400",
                                        "1.7976931348623158e308",
                                        "1.7976931348623159e308",
                                        "0x1.fffffffffffff8p1023",
                                        "0x1p-1075",
                                        "1e99999999999999999999",
                                        "0e99999999999999999999",
                                        "0x1p-99999999999999999999",
                                        "Infinity",
                                        "-infinit",
                                        "nan(0x12)",
                                        "NAN(abc)",
                                        "nan(12",
                                        "nan()"};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        check_parse(texts[i]);
    }
    char text[1200];
    for (int i = 0; i < ROUNDS; i++) {
        double x = any_double();
        snprintf(text, sizeof text, i % 4 == 0 ? "%.*a" : "%.*g", (int)prng_below(&prng, 20), x);
        check_parse(text);
        size_t length = prng_below(&prng, 9);
        for (size_t k = 0; k < length; k++) {
            text[k] = "00019..eEpxx+- af"[prng_below(&prng, 17)];
        }
        text[length] = '\0';
        check_parse(text);
        /* Try the exact midpoint of two doubles, and a number that exceeds it only in the last of many digits. */
        if (i % 20 == 0 && isfinite(x)) {
            snprintf(text, sizeof text, "%.1000Le", ((long double)x + nextafter(x, 0)) / 2);
            check_parse(text);
            strchr(text, 'e')[-1] = '1';
            check_parse(text);
        }
    }
}

/* The random texts contain no "b", because versions of glibc differ on the prefix "0b". */
static void test_reading_integers(void **state)
{
    (void)state;
    for (int i = 0; i < ROUNDS; i++) {
        char text[32] = "", *end;
        for (size_t k = 0, length = prng_below(&prng, i % 2 ? 6 : 24); k < length; k++) {
            text[k] = "0011179afZx -+"[prng_below(&prng, k < 3 ? 14 : 10)];
        }
        int base = i % 3 == 0 ? 16 : (int)prng_range(&prng, 2, 36);
        uint64_t ours, theirs = strtoull(text, &end, base);
        size_t length = decimal_parse_unsigned(text, base, &ours);
        if (ours != theirs || length != (size_t)(end - text)) {
            fail_msg("'%s' in base %d", text, base);
        }
    }
}

static void check_format(const char *format, ...)
{
    char ours[DECIMAL_TEXT_BYTES], theirs[DECIMAL_TEXT_BYTES];
    va_list list;
    va_start(list, format);
    int length = script_format(ours, sizeof ours, false, format, list);
    int expected = vsnprintf(theirs, sizeof theirs, format, list);
    va_end(list);
    if (length != expected || memcmp(ours, theirs, (size_t)length + 1) != 0) {
        fail_msg("%s gives '%s', not '%s'", format, ours, theirs);
    }
}

static void test_writing(void **state)
{
    (void)state;
    static const char *const letters[] = {"e", "E", "f", "g", "G", "g", "ld", "li", "lo", "lu", "lx", "lX", "c", "s"};
    for (int i = 0; i < 3 * ROUNDS; i++) {
        const char *letter = letters[prng_below(&prng, sizeof letters / sizeof letters[0])];
        char format[32] = "%", *p = format + 1;
        for (uint64_t flags = prng_below(&prng, 4); flags > 0; flags--) {
            /* %#g is left to test_released_results. */
            *p++ = "-+ #0"[prng_below(&prng, (letter[0] | 32) == 'g' ? 3 : 5)];
        }
        p += i % 2 ? snprintf(p, 4, "%d", (int)prng_range(&prng, 1, 30)) : 0;
        p += i % 3 ? snprintf(p, 4, ".%d", (int)prng_below(&prng, i % 5 ? 18 : 100)) : 0;
        strcpy(p, letter);
        if (letter[0] == 'l') {
            check_format(format, i % 7 ? (long)prng_u64(&prng) >> prng_below(&prng, 64) : 0L);
        } else if (letter[0] == 'c') {
            check_format(format, i % 300);
        } else if (letter[0] == 's') {
            check_format(format, "some text");
        } else {
            check_format(format, any_double());
        }
    }
}

static void check_real(const char *name, double x, double ours, double theirs)
{
    if (isnan(theirs) ? !isnan(ours) : bits_of(ours) != bits_of(theirs)) {
        fail_msg("%s of %a gives %a, not %a", name, x, ours, theirs);
    }
}

static void test_exact_functions(void **state)
{
    (void)state;
    for (int i = 0; i < ROUNDS; i++) {
        double x = any_double(), y = any_double(), our_whole, their_whole;
        int power = i % 100 ? (int)prng_below(&prng, 4400) - 2200 : (int)prng_u64(&prng), our_power, their_power;
        check_real("floor", x, metered_floor(x), floor(x));
        check_real("ceil", x, metered_ceil(x), ceil(x));
        check_real("fmod", x, metered_fmod(x, y), fmod(x, y));
        check_real("ldexp", x, metered_ldexp(x, power), ldexp(x, power));
        check_real("modf", x, metered_modf(x, &our_whole), modf(x, &their_whole));
        check_real("modf", x, our_whole, their_whole);
        check_real("frexp", x, metered_frexp(x, &our_power), frexp(x, &their_power));
        assert_int_equal(our_power, their_power);
    }
}

static void test_character_tables(void **state)
{
    (void)state;
    for (int c = 0; c < 256; c++) {
        assert_int_equal((*metered_ctype_b_loc())[c], (*__ctype_b_loc())[c]);
        assert_int_equal((*metered_ctype_tolower_loc())[c], tolower(c));
        assert_int_equal((*metered_ctype_toupper_loc())[c], toupper(c));
    }
}

/* These are the results of glibc 2.36. They are written out because other versions differ, or might. */
static void test_released_results(void **state)
{
    static const char *const cases[][2] = {
        {"tonumber('0b11', 2)", "nil"},
        {"tonumber('0b11', 16)", "2833"},
        {"tonumber('0x', 16)", "nil"},
        {"string.format('%#g %#g %#g %#.3g %#g', 999999.5, 1e6, 0.5, 9.9996, 0)",
         "1.e+06 1.00000e+06 0.500000 10.0 0.00000"},
        {"select(2, math.frexp(1 / 0))", "0"},
    };
    struct fake_host host = {0};
    struct buf text = {0}, expected = {0}, reply = {0};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        buf_clear(&text);
        buf_clear(&expected);
        buf_printf(&text, "return {ok = tostring(%s)}", cases[i][0]);
        buf_printf(&expected, "+%s\r\n", cases[i][1]);
        slice_t result = fake_run(*state, &host, buf_slice(&text), NULL, 0, 0, &reply);
        if (!slice_eq(result, buf_slice(&expected))) {
            fail_msg("%s gives %.*s", cases[i][0], (int)result.len, (const char *)result.ptr);
        }
    }
    buf_fini(&text);
    buf_fini(&expected);
    buf_fini(&reply);
    fake_host_fini(&host);
}

/* A build with another fingerprint cannot join a running cluster, so it could not be rolled out node by node. */
static void test_fingerprint(void **state)
{
    uint64_t fingerprint = scripts_fingerprint(*state);
    assert_int_equal(scripts_fingerprint(*state), fingerprint);
    assert_int_equal(fingerprint, UINT64_C(0xf0fc682bf4bc0227));
}

int main(void)
{
    struct scripts *engine = scripts_new(NULL);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_reading_reals),
        cmocka_unit_test(test_reading_integers),
        cmocka_unit_test(test_writing),
        cmocka_unit_test(test_exact_functions),
        cmocka_unit_test(test_character_tables),
        cmocka_unit_test_prestate(test_released_results, engine),
        cmocka_unit_test_prestate(test_fingerprint, engine),
    };
    prng_init(&prng, 1);
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    scripts_free(engine);
    return failed;
}
