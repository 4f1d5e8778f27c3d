/* Tests the replies of scripts against those recorded from Redis 7.0.15. tests/process/scripts/test_scripts.py compares
 * many more scripts with a live server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "communication/resp.h"
#include "compile_only.h"
#include "scripts/fake_host.h"

static struct scripts *scripts;
static struct fake_host host;
static struct buf reply;

struct example {
    const char *text, *reply;
};

static void assert_reply(const char *text, const char *wanted)
{
    slice_t got = fake_run(scripts, &host, slice_str(text),
                           (const slice_t[]){SLICE_LIT("k1"), SLICE_LIT("k2"), SLICE_LIT("a1")}, 3, 2, &reply);
    if (!slice_eq(got, slice_str(wanted))) {
        fail_msg("%s\n  gave   %.*s\n  wanted %s", text, (int)got.len, (const char *)got.ptr, wanted);
    }
}

static void assert_all(const struct example *examples, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        assert_reply(examples[i].text, examples[i].reply);
    }
}
#define ASSERT_ALL(examples) assert_all(examples, sizeof examples / sizeof examples[0])

static void test_results(void **state)
{
    (void)state;
    static const struct example examples[] = {
        {"", "_\r\n"},
        {"return nil", "_\r\n"},
        {"return 3.99", ":3\r\n"},
        {"return -3.99", ":-3\r\n"},
        {"return 1e300", ":-9223372036854775808\r\n"},
        {"return 'a\\r\\nb'", "$4\r\na\r\nb\r\n"},
        {"return true", ":1\r\n"},
        {"return false", "_\r\n"},
        {"return {1, 'b', nil, 4}", "*2\r\n:1\r\n$1\r\nb\r\n"},
        {"return {true, false, {}}", "*3\r\n:1\r\n_\r\n*0\r\n"},
        {"return function() end", "_\r\n"},
        {"return {ok = 'fi\\nne'}", "+fi ne\r\n"},
        {"return {err = 'MY error'}", "-MY error\r\n"},
        {"return {double = 3.5}", ",3.5\r\n"},
        {"return {map = {a = 1}}", "%1\r\n$1\r\na\r\n:1\r\n"},
        {"return {set = {a = true}}", "~1\r\n$1\r\na\r\n"},
        {"return {big_number = '123'}", "(123\r\n"},
        {"return {verbatim_string = {format = 'txt', string = 'abc'}}", "=7\r\ntxt:abc\r\n"},
        {"return {verbatim_string = {string = 'abc'}}", "*0\r\n"},
        {"redis.setresp(3) return {true, false}", "*2\r\n#t\r\n#f\r\n"},
        {"return {KEYS[1], KEYS[2], KEYS[3], 5}", "*2\r\n$2\r\nk1\r\n$2\r\nk2\r\n"},
        {"return {tostring(0 / 0), tostring(-(0 / 0))}", "*2\r\n$4\r\n-nan\r\n$4\r\n-nan\r\n"},
        {"return {#KEYS, #ARGV, ARGV[1]}", "*3\r\n:2\r\n:1\r\n$2\r\na1\r\n"},
        {"#!lua flags=no-writes\nreturn 1", ":1\r\n"},
    };
    ASSERT_ALL(examples);
}

static void test_command_replies(void **state)
{
    (void)state;
    static const struct example examples[] = {
        {"return redis.call('set', KEYS[1], 1.5)", "+OK\r\n"},
        {"return redis.call('get', KEYS[1])", "$3\r\n1.5\r\n"},
        {"redis.call('set', KEYS[1], 3.14159) return redis.call('get', KEYS[1])", "$18\r\n3.1415899999999999\r\n"},
        {"redis.call('set', KEYS[1], 1e11) return redis.call('get', KEYS[1])", "$12\r\n100000000000\r\n"},
        {"return redis.call('get', 'none') == false", ":1\r\n"},
        {"redis.setresp(3) return redis.call('get', 'none') == nil", "#t\r\n"},
        {"return redis.call('ping').ok", "$4\r\nPONG\r\n"},
        {"return redis.call('resp', ',2.5\\r\\n')", "$3\r\n2.5\r\n"},
        {"redis.setresp(3) return redis.call('resp', ',2.5\\r\\n').double * 2", ":5\r\n"},
        {"return redis.call('resp', '#t\\r\\n')", ":1\r\n"},
        {"return redis.call('resp', '%1\\r\\n+a\\r\\n:2\\r\\n')", "*2\r\n+a\r\n:2\r\n"},
        {"redis.setresp(3) return redis.call('resp', '%1\\r\\n$1\\r\\na\\r\\n:2\\r\\n').map.a", ":2\r\n"},
        {"redis.setresp(3) return redis.call('resp', '~1\\r\\n$1\\r\\na\\r\\n').set.a", "#t\r\n"},
        {"redis.setresp(3) return redis.call('resp', '(12\\r\\n').big_number", "$2\r\n12\r\n"},
        {"redis.setresp(3) return redis.call('resp', '=7\\r\\nmkd:abc\\r\\n')", "=7\r\nmkd:abc\r\n"},
        {"return redis.call('resp', '*3\\r\\n:1\\r\\n_\\r\\n:3\\r\\n')", "*3\r\n:1\r\n_\r\n:3\r\n"},
    };
    ASSERT_ALL(examples);
}

#define WHERE(sha) " script: " sha ", on @user_script:1.\r\n"

/* These are cases in which other implementations of the Lua libraries have had bugs, or depend on the machine. */
static void test_libraries(void **state)
{
    (void)state;
    static const struct example examples[] = {
        {"return bit.tohex(1, 2 ^ 31)", "$8\r\n00000001\r\n"},
        {"return struct.pack('>d', -(0 / 0)):byte(1, 2)", ":255\r\n"},
        {"return {struct.unpack('<i3', '\\254\\255\\255')}", "*2\r\n:-2\r\n:4\r\n"},
        {"return #cmsgpack.pack({{{{{{{{{{{{{{{{{1}}}}}}}}}}}}}}}}})", ":17\r\n"},
        {"return (('abc'):gsub('%w', function(c) pcall(string.gsub, 'xyz', '%w', function(d) return d ~= 'z' and d or "
         "error() end) return c .. '.' end))",
         "$6\r\na.b.c.\r\n"},
        {"local function f() string.gsub('xyz', 'z', error) end return (('abc'):gsub('%w', function(c) "
         "coroutine.resume(coroutine.create(f)) return c .. '.' end))",
         "$6\r\na.b.c.\r\n"},
        {"local n = 0 return load(function() n = n + 1 pcall(string.gsub, 'xy', 'y', error) return ({'return ', "
         "'7'})[n] end)()",
         ":7\r\n"},
    };
    ASSERT_ALL(examples);
}

static void test_errors(void **state)
{
    (void)state;
    static const struct example examples[] = {
        {"x=1",
         "-ERR user_script:1: Attempt to modify a readonly table" WHERE("7caf6056913504f0508c65faf2dc3f94ff65bcfd")},
        {"return x", "-ERR user_script:1: Script attempted to access nonexistent global variable 'x'" WHERE(
                         "03c387736bb5cc009ff35151572cee04677aa374")},
        {"string.x=1",
         "-ERR user_script:1: Attempt to modify a readonly table" WHERE("0200261db1e7771c266e77366576961c8f228af1")},
        {"rawset(_G,\"a\",1)",
         "-ERR Attempt to modify a readonly table" WHERE("20906b23bbc2d9165def3202033e65f1bcb9d43f")},
        {"setmetatable(_G,{})",
         "-ERR Attempt to modify a readonly table" WHERE("e8f1b52cec0990f58c59b37010d130cfdce9e1a5")},
        {"return redis.call()", "-ERR Please specify at least one argument for this redis lib call" WHERE(
                                    "0a907e1429221a4d85516cab7fd219a82a9439d8")},
        {"return redis.call({})", "-ERR Lua redis lib command arguments must be strings or integers" WHERE(
                                      "80747816df1f4411f7c442b928fce6a814214839")},
        {"return redis.call(\"nope\")",
         "-ERR Unknown Redis command called from script" WHERE("8a08f4b52efaa2014867874031e0f420f142f6b5")},
        {"return redis.pcall(\"nope\")", "-ERR Unknown Redis command called from script\r\n"},
        {"return {pcall(redis.call,\"nope\")}", "*2\r\n_\r\n$44\r\nERR Unknown Redis command called from script\r\n"},
        {"error(\"abc\")", "-ERR user_script:1: abc" WHERE("54110b09c745af35ea85822de262247e9999d72b")},
        {"error({err=\"x y\"})", "-x y" WHERE("24a4d1bdf009696ebb6c7857edf8c4ed9ce6dfef")},
        {"error()", "-ERR nil" WHERE("aca90d914519fdb9825352bdc0befb59f7c8510f")},
        {"error(true)", "-ERR true" WHERE("4fafe2149f68a1618a3eef40aeef55f5af6951da")},
        {"return (", "-ERR Error compiling script (new function): user_script:1: unexpected symbol near '<eof>'\r\n"},
        {"#!lua flags=bogus\nreturn 1", "-ERR Unexpected flag in script shebang: bogus\r\n"},
        {"#!x\n", "-ERR Unexpected engine in script shebang: #!x\r\n"},
    };
    ASSERT_ALL(examples);
}

/* A script can neither reach outside its sandbox nor leave state for the next script. */
static void test_sandbox(void **state)
{
    (void)state;
    static const char *const absent[] = {"io",       "os",    "debug",    "package", "require", "dofile",
                                         "loadfile", "print", "newproxy", "getfenv", "setfenv", "module"};
    for (size_t i = 0; i < sizeof absent / sizeof absent[0]; i++) {
        fake_run(scripts, &host, slice_str("return rawget(_G, ARGV[1]) == nil"),
                 (const slice_t[]){slice_str(absent[i])}, 1, 0, &reply);
        assert_true(slice_eq(buf_slice(&reply), SLICE_LIT(":1\r\n")));
    }
    assert_reply("local f, why = loadstring('\\27Lua') return why",
                 "$52\r\n[string \"\x1bLua\"]:1: unexpected symbol near 'char(27)'\r\n");
    assert_reply("KEYS[1] = 'changed' cjson.encode_max_depth(1) math.randomseed(9) redis.setresp(3) return KEYS[1]",
                 "$7\r\nchanged\r\n");
    assert_reply("return {KEYS[1], cjson.encode({{1}}), tostring(math.random())}",
                 "*3\r\n$2\r\nk1\r\n$5\r\n[[1]]\r\n$16\r\n0.17082803611217\r\n");
    assert_reply("return pcall(function() getmetatable('').__index = nil end)", "_\r\n");
    assert_reply("return ('x'):upper()", "$1\r\nX\r\n");
}

static void test_compile(void **state)
{
    (void)state;
    struct buf error = {0};
    assert_true(compile_only(scripts, SLICE_LIT("return redis.call('get', KEYS[1])"), &error));
    assert_int_equal(error.len, 0);
    assert_false(compile_only(scripts, SLICE_LIT("if"), &error));
    assert_true(slice_eq(
        buf_slice(&error),
        SLICE_LIT("-ERR Error compiling script (new function): user_script:1: unexpected symbol near '<eof>'\r\n")));
    buf_clear(&error);
    uint8_t *text = buf_reserve(&error, SCRIPT_TEXT_BYTES + 1);
    memset(text, ' ', SCRIPT_TEXT_BYTES + 1);
    struct buf why = {0};
    assert_true(compile_only(scripts, slice_of(text, SCRIPT_TEXT_BYTES), &why));
    assert_false(compile_only(scripts, slice_of(text, SCRIPT_TEXT_BYTES + 1), &why));
    buf_fini(&why);
    buf_fini(&error);
    assert_true(scripts_is_read_only(SLICE_LIT("#!lua flags=allow-oom,no-writes\n")));
    assert_false(scripts_is_read_only(SLICE_LIT("#!lua\n")) || scripts_is_read_only(SLICE_LIT("return 1")) ||
                 scripts_is_read_only(SLICE_LIT("")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_results), cmocka_unit_test(test_command_replies),
                                       cmocka_unit_test(test_errors),  cmocka_unit_test(test_libraries),
                                       cmocka_unit_test(test_sandbox), cmocka_unit_test(test_compile)};
    scripts = scripts_new(NULL);
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    scripts_free(scripts);
    fake_host_fini(&host);
    buf_fini(&reply);
    return failed;
}
