/* Tests that scripts are deterministic. Two engines stand for two replicas: they use different addresses and have run
 * different scripts before, but must give identical replies. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <pthread.h>

#include "scripts/fake_host.h"
#include "utils/prng.h"

static struct scripts *scripts[2];
static struct fake_host host[2];
static struct buf reply[2];

static const char *const texts[] = {
    /* These scripts expose the iteration order of tables with objects as keys, and the addresses of objects. */
    "local t = {} for i = 1, 40 do t[{}] = i t[function() return i end] = -i t['k' .. i] = 1000 + i t[i * 1.5] = 2000 "
    "+ i end "
    "local r = {} for k, v in pairs(t) do r[#r + 1] = v end return r",
    "local t = {} for i = 1, 20 do t[coroutine.create(function() end)] = i end local r = {} for k, v in pairs(t) do "
    "r[#r + 1] = v end return r",
    "local t = {[redis] = 1, [string] = 2, [tostring] = 3, [math] = 4, [pairs] = 5, [cjson] = 6} local r = {} for k, v "
    "in pairs(t) do r[#r + 1] = v end return r",
    "local r = {} for k in pairs(_G) do r[#r + 1] = k end return r",
    "return {tostring({}), tostring(string), tostring(pairs), tostring(coroutine.create(function() end)), "
    "string.format('%s', tostring(redis))}",
    /* These scripts expose the timing of garbage collection, through memory use and weak tables. */
    "local t = setmetatable({}, {__mode = 'k'}) for i = 1, 30000 do t[{}] = i end local n = 0 for k in pairs(t) do n = "
    "n + 1 end return {n, tostring(collectgarbage('count'))}",
    "local n = 0 local ok, why = pcall(function() while true do n = n + 1 local s = string.rep('x', n) end end) return "
    "{n, why}",
    "redis.call('set', 'n', 0) local t = {} while true do t[#t + 1] = {} redis.call('incr', 'n') end",
    "return redis.call('get', 'n')",
    "redis.call('set', 'n', 0) while true do redis.call('incr', 'n') end",
    "return redis.call('get', 'n')",
    "local t = {} for i = 1, 20 do t[i] = math.random(1000) end return t",
    "local r = {} for i = -20, 20 do r[#r + 1] = tostring(math.sin(i)) .. math.exp(i / 3) .. (i * i) ^ 0.3 .. "
    "math.atan2(i, 3) end return r",
    "return {tostring(0 / 0), tostring(-(0 / 0)), struct.pack('d', 0 / 0), struct.pack('f', -(0 / 0)), cmsgpack.pack(0 "
    "/ 0)}",
    "local t = {} for i = 1, 500 do t['key' .. i] = i end return {cjson.encode(t), cmsgpack.pack(t)}",
    "error(setmetatable({}, {__tostring = function() return 'x' end}))",
    "return error(function() end)",
    "error(coroutine.create(pairs))",
};
enum { TEXTS = sizeof texts / sizeof texts[0] };

/* Engines on one thread share their memory, so this engine runs its first script on another thread to get its own. */
static void *run_first(void *arg)
{
    fake_run(arg, &host[1], SLICE_LIT("return 1"), NULL, 0, 0, &reply[1]);
    return NULL;
}

static void run_both(slice_t text)
{
    slice_t one = fake_run(scripts[0], &host[0], text, NULL, 0, 0, &reply[0]);
    slice_t other = fake_run(scripts[1], &host[1], text, NULL, 0, 0, &reply[1]);
    if (!slice_eq(one, other)) {
        fail_msg("%.*s\n  gave %.*s\n  and  %.*s", (int)text.len, (const char *)text.ptr, (int)one.len,
                 (const char *)one.ptr, (int)other.len, (const char *)other.ptr);
    }
}

static void test_engines_give_equal_replies(void **state)
{
    (void)state;
    for (size_t i = 0; i < TEXTS; i++) {
        run_both(slice_str(texts[i]));
        bool may_fail = strstr(texts[i], "while true") != NULL || strstr(texts[i], "error(") != NULL;
        if (!may_fail && reply[0].ptr[0] == '-') {
            fail_msg("%s\n  gave %.*s", texts[i], (int)reply[0].len, (const char *)reply[0].ptr);
        }
    }
}

/* The scripts run in random order, between scripts that only one engine runs. Those must leave no trace. */
static void test_earlier_scripts_leave_no_trace(void **state)
{
    (void)state;
    struct buf ignored = {0};
    struct prng g;
    prng_init(&g, 5);
    for (int i = 0; i < 200; i++) {
        const char *text = texts[prng_below(&g, TEXTS)];
        struct fake_host other = {0};
        if (prng_below(&g, 2)) {
            fake_run(scripts[prng_below(&g, 2)], &other, slice_str(texts[prng_below(&g, 6)]), NULL, 0, 0, &ignored);
        }
        fake_host_fini(&other);
        if (strstr(text, "while true") == NULL) { /* The endless scripts are skipped because they are slow. */
            run_both(slice_str(text));
        }
    }
    buf_fini(&ignored);
}

static struct ceiling ceiling;

/* Runs a script as the command engine does. Its reply, the work left and the work of compiling replace `out`. */
static bool run_by_sha(struct scripts *s, slice_t text, struct buf *out)
{
    char sha[SCRIPT_SHA_BYTES + 1];
    struct fake_host empty = {0};
    int64_t work = ceiling.work > 0 ? ceiling.work : SCRIPT_WORK / 4;
    script_sha(text, sha);
    buf_clear(out);
    struct script_outcome outcome =
        scripts_run(s, &(struct script_request){.text = text, .work = &work, .sha = sha, .seed = 7, .ceiling = ceiling},
                    &(struct script_host){.arg = &empty, .call = fake_host_call}, out);
    assert_true(outcome.compiled);
    buf_put_u64(out, (uint64_t)work);
    buf_put_u64(out, outcome.compile_work);
    fake_host_fini(&empty);
    scripts_check_restore(s, sha);
    return outcome.from_image;
}

/* One engine compiles each script. The other restores it from an image, after it has run something else. */
static void test_an_image_changes_no_result_and_no_price(void **state)
{
    (void)state;
    struct buf text = {0};
    for (size_t i = 0; i < TEXTS; i++) {
        buf_clear(&text);
        buf_printf(&text, "%s%*s", texts[i], 1 + (int)i, "");
        assert_false(run_by_sha(scripts[0], buf_slice(&text), &reply[0]));
        run_by_sha(scripts[1], buf_slice(&text), &reply[1]);
        run_by_sha(scripts[1], slice_str(texts[0]), &reply[1]);
        assert_true(run_by_sha(scripts[1], buf_slice(&text), &reply[1]));
        assert_true(slice_eq(buf_slice(&reply[0]), buf_slice(&reply[1])));
    }
    buf_fini(&text);
}

/* Each script writes to another part of the image, or tries to. run_by_sha() checks that every byte is restored. */
static void test_a_repeated_script_starts_from_its_image(void **state)
{
    (void)state;
    static const char *const writers[] = {
        "return redis.call('set', 'key', 1.5)",
        "return 'a' .. math.random(9) .. 'b'",
        "local t = {} for i = 1, 2000 do t[i] = 's' .. i end return #t",
        "local t = {} for i = 1, 40000 do t[i % 7] = {i} end return #t",
        "collectgarbage() loadstring('return 1') return collectgarbage('count')",
        "for _, t in pairs(_G) do if type(t) == 'table' then local x = setmetatable({}, t) x.a = 1 end end",
        "for _, t in ipairs{getmetatable(''), getmetatable(_G)} do local x = setmetatable({}, t) x.a = 1 end",
        "local old = cjson.encode_max_depth() cjson.encode_max_depth(5) return {old, cjson.encode{1, 'text'}}",
        "cjson.encode(string.rep('x', 5000)) cjson.encode_keep_buffer(false) return cjson.decode('[1]')",
        "local function f(n) return n > 0 and 1 + f(n - 1) or 0 end return f(500)",
        "return coroutine.wrap(function(...) coroutine.yield(select('#', ...)) end)(1, 2)",
        "return {pcall(rawset, _G, 'KEYS', 1), pcall(table.insert, math, 1), pcall(setmetatable, redis, {})}",
        "return loadstring('local a = ... return function() return a .. [[x]] end')('y')()",
        "return missing",
        "return string.rep('x', 1e8)",
    };
    for (size_t i = 0; i < sizeof writers / sizeof writers[0]; i++) {
        assert_false(run_by_sha(scripts[0], slice_str(writers[i]), &reply[0]));
        assert_true(run_by_sha(scripts[0], slice_str(writers[i]), &reply[1]));
        assert_true(slice_eq(buf_slice(&reply[0]), buf_slice(&reply[1])));
    }
}

/* The script does not mention the name `ok`, so only the engine keeps it from being collected. */
static void test_field_names_survive_a_collection(void **state)
{
    (void)state;
    run_by_sha(scripts[0], SLICE_LIT("collectgarbage() return redis.call('ping')['o' .. 'k']"), &reply[0]);
    assert_memory_equal(reply[0].ptr, "$4\r\nPONG\r\n", 10);
}

/* The images that the earlier tests have left are of cluster version 8, and must not be used. */
static void test_the_same_holds_under_a_ceiling(void **state)
{
    ceiling = (struct ceiling){SCRIPT_WORK / 8, SCRIPT_MEMORY_BYTES};
    test_an_image_changes_no_result_and_no_price(state);
    test_a_repeated_script_starts_from_its_image(state);
    test_field_names_survive_a_collection(state);
}

static void test_the_cache_of_images_is_bounded(void **state)
{
    (void)state;
    enum { MORE_THAN_FIT = 2000 };
    struct buf text = {0};
    for (int i = 0; i <= MORE_THAN_FIT; i++) {
        buf_clear(&text);
        buf_printf(&text, "return %d", i % MORE_THAN_FIT);
        assert_false(run_by_sha(scripts[0], buf_slice(&text), &reply[0]));
    }
    buf_fini(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_engines_give_equal_replies),
                                       cmocka_unit_test(test_earlier_scripts_leave_no_trace),
                                       cmocka_unit_test(test_an_image_changes_no_result_and_no_price),
                                       cmocka_unit_test(test_a_repeated_script_starts_from_its_image),
                                       cmocka_unit_test(test_field_names_survive_a_collection),
                                       cmocka_unit_test(test_the_same_holds_under_a_ceiling),
                                       cmocka_unit_test(test_the_cache_of_images_is_bounded)};
    for (int i = 0; i < 2; i++) {
        scripts[i] = scripts_new(NULL);
    }
    pthread_t other;
    if (pthread_create(&other, NULL, run_first, scripts[1]) != 0 || pthread_join(other, NULL) != 0) {
        return 1;
    }
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    for (int i = 0; i < 2; i++) {
        scripts_free(scripts[i]);
        fake_host_fini(&host[i]);
        buf_fini(&reply[i]);
    }
    return failed;
}
