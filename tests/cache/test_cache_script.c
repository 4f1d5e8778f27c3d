/* Tests scripts as entries of the cache's state machine, using real commands: what a script may do, that two replicas
 * stay equal, and that malformed entries are harmless. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lua/scripts.h"
#include "nodes/cache_node/machine/cache_sm.h"
#include "nodes/legacy/replay/cache_entries.h"
#include "utils/prng.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { REPLICAS = 2, WALL_MS = 1700000000 };

static struct {
    struct scripts *scripts[REPLICAS];
    struct cache_sm *memory[REPLICAS];
    struct cache_out out;
    uint64_t index;
    struct buf entry;
} w;

static int begin(void **state)
{
    uint64_t bound = state != NULL && *state != NULL ? *(uint64_t *)*state : 0;
    cache_out_init(&w.out);
    w.index = 0;
    for (uint64_t i = 0; i < REPLICAS; i++) {
        w.scripts[i] = scripts_new(NULL);
        w.memory[i] = cache_sm_new(&(struct cache_sm_options){.hash_key = 1,
                                                              .own_key = i + 7,
                                                              .scripts = w.scripts[i],
                                                              .memory_bytes = bound,
                                                              .dedup_ms = 1000,
                                                              .dedup_count = 100});
    }
    return 0;
}

static int end(void **state)
{
    (void)state;
    for (int i = 0; i < REPLICAS; i++) {
        cache_sm_check(w.memory[i]);
        cache_sm_free(w.memory[i]);
        scripts_free(w.scripts[i]);
    }
    cache_out_fini(&w.out);
    buf_fini(&w.entry);
    return 0;
}

/* A script as it comes behind kind and wall time of an ATOMIC entry. Its keys all begin with `prefix`, which it does
 * not see; without keys it belongs to where `prefix` does. */
struct cache_script {
    slice_t prefix, text;
    slice_t denied /* commands that it may not call, each with a space behind it */;
    const slice_t *keys;
    uint32_t n_keys;
    const slice_t *args;
    uint32_t n_args;
    bool reads_only;
    uint64_t user; /* who sent it (idem_user), or 0; not before FEATURE_SCOPED_IDS */
};

static void put_script(struct buf *out, const struct cache_script *s)
{
    enum { KEYED = 1, READS_ONLY = 2, HAS_USER = 4 };
    struct buf op = {0};
    buf_put_u8(&op,
               (uint8_t)((s->n_keys > 0 ? KEYED : 0) | (s->reads_only ? READS_ONLY : 0) | (s->user ? HAS_USER : 0)));
    if (s->user != 0) {
        buf_put_u64(&op, s->user);
    }
    buf_put_bytes(&op, s->prefix);
    buf_put_bytes(&op, s->text);
    buf_put_bytes(&op, s->denied);
    buf_put_u32(&op, s->n_args);
    for (uint32_t i = 0; i < s->n_args; i++) {
        buf_put_bytes(&op, s->args[i]);
    }
    buf_put_u32(out, s->n_keys > 0 ? s->n_keys : 1);
    cache_put_op(out, s->n_keys > 0 ? s->keys[0] : s->prefix, buf_slice(&op));
    for (uint32_t i = 1; i < s->n_keys; i++) {
        cache_put_op(out, s->keys[i], SLICE_NONE);
    }
    buf_fini(&op);
}

static void put(const struct cache_script *s)
{
    buf_clear(&w.entry);
    cache_put_head(&w.entry, CACHE_ENTRY_ATOMIC, (struct request_id){3, w.index + 1}, w.index);
    buf_put_u8(&w.entry, CACHE_MULTI_SCRIPT);
    buf_put_u64(&w.entry, WALL_MS);
    put_script(&w.entry, s);
}

/* Applies w.entry to both replicas. Returns the reply, or an empty slice if the entry was rejected as malformed. */
static slice_t apply(void)
{
    slice_t reply = SLICE_NONE;
    w.index++;
    for (int i = 0; i < REPLICAS; i++) {
        cache_out_clear(&w.out);
        cache_sm_apply(w.memory[i], w.index, w.index, buf_slice(&w.entry), &w.out);
        if (w.out.n_results > 0) {
            struct reader r =
                reader_of(slice_of(w.out.replies.ptr + w.out.results[0].reply_off, w.out.results[0].reply_len));
            reader_u32(&r);
            reply = reader_bytes(&r);
        }
    }
    assert_int_equal(cache_sm_digest(w.memory[0]), cache_sm_digest(w.memory[1]));
    return reply;
}

static void assert_script_reply(const char *text, struct cache_script s, const char *expected)
{
    static const slice_t keys[] = {SLICE_LIT("{db:1}a"), SLICE_LIT("{db:1}b")}, args[] = {SLICE_LIT("7")};
    s.text = slice_str(text);
    s.prefix = SLICE_LIT("{db:1}");
    s.keys = keys;
    s.n_keys = 2;
    s.args = args;
    s.n_args = 1;
    put(&s);
    slice_t reply = apply();
    if (reply.len < strlen(expected) || memcmp(reply.ptr, expected, strlen(expected)) != 0) {
        fail_msg("%s: %.*s instead of %s", text, (int)reply.len, (const char *)reply.ptr, expected);
    }
}

static void test_scripts_see_keys_without_the_database_prefix(void **state)
{
    (void)state;
    struct cache_item item;
    uint64_t version;
    assert_script_reply("return redis.call('SET', KEYS[1], ARGV[1])", (struct cache_script){0}, "+OK");
    assert_script_reply("return KEYS", (struct cache_script){0}, "*2\r\n$1\r\na\r\n$1\r\nb\r\n");
    assert_script_reply("return redis.call('INCR', 'a')", (struct cache_script){0}, ":8");
    assert_script_reply("return redis.call('GET', 'c')", (struct cache_script){0},
                        "-ERR Script attempted to access a key that is not among its KEYS");
    assert_script_reply("return redis.call('GET', '{db:1}a')", (struct cache_script){0},
                        "-ERR Script attempted to access a key that is not among its KEYS");
    cache_sm_get(w.memory[0], SLICE_LIT("{db:1}a"), w.index, &item, &version);
    assert_true(item.exists && slice_eq(item.value, SLICE_LIT("8")));
}

static void test_scripts_have_their_clients_permissions(void **state)
{
    (void)state;
    assert_script_reply("return redis.call('SET', KEYS[1], 1)", (struct cache_script){.denied = SLICE_LIT("SET get ")},
                        "-ERR The user executing the script can't run this command");
    assert_script_reply("return redis.call('GET', KEYS[1])", (struct cache_script){.denied = SLICE_LIT("SET get ")},
                        "-ERR The user executing the script can't run this command");
    assert_script_reply("return redis.call('GETSET', KEYS[1], 1)",
                        (struct cache_script){.denied = SLICE_LIT("SET get ")}, "_");
    assert_script_reply("return redis.call('DEL', KEYS[1])", (struct cache_script){.reads_only = true},
                        "-ERR Write commands are not allowed");
    assert_script_reply("return redis.call('RENAME', KEYS[1], KEYS[2])", (struct cache_script){.reads_only = true},
                        "-ERR Write commands are not allowed");
    assert_script_reply("return redis.call('MSET', KEYS[1], 2)", (struct cache_script){.reads_only = true},
                        "-ERR Write commands are not allowed");
    assert_script_reply("return redis.call('MGET', KEYS[1], KEYS[2])", (struct cache_script){.reads_only = true},
                        "*2\r\n$1\r\n1\r\n_");
}

static void test_time_comes_from_the_entry(void **state)
{
    (void)state;
    assert_script_reply("return redis.call('TIME')", (struct cache_script){0}, "*2\r\n$7\r\n1700000\r\n$1\r\n0\r\n");
}

/* Commands count towards a script's work limit. Otherwise each of these scripts could stall all replicas for
 * minutes. */
static void test_commands_count_as_work(void **state)
{
    (void)state;
    static const char *const texts[] = {
        "redis.call('SETRANGE', KEYS[1], 1e6, 'x') for i = 1, 200 do redis.call('BITCOUNT', KEYS[1]) end",
        "redis.call('SETRANGE', KEYS[1], 1e6, 'x') for i = 1, 500 do redis.call('SETBIT', KEYS[1], i, 1) end",
        "local s = ('x'):rep(1e6) for i = 1, 500 do redis.call('SET', KEYS[1], s) end",
        "local s, t = ('x'):rep(1e6), {} for i = 1, 1000 do t[i] = i % 2 == 1 and KEYS[1] or s end redis.call('MSET', "
        "unpack(t))",
        "redis.call('SET', KEYS[1], ('x'):rep(1e6)) for i = 1, 500 do redis.call('RENAME', KEYS[2 - i % 2], KEYS[i % 2 "
        "+ 1]) end",
        "local t = {} for i = 1, 1000 do t[i] = KEYS[1] end for i = 1, 1000 do redis.call('EXISTS', unpack(t)) end",
        "redis.call('SET', KEYS[1], '1e4900') for i = 1, 200 do redis.call('INCRBYFLOAT', KEYS[1], 1) end",
    };
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        assert_script_reply(texts[i], (struct cache_script){0}, "-ERR the script was ended: it did more work");
    }
    assert_script_reply(
        "redis.call('SET', KEYS[1], ('x'):rep(1e6)) local t = {} for i = 1, 1000 do t[i] = KEYS[1] end return "
        "redis.call('MGET', unpack(t))",
        (struct cache_script){0}, "-ERR these values do not fit");
}

static void test_many_keys(void **state)
{
    (void)state;
    enum { KEYS = 100 * 1000 };
    char(*names)[24] = calloc(KEYS, sizeof *names);
    slice_t *keys = calloc(KEYS, sizeof *keys);
    for (int i = 0; i < KEYS; i++) {
        snprintf(names[i], sizeof names[i], "{db:1}%d", i);
        keys[i] = slice_str(names[i]);
    }
    put(&(struct cache_script){.prefix = SLICE_LIT("{db:1}"),
                               .text =
                                   SLICE_LIT("for i = 1, #KEYS, 2 do redis.call('EXISTS', KEYS[i]) end return #KEYS"),
                               .keys = keys,
                               .n_keys = KEYS});
    slice_t reply = apply();
    assert_true(slice_eq(reply, SLICE_LIT(":100000\r\n")));
    free(names);
    free(keys);
}

/* Builds a transaction in w.entry: a script that stores a 1 MB value, followed by n copies of `command` on that key. */
static void put_transaction(slice_t command, uint32_t n)
{
    const slice_t key = SLICE_LIT("k"), argv[] = {command, key, SLICE_LIT("1")};
    struct buf script = {0}, read = {0};
    enum cache_access access;
    put(&(struct cache_script){
        .text = SLICE_LIT("return redis.call('SET', KEYS[1], ('x'):rep(1e6))"), .keys = &key, .n_keys = 1});
    buf_put_u8(&script, CACHE_SEVERAL);
    buf_append(&script, w.entry.ptr + 25, w.entry.len - 25); /* Skip the entry's header. */
    assert_true(cache_op_encode(argv, slice_eq(command, SLICE_LIT("INCRBYFLOAT")) ? 3 : 2, &read, &access, &read));
    buf_clear(&w.entry);
    cache_put_head(&w.entry, CACHE_ENTRY_ATOMIC, (struct request_id){3, w.index + 1}, w.index);
    buf_put_u8(&w.entry, CACHE_MULTI_TXN);
    buf_put_u64(&w.entry, WALL_MS);
    buf_put_u32(&w.entry, n + 1);
    cache_put_op(&w.entry, key, buf_slice(&script));
    for (uint32_t i = 0; i < n; i++) {
        cache_put_op(&w.entry, key, buf_slice(&read));
    }
    buf_fini(&script);
    buf_fini(&read);
}

/* A transaction is validated before it runs, when the length of a value that one of its scripts writes is still
 * unknown. Later commands on that value must be bounded anyway. */
static void test_commands_after_a_script_are_bounded(void **state)
{
    (void)state;
    put_transaction(SLICE_LIT("GET"), 2000);
    assert_in_range(apply().len, 4 * 1024 * 1024, 8 * 1024 * 1024);
    static const struct {
        const char *command;
        uint32_t n;
        enum cache_txn_verdict verdict;
    } cases[] = {{"GET", 2000, CACHE_TXN_OK},       {"INCR", 9999, CACHE_TXN_OK},
                 {"BITCOUNT", 50, CACHE_TXN_OK},    {"BITCOUNT", 100, CACHE_TXN_WORK_LIMIT},
                 {"INCRBYFLOAT", 20, CACHE_TXN_OK}, {"INCRBYFLOAT", 1000, CACHE_TXN_WORK_LIMIT}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        put(&(struct cache_script){.text = SLICE_LIT("return redis.call('DEL', KEYS[1])"),
                                   .keys = &(slice_t){(const uint8_t *)"k", 1},
                                   .n_keys = 1});
        apply();
        put_transaction(slice_str(cases[i].command), cases[i].n);
        assert_int_equal(cache_sm_validate(w.memory[0], w.index, buf_slice(&w.entry)), cases[i].verdict);
    }
}

/* Builds one entry in w.entry from n scripts that a client has pipelined. Each script has the keys "k" and "l". */
static void put_pipeline(const char *const *texts, uint32_t n)
{
    static const slice_t keys[] = {SLICE_LIT("k"), SLICE_LIT("l")};
    static const uint8_t named = CACHE_NAMED;
    struct buf all = {0}, script = {0};
    for (uint32_t i = 0; i < n; i++) {
        put(&(struct cache_script){.text = slice_str(texts[i]), .keys = keys, .n_keys = 2});
        buf_clear(&script);
        buf_put_u8(&script, CACHE_SEVERAL);
        buf_append(&script, w.entry.ptr + 25, w.entry.len - 25);
        cache_put_op(&all, keys[0], buf_slice(&script));
        cache_put_op(&all, keys[1], slice_of(&named, 1));
    }
    buf_clear(&w.entry);
    cache_put_head(&w.entry, CACHE_ENTRY_ATOMIC, (struct request_id){3, w.index + 1}, w.index);
    buf_put_u8(&w.entry, CACHE_MULTI_SCRIPTS);
    buf_put_u64(&w.entry, WALL_MS);
    buf_put_u32(&w.entry, 2 * n);
    buf_append_slice(&w.entry, buf_slice(&all));
    buf_fini(&all);
    buf_fini(&script);
}

static void assert_replies(slice_t all, const char *const *expected, uint32_t n)
{
    struct reader r = reader_of(all);
    for (uint32_t i = 0; i < n; i++) {
        slice_t one = reader_bytes(&r);
        if (strlen(expected[i]) == 0
                ? one.len > 0
                : one.len < strlen(expected[i]) || memcmp(one.ptr, expected[i], strlen(expected[i])) != 0) {
            fail_msg("script %u: '%.*s' instead of %s", i, (int)one.len, (const char *)one.ptr, expected[i]);
        }
    }
    assert_true(reader_done(&r));
}

#define PIPELINE(...) (const char *const[]){__VA_ARGS__}, sizeof((const char *const[]){__VA_ARGS__}) / sizeof(char *)

/* Each script sees the writes of the previous one, and an error affects only its own script. Each has a full work
 * limit. After an expensive script, the remaining ones get an empty reply, which means that they must be
 * resubmitted. */
static void test_scripts_of_a_pipeline(void **state)
{
    (void)state;
    put_pipeline(PIPELINE("return redis.call('INCR', KEYS[1])", "return redis.call('NOSUCH')",
                          "return redis.call('INCR', KEYS[1])",
                          "return redis.call('SET', KEYS[2], redis.call('GET', KEYS[1]))"));
    assert_replies(apply(), PIPELINE(":1", "-ERR Unknown", ":2", "+OK"));
    put_pipeline(
        PIPELINE("return redis.call('INCR', KEYS[2])", "while true do end", "return redis.call('INCR', KEYS[2])"));
    assert_replies(apply(), PIPELINE(":3", "-ERR the script was ended: it did more work", ""));
    put_pipeline(PIPELINE("for i = 1, 3e6 do end return 1", "for i = 1, 3e6 do end return 2"));
    assert_replies(apply(), PIPELINE(":1", ":2"));
    put_pipeline(PIPELINE("return ('x'):rep(1e6)", "return ('x'):rep(1e6)", "return ('x'):rep(1e6)",
                          "return redis.call('INCR', KEYS[2])"));
    assert_replies(apply(), PIPELINE("$1000000", "$1000000", "$1000000", ""));
    put_pipeline(PIPELINE("return redis.call('INCR', KEYS[2])"));
    assert_replies(apply(), PIPELINE(":4"));
}

/* A pipeline entry may contain only scripts. One that contains a transaction or any other operation is rejected. */
static void test_a_pipeline_contains_only_scripts(void **state)
{
    (void)state;
    put_pipeline(PIPELINE("return 1", "return 2"));
    /* The offset of the first CACHE_SEVERAL byte: after the header, kind, time, count, key and length. The script's
     * kind follows it. */
    size_t first = 25 + 1 + 8 + 4 + 4 + 1 + 4;
    assert_int_equal(w.entry.ptr[first], CACHE_SEVERAL);
    static const uint8_t kinds[] = {
        CACHE_MULTI_TXN, CACHE_MULTI_SCRIPTS, CACHE_MULTI_MSETNX, CACHE_MULTI_RENAME, 0, 255};
    for (size_t i = 0; i < sizeof kinds; i++) {
        w.entry.ptr[first + 1] = kinds[i];
        assert_int_equal(apply().len, 0);
    }
    w.entry.ptr[first + 1] = CACHE_MULTI_SCRIPT;
    assert_replies(apply(), PIPELINE(":1", ":2"));
}

/* A script that has started writing may exceed the memory limit. Otherwise a transfer could debit one account and fail
 * to credit the other. */
static void test_a_script_that_began_finds_room(void **state)
{
    (void)state;
    assert_script_reply(
        "redis.call('SET', KEYS[1], string.rep('x', 900)) return redis.call('SET', KEYS[2], string.rep('x', 900))",
        (struct cache_script){0}, "+OK");
    assert_script_reply("return redis.call('INCR', KEYS[1])", (struct cache_script){0}, "-OOM command not allowed");
    assert_script_reply("return redis.call('COPY', KEYS[1], KEYS[2], 'REPLACE')", (struct cache_script){0},
                        "-OOM command not allowed");
    assert_script_reply("return redis.call('STRLEN', KEYS[1]) + redis.call('DEL', KEYS[1], KEYS[2])",
                        (struct cache_script){0}, ":902");
    assert_script_reply("return redis.call('SET', KEYS[1], 1)", (struct cache_script){0}, "+OK");
}

/* An entry that is truncated or has a changed byte is either rejected or run as a different script, in the same way on
 * all replicas. */
static void test_damaged_entries(void **state)
{
    (void)state;
    struct prng g;
    prng_init(&g, 5);
    assert_script_reply(
        "for i, k in ipairs(KEYS) do redis.call('APPEND', k, ARGV[1]) end return redis.call('MGET', unpack(KEYS))",
        (struct cache_script){.denied = SLICE_LIT("SET ")}, "*2");
    struct buf whole = {0};
    buf_append_slice(&whole, buf_slice(&w.entry));
    for (int i = 0; i < 3000; i++) {
        buf_clear(&w.entry);
        buf_append_slice(&w.entry, slice_of(whole.ptr, i % 3 == 0 ? prng_below(&g, whole.len) : whole.len));
        if (i % 3 != 0) {
            le64_put(w.entry.ptr + 9, w.index + 1); /* A new sequence number prevents deduplication. */
            w.entry.ptr[25 + prng_below(&g, w.entry.len - 25)] = (uint8_t)prng_below(&g, 256);
        }
        apply();
    }
    buf_fini(&whole);
}

int main(void)
{
    uint64_t small = 1000;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_scripts_of_a_pipeline, begin, end),
        cmocka_unit_test_setup_teardown(test_a_pipeline_contains_only_scripts, begin, end),
        cmocka_unit_test_setup_teardown(test_scripts_see_keys_without_the_database_prefix, begin, end),
        cmocka_unit_test_setup_teardown(test_scripts_have_their_clients_permissions, begin, end),
        cmocka_unit_test_setup_teardown(test_time_comes_from_the_entry, begin, end),
        cmocka_unit_test_setup_teardown(test_commands_count_as_work, begin, end),
        cmocka_unit_test_setup_teardown(test_many_keys, begin, end),
        cmocka_unit_test_setup_teardown(test_commands_after_a_script_are_bounded, begin, end),
        {"test_a_script_that_began_finds_room", test_a_script_that_began_finds_room, begin, end, &small},
        cmocka_unit_test_setup_teardown(test_damaged_entries, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
