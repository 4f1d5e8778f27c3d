/* Tests that the list of a script's calls is either complete, or reported as incomplete. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "lua/script_calls.h"
#include "utils/buf.h"

static void append_name(void *arg, slice_t name, bool may_repeat)
{
    buf_append_slice(arg, name);
    buf_append_slice(arg, slice_str(may_repeat ? "* " : " "));
}

/* `expected` is NULL for a script whose calls cannot be listed. */
static void check(const char *text, const char *expected)
{
    struct buf names = {0};
    bool complete = script_list_calls(slice_str(text), append_name, &names);
    if (complete != (expected != NULL) || (expected != NULL && !slice_eq(buf_slice(&names), slice_str(expected)))) {
        fail_msg("wrong calls for: %s", text);
    }
    buf_fini(&names);
}

static void test_quoted_names(void **state)
{
    (void)state;
    check("", "");
    check("if redis.call('get', KEYS[1]) == 'SET' then return redis . pcall (\n\"del\", KEYS[1]) end", "get del ");
    check("local run = redis.call\nlocal try = redis.pcall; run('DEL', try('TIME')[1])", "DEL TIME ");
    check("local n = redis.call('DEL', 'k') return redis.status_reply('x'..redis.call('PING'))", "DEL PING ");
    check("#!lua flags=allow-oom\nredis.call('DEL', 'k')", "DEL ");
    check("local run = redis.call return pcall(redis.call, 'DEL', 'k'), pcall(run, 'PING')", "DEL PING ");
}

static void test_calls_that_may_repeat(void **state)
{
    (void)state;
    check("-- for\nredis.call('A', 'while') for i = 1, 2 do redis.call('B') end", "A B* ");
    check("local function f() redis.call('A') end", "A* ");
    check("while redis.call('A') do end", "A* ");
    check("repeat redis.call('A') until true", "A* ");
}

static void test_comments_and_strings_hide_nothing(void **state)
{
    (void)state;
    check("-- It's redis.\rredis.call('A') --[==[ ]] redis ]==] redis.call('B') --[ redis", "A B ");
    check("x = '--' redis.call('A') x = \"\\\" redis \\\\\" redis.call('B') x = [[']] redis.call('C')", "A B C ");
}

static void test_other_ways_to_call(void **state)
{
    (void)state;
    static const char *const TEXTS[] = {
        "redis.call(ARGV[1])",
        "redis.call('S' .. 'ET')",
        "redis.call('\\83ET')",
        "redis.call([[SET]])",
        "redis['call']('SET')",
        "pcall(redis.call, ARGV[1])",
        "pcall(other, redis.call, 'DEL')",
        "other(redis.call, 'DEL')",
        "other.pcall(redis.call, 'DEL')",
        "local pcall = other pcall(redis.call, 'DEL')",
        "local function pcall(f) f('SET') end pcall(redis.call, 'DEL')",
        "local r = redis r.call('SET')",
        "local run = redis.call run(ARGV[1])",
        "local run = redis.call local other = run other('SET')",
        "local run, other = redis.call run('SET')",
        "local run = redis.call + receiver",
        "_G['redis'].call('SET')",
        "loadstring(ARGV[1])()",
        "load(reader)()",
        "local a = redis.call local b = redis.call local c = redis.call local d = redis.call local e = redis.call e()",
    };
    for (size_t i = 0; i < sizeof TEXTS / sizeof *TEXTS; i++) {
        check(TEXTS[i], NULL);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_quoted_names), cmocka_unit_test(test_calls_that_may_repeat),
        cmocka_unit_test(test_comments_and_strings_hide_nothing), cmocka_unit_test(test_other_ways_to_call)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
