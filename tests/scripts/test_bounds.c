/* Tests that runaway scripts are stopped. Each script exploits a different operation that does much work in few Lua
 * instructions. Each must hit a work or memory limit, and its earlier writes must remain. The test has no timeout of
 * its own, so a missing limit makes it hang. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scripts/fake_host.h"

static struct scripts *scripts;
static struct fake_host host;
static struct buf reply;

static const char *const endless[] = {
    "while true do end",
    "while true do pcall(error) end",
    "xpcall(function() while true do end end, function() while true do end end)",
    "local function f() return f() end f()",
    "local t = {} while true do t[#t + 1] = {} end",
    "local s = 'x' while true do s = s .. s end",
    "while true do string.rep('', 2 ^ 31 - 1) end",
    "while true do local x = 1e-308 .. '' end",
    "while true do local x = '1.2345678901234567890e-300' + 0 end",
    "while true do string.format('%99.99f', 1e308) end",
    "while true do collectgarbage() end",
    "while true do redis.call('ping') end",
    "while true do coroutine.wrap(function() local x for i = 1, 10 do x = i end end)() end",
    /* These scripts compare, rebuild, convert and scan long strings. */
    "local a = string.rep('a', 1e6) local b, c = a .. 'x', a .. 'y' while true do local x = b < c end",
    "local a = string.rep('\\0', 1e5) local b, c = a .. 'x', a .. 'y' while true do local x = b < c end",
    "local a = string.rep('a', 1e6) local k = a .. 'x' while true do local b = a .. 'x' end",
    "local s = string.rep('1', 1e6) while true do local x = tonumber(s) end",
    "local s = string.rep('a', 1e5) while true do string.byte(s, 1, 7000) end",
    "local s = string.rep('a', 1e5) while true do s:upper():reverse() end",
    "local s = string.rep('a', 1e6) while true do s:find('b', 1, true) end",
    "local s = string.rep('x', 1e6) while true do redis.sha1hex(s) end",
    /* These scripts stress tables with deleted keys, power-of-two indexes, hash collisions and chains of metatables. */
    "local t = {} for i = 1, 1e5 do t[i .. ''] = i end for i = 1, 1e5 do t[i .. ''] = nil end while true do next(t) "
    "end",
    "local t = {} for i = 1, 1e5 do t[i] = i end for i = 0, 31 do t[2 ^ i] = 1 end while true do local n = #t end",
    "local t = {} for i = 0, 3e5 do t[2 ^ 52 + i * 2 ^ 32 + 1e6 - i] = 1 end",
    "while true do local t = {} for i = 0, 32768 do t[2 ^ 52 + i * 131071] = 1 end end",
    "local a = {} for i = 1, 99 do a = setmetatable({}, {__index = a}) end while true do local x = a.foo end",
    "local t = {} for i = 1, 7999 do t[i] = i end local function f(...) return ... end while true do f(unpack(t)) end",
    "local t = {} for i = 1, 1e5 do t[i] = 1e5 - i end while true do table.sort(t) end",
    "local t = {} for i = 1, 1e5 do t[i] = i end while true do table.remove(t, 1) end",
    "local t = {} for i = 1, 1e5 do t[i] = i .. '' end while true do table.concat(t) end",
    /* These scripts use expensive patterns. */
    "return (string.rep('a', 30000) .. 'b'):find('.-.-.-c')",
    "return string.rep('a', 50000):match(string.rep('a?', 900) .. string.rep('a', 900) .. 'b')",
    "return string.rep('(', 60000):find('%b()')",
    "local s = string.rep('a', 1e5) while true do for w in s:gmatch('.') do end end",
    /* These scripts encode one table many times over, or parse input that is all structure. */
    "local t = {} for i = 1, 30 do t = {t, t, t, t} end return cjson.encode(t)",
    "local t = {} for i = 1, 13 do t = {t, t, t, t} end return cmsgpack.pack(t)",
    "local s = string.rep('x', 1000) local t = {} for i = 1, 5000 do t[i] = s end t[5001] = pcall while true do "
    "pcall(cjson.encode, t) end",
    "local s = string.rep('[', 900) .. string.rep(']', 900) while true do cjson.decode(s) end",
    "local s = string.rep('\\145', 3900) .. '\\1' while true do pcall(cmsgpack.unpack, s) end",
    "local s = 'return ' .. string.rep('a and ', 8000) .. 'a' while true do loadstring(s) end",
    "local t = {} for i = 1, 7000 do t[i] = 1.5 end local f = string.rep('d', 7000) while true do struct.pack(f, "
    "unpack(t)) end",
};

static bool begins(slice_t s, const char *with)
{
    return s.len >= strlen(with) && memcmp(s.ptr, with, strlen(with)) == 0;
}

static void assert_all_end(const char *const *texts, size_t count)
{
    struct buf text = {0};
    for (size_t i = 0; i < count; i++) {
        buf_clear(&text);
        buf_printf(&text, "redis.call('set', 'count', %zu) %s", i, texts[i]);
        slice_t got = fake_run(scripts, &host, buf_slice(&text), NULL, 0, 0, &reply);
        if (!begins(got, "-ERR the script was ended: it ")) {
            fail_msg("%s\n  gave %.*s", texts[i], (int)got.len, (const char *)got.ptr);
        }
        got = fake_run(scripts, &host, SLICE_LIT("return tonumber(redis.call('get', 'count'))"), NULL, 0, 0, &reply);
        buf_clear(&text);
        buf_printf(&text, ":%zu\r\n", i);
        assert_true(slice_eq(got, buf_slice(&text)));
    }
    buf_fini(&text);
}

static void test_endless(void **state)
{
    (void)state;
    assert_all_end(endless, sizeof endless / sizeof endless[0]);
}

/* Lua stops these deeply nested or oversized operations itself, with an error that a script can catch. */
static void test_depth(void **state)
{
    (void)state;
    static const char *const deep[] = {
        "local function f() return 1 + f() end f()",
        "local function f() return coroutine.wrap(f)() end f()",
        "local f f = function() return setmetatable({}, {__index = function(t, k) return f()[k] end}) end return f().x",
        "return cmsgpack.unpack(string.rep('\\145', 20000))",
        "return cjson.decode(string.rep('[', 2000))",
        "return string.find(string.rep('a', 2000), string.rep('a?', 2000))",
        "return unpack({}, 1, 1e8)",
        "return unpack({}, -2 ^ 31, 2 ^ 31 - 1)",
        "local t = {} t[1] = t return cjson.encode(t)",
        "return loadstring('return ' .. string.rep('(', 1000))()"};
    for (size_t i = 0; i < sizeof deep / sizeof deep[0]; i++) {
        slice_t got = fake_run(scripts, &host, slice_str(deep[i]), NULL, 0, 0, &reply);
        if (!begins(got, "-ERR ") || begins(got, "-ERR the script")) {
            fail_msg("%s\n  gave %.*s", deep[i], (int)got.len, (const char *)got.ptr);
        }
    }
}

static void test_replies(void **state)
{
    (void)state;
    slice_t got = fake_run(scripts, &host, SLICE_LIT("return string.rep('x', 1024 * 1024 - 100)"), NULL, 0, 0, &reply);
    assert_true(begins(got, "$1048476\r\n"));
    static const char *const large[] = {"return string.rep('x', 1024 * 1024)",
                                        "local t = {} for i = 1, 300000 do t[i] = 1 end return t",
                                        "local t = {} for i = 1, 15 do t = {t} end return t",
                                        "local t = {} t[1] = t return t",
                                        "local t = {} for i = 1, 12 do t = {t, t, t, t, t} end return t",
                                        "local t = {} t.map = {a = t} return t"};
    for (size_t i = 0; i < sizeof large / sizeof large[0]; i++) {
        got = fake_run(scripts, &host, slice_str(large[i]), NULL, 0, 0, &reply);
        assert_true(begins(got, "-ERR the script's reply is larger than"));
    }
    assert_true(begins(
        fake_run(scripts, &host, SLICE_LIT("local t = {} for i = 1, 13 do t = {t} end return t"), NULL, 0, 0, &reply),
        "*1\r\n*1\r\n"));
}

/* These scripts allocate much in total but keep little alive, so the collector must run before they hit the memory
 * limit. */
static void test_garbage(void **state)
{
    (void)state;
    slice_t got =
        fake_run(scripts, &host,
                 SLICE_LIT("for i = 1, 30 do local s = string.rep(string.rep(i .. ' ', 200), 1000) end return 1"), NULL,
                 0, 0, &reply);
    assert_true(slice_eq(got, SLICE_LIT(":1\r\n")));
    got = fake_run(scripts, &host,
                   SLICE_LIT("for i = 1, 8 do local t = {} for j = 1, 20000 do t[j .. ''] = j end end return 1"), NULL,
                   0, 0, &reply);
    assert_true(slice_eq(got, SLICE_LIT(":1\r\n")));
}

static void test_under_a_ceiling(void **state)
{
    static const char *const more[] = {
        "local s = string.rep(' ', 1e6) while true do local x = tonumber(s) end",
        "local s = '1' .. string.rep(' ', 1e6) while true do local x = s + 1 end",
        "local s = string.rep(' ', 1e6) while true do struct.size(s) end",
        "local s = string.rep('a', 1e6) .. '.' while true do string.find('', s) end",
        "local s = string.rep('\\n', 1e6) while true do redis.error_reply(s) end",
        "local f = loadstring('local a ' .. string.rep('a = 1 ', 3e4) .. 'a()') while true do pcall(f) end",
        "loadstring('return ' .. string.rep('a or ', 6e4) .. 'a')",
        "loadstring('if a then ' .. string.rep('elseif a then ', 3e4) .. 'end')",
    };
    host.ceiling = (struct ceiling){SCRIPT_WORK / 4, SCRIPT_MEMORY_BYTES};
    test_endless(state);
    assert_all_end(more, sizeof more / sizeof more[0]);
    host.ceiling.work = 10 * SCRIPT_WORK;
    test_depth(state);
    test_garbage(state);
}

/* A ceiling replaces the search for plain text and the buffers of Lua's libraries, which must not change a result. */
static void test_a_ceiling_changes_no_string(void **state)
{
    (void)state;
    slice_t text = SLICE_LIT(
        "local r = {} for _, n in ipairs{0, 1, 31, 32, 63, 64, 65, 8191, 8192, 8193, 20000} do "
        "local s = (('x'):rep(n) .. 'a'):rep(3) .. 'b' "
        "for _, p in ipairs{'', 'a', 'ab', 'abc', 'ba', 'xab', 'z'} do r[#r + 1] = s:find(p, 2, true) or 0 end "
        "r[#r + 1] = s:gsub('a', function() pcall(table.concat, {s, s, {}}) return s:upper():reverse() end) "
        "r[#r + 1] = string.format('%d%s%q%s', n, s, s, tostring(s == s:lower() and s < s .. 'a')) end "
        "return redis.sha1hex(table.concat(r, ','))");
    struct buf expected = {0};
    host.ceiling = (struct ceiling){0};
    assert_true(begins(fake_run(scripts, &host, text, NULL, 0, 0, &expected), "$40"));
    host.ceiling = (struct ceiling){SCRIPT_WORK, SCRIPT_MEMORY_BYTES};
    assert_true(slice_eq(fake_run(scripts, &host, text, NULL, 0, 0, &reply), buf_slice(&expected)));
    buf_fini(&expected);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_endless),         cmocka_unit_test(test_depth),
        cmocka_unit_test(test_replies),         cmocka_unit_test(test_garbage),
        cmocka_unit_test(test_under_a_ceiling), cmocka_unit_test(test_a_ceiling_changes_no_string)};
    scripts = scripts_new(NULL);
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    scripts_free(scripts);
    fake_host_fini(&host);
    buf_fini(&reply);
    return failed;
}
