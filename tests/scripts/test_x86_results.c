/* Pins the results in which processors would differ. They are those of x86-64, on which every release has had them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "lua/x86_results.h"
#include "scripts/fake_host.h"

/* `nan` shows a NaN's sign and payload. `quiet` and `loud` are a quiet and a signalling NaN. */
#define PRELUDE                                                                                                        \
    "local now, step, zero, inf = 1798443139623, 1000 / 3, 0, 1 / 0 "                                                  \
    "local quiet, loud = struct.unpack('>dd', '\\127\\248\\0\\0\\0\\0\\0\\1\\255\\240\\0\\0\\0\\0\\0\\2') "            \
    "local function nan(n) return redis.call('echo', n) .. bit.tobit(n) end "                                          \
    "local function wrong(f) return select(2, pcall(f, {}, {})):match('#%d') end "

/* An expression, its result, and the one that release 0.6 gave on arm64. */
static const char *const CASES[][3] = {
    {"now % step", "289.66674804688", "289.66676889632"},
    {"1798443139623 % (1000 / 3)", "289.66674804688", "289.66676889632"},
    {"'1798443139623' % step", "289.66674804688", "289.66676889632"},
    {"string.format('%x', -1)", "ffffffffffffffff", "0"},
    {"string.format('%u', 2 ^ 64)", "0", "18446744073709551615"},
    {"string.format('%o', zero / zero)", "1000000000000000000000", "0"},
    {"string.format('%d', 2 ^ 63)", "-9223372036854775808", "9223372036854775807"},
    {"string.format('%d', zero / zero)", "-9223372036854775808", "0"},
    {"#string.format('%c', 2 ^ 31 + 65)", "0", "1"},
    {"select(2, pcall(cjson.encode, {[now] = 1}))", "{\"1798443139623\":1}",
     "Cannot serialise table: excessively sparse array"},
    {"nan(zero / zero)", "-nan0", "nan0"},
    {"nan(-(inf - inf))", "nan0", "-nan0"},
    {"nan(zero * inf)", "-nan0", "nan0"},
    {"nan(inf % 2)", "-nan0", "nan0"},
    {"nan(math.sqrt(-1))", "-nan0", "nan0"},
    {"nan(math.fmod(1, 0))", "-nan0", "nan0"},
    {"nan(quiet + loud)", "nan1", "-nan2"},
    {"nan(quiet - loud)", "nan1", "-nan2"},
    {"nan(quiet * loud)", "nan1", "-nan2"},
    {"nan(quiet / loud)", "nan1", "-nan2"},
    {"nan(quiet % loud)", "nan1", "-nan2"},
    {"nan(quiet + 'nan(3)')", "nan1", "nan1"},
    {"nan(quiet * 'nan(3)')", "nan1", "nan1"},
    {"nan(math.fmod(quiet, loud))", "-nan2", "-nan2"},
    {"nan(math.fmod(quiet, tonumber('nan(3)')))", "nan3", "nan1"},
    {"wrong(math.atan2) .. wrong(math.fmod) .. wrong(math.pow) .. wrong(math.ldexp)", "#2#2#2#2", "#1#1#1#1"},
};

static void check_cases(struct scripts *engine, struct ceiling ceiling, int column)
{
    struct fake_host host = {.ceiling = ceiling};
    struct buf text = {0}, expected = {0}, reply = {0};
    int failures = 0;
    for (size_t i = 0; i < sizeof CASES / sizeof CASES[0]; i++) {
        buf_clear(&text);
        buf_clear(&expected);
        buf_printf(&text, "%s return {ok = tostring(%s)}", PRELUDE, CASES[i][0]);
        buf_printf(&expected, "+%s\r\n", CASES[i][column]);
        slice_t result = fake_run(engine, &host, buf_slice(&text), NULL, 0, 0, &reply);
        if (!slice_eq(result, buf_slice(&expected))) {
            print_error("%s gives %.*s", CASES[i][0], (int)result.len, (const char *)result.ptr);
            failures++;
        }
    }
    buf_fini(&text);
    buf_fini(&expected);
    buf_fini(&reply);
    fake_host_fini(&host);
    assert_int_equal(failures, 0);
}

static void test_version_9_has_the_results_of_x86_64(void **state)
{
    check_cases(*state, (struct ceiling){SCRIPT_WORK, SCRIPT_MEMORY_BYTES}, 1);
}

static void test_earlier_versions_have_those_of_the_processor(void **state)
{
#if defined(__aarch64__)
    check_cases(*state, (struct ceiling){0}, 2);
#else
    check_cases(*state, (struct ceiling){0}, 1);
#endif
}

/* Peers compare this number, so it must not change once cluster version 9 is released. */
static void test_portable_fingerprint(void **state)
{
    assert_int_equal(scripts_portable_fingerprint(*state), UINT64_C(0x08f099a24e069115));
}

static uint64_t corrected(enum x86_operation operation, double a)
{
    struct x86_instruction instruction = {.a = a};
    x86_result(operation, &instruction);
    return instruction.result.integer;
}

/* Only arm64 calls x86_result(), so these cases test it on x86-64 too. */
static void test_corrections(void **state)
{
    (void)state;
    assert_int_equal(corrected(X86_TO_INT32, 0x1p31 - 0.5), INT32_MAX);
    assert_int_equal(corrected(X86_TO_INT32, 0x1p31), 0x80000000);
    assert_int_equal(corrected(X86_TO_INT32, -1.5), 0xffffffff);
    assert_int_equal(corrected(X86_TO_INT64, 0x1p63), UINT64_C(1) << 63);
    assert_int_equal(corrected(X86_TO_UINT64, -1), UINT64_MAX);
    assert_int_equal(corrected(X86_TO_UINT64, 0x1.8p63), UINT64_C(3) << 62);
    assert_int_equal(corrected(X86_TO_UINT64, 0x1p64), 0);
    /* The exact product is 1 - 2^-60, which rounds to 1 unless it is fused with the subtraction. */
    struct x86_instruction fused = {.a = 1 + 0x1p-30, .b = 1 - 0x1p-30, .c = 1, .result.real = 0x1p-60};
    x86_result(X86_MULTIPLY_SUBTRACT, &fused);
    assert_int_equal(fused.result.integer, 0);
}

int main(void)
{
    struct scripts *engine = scripts_new(NULL);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_prestate(test_version_9_has_the_results_of_x86_64, engine),
        cmocka_unit_test_prestate(test_earlier_versions_have_those_of_the_processor, engine),
        cmocka_unit_test_prestate(test_portable_fingerprint, engine),
        cmocka_unit_test(test_corrections),
    };
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    scripts_free(engine);
    return failed;
}
