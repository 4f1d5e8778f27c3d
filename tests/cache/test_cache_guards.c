/* Tests that the guards of absent keys take bounded memory, and that folding them into floors never admits a write that
 * the guard would have refused. */
#include "../utils/test.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/machine/cache_sm.h"
#include "nodes/legacy/replay/cache_entries.h"

#include <stdarg.h>
#include <stdio.h>

enum { BOUND = 1024 * 1024, BATCH = 250, WORDS_MAX = 10 };

static struct {
    struct cache_sm *memory, *copy; /* The copy, if there is one, was restored from a snapshot and must agree. */
    struct cache_out out;
    uint64_t index, now_ms;
    struct buf entry;
} w;

static struct cache_sm *memory_new(uint64_t own_key, uint32_t cluster_version)
{
    struct cache_sm *m = cache_sm_new(&(struct cache_sm_options){
        .hash_key = 1, .own_key = own_key, .memory_bytes = BOUND, .dedup_ms = 1000, .dedup_count = 100});
    cache_sm_set_version(m, cluster_version);
    return m;
}

static int begin_before_folding(void **state)
{
    (void)state;
    cache_out_init(&w.out);
    w.index = w.now_ms = 1;
    w.memory = memory_new(7, FEATURE_ENGINE - 1);
    w.copy = NULL;
    return 0;
}

static int begin(void **state)
{
    begin_before_folding(state);
    cache_sm_set_version(w.memory, FEATURE_ENGINE);
    return 0;
}

static int end(void **state)
{
    (void)state;
    cache_sm_check(w.memory);
    cache_sm_free(w.memory);
    if (w.copy != NULL) {
        cache_sm_check(w.copy);
        cache_sm_free(w.copy);
    }
    cache_out_fini(&w.out);
    buf_fini(&w.entry);
    return 0;
}

static void put_head(enum cache_entry_kind kind)
{
    buf_clear(&w.entry);
    cache_put_head(&w.entry, kind, (struct request_id){0}, 0);
}

static void put_count(uint32_t ops)
{
    buf_put_u64(&w.entry, w.now_ms);
    buf_put_u32(&w.entry, ops);
}

static void put_command(char *text)
{
    slice_t argv[WORDS_MAX];
    uint32_t argc = 0;
    for (char *word = strtok(text, " "); word != NULL; word = strtok(NULL, " ")) {
        argv[argc++] = slice_str(word);
    }
    struct buf op = {0}, error = {0};
    enum cache_access access;
    assert_true(argc > 1 && cache_op_encode(argv, argc, &op, &access, &error));
    cache_put_op(&w.entry, argv[1], buf_slice(&op));
    buf_fini(&op);
    buf_fini(&error);
}

/* Applies the entry, and asserts that every reply starts with `expected`. */
static void apply(const char *expected)
{
    w.index++;
    if (w.copy != NULL) {
        cache_sm_apply(w.copy, w.index, w.now_ms, buf_slice(&w.entry), &w.out);
    }
    cache_out_clear(&w.out);
    cache_sm_apply(w.memory, w.index, w.now_ms, buf_slice(&w.entry), &w.out);
    assert_true(w.copy == NULL || cache_sm_digest(w.copy) == cache_sm_digest(w.memory));
    assert_int_equal(w.out.n_results, 1);
    struct reader r = reader_of(buf_slice(&w.out.replies));
    for (uint32_t left = reader_u32(&r); left > 0; left--) {
        slice_t reply = reader_bytes(&r);
        reader_u64(&r), reader_u64(&r), reader_u8(&r);
        if (reply.len < strlen(expected) || memcmp(reply.ptr, expected, strlen(expected)) != 0) {
            fail_msg("expected '%s', got '%.*s'", expected, (int)reply.len, (const char *)reply.ptr);
        }
    }
}

__attribute__((format(printf, 2, 3))) static void run(const char *expected, const char *format, ...)
{
    char text[100];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    put_head(CACHE_ENTRY_BATCH);
    put_count(1);
    put_command(text);
    apply(expected);
}

/* Lets time pass, and applies the DUE entries that a leader would propose. */
static void expire(void)
{
    w.now_ms += 2;
    while (cache_sm_next_due_ms(w.memory) <= w.now_ms) {
        put_head(CACHE_ENTRY_DUE);
        buf_put_u64(&w.entry, w.now_ms);
        apply(":");
    }
}

/* Writes the keys from `first` up to `end`, and lets them expire. Key i has the lock i % locks and the token i + more.
 */
static void write_jobs(uint32_t first, uint32_t end, uint32_t locks, uint32_t more, const char *expected)
{
    for (uint32_t i = first; i < end;) {
        put_head(CACHE_ENTRY_BATCH);
        put_count(BATCH);
        for (uint32_t last = i + BATCH; i < last; i++) {
            char text[100];
            snprintf(text, sizeof text, "SET job:%u v PX 1 FENCE lock:%u %u", i, i % locks, i + more);
            put_command(text);
        }
        apply(expected);
        expire();
    }
}

static uint64_t used(void)
{
    return cache_sm_usage(w.memory).bytes;
}

static void test_a_million_expired_writes_fit_and_stay_fenced(void **state)
{
    (void)state;
    enum { JOBS = 1000 * 1000, SAMPLE = 1000, ROUND = 10 * 1000 };
    for (uint32_t i = 0; i < JOBS; i += ROUND) {
        write_jobs(i, i + ROUND, JOBS, 2, "+OK");
        assert_true(used() <= BOUND / 16);
    }
    for (uint32_t i = 0; i < JOBS; i += ROUND) {
        write_jobs(i + ROUND - SAMPLE, i + ROUND, JOBS, 1, "-FENCED");
    }
    run("+OK", "SET job:0 v FENCE lock:0 %d", JOBS + 2);
}

static void test_a_floor_belongs_to_one_resource_and_database(void **state)
{
    (void)state;
    run("+OK", "SET kept v FENCE report 10");
    run("+OK", "SET gone v PX 1 FENCE report 50");
    expire();
    run("+OK", "SET early v FENCE report 20");
    write_jobs(0, 2000, 10, 1000, "+OK");
    run("-FENCED", "SET gone v FENCE report 49");
    run("-FENCED", "SET new v FENCE report 49");
    run("+OK", "SET kept v FENCE report 10");
    run("+OK", "SET {db#1}new v FENCE report 1");
    run("+OK", "SET other v FENCE mail 1");
    run("+OK", "SET gone v");
    run("-FENCED", "SET gone v FENCE report 49");
    run("+OK", "SET gone v FENCE report 50");

    char stale[] = "SET new v FENCE report 49";
    put_head(CACHE_ENTRY_ATOMIC);
    buf_put_u8(&w.entry, CACHE_MULTI_TXN);
    put_count(1);
    put_command(stale);
    assert_int_equal(cache_sm_validate(w.memory, w.now_ms, buf_slice(&w.entry)), CACHE_TXN_FENCED);

    put_head(CACHE_ENTRY_CLEAR);
    apply("+OK");
    run("+OK", "SET new v FENCE report 1");
}

/* The shared floors rise far above the token of a lock that is held all the time. */
static void test_an_active_holder_is_not_fenced_by_other_locks(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < 150 * 1000; i += 1000) {
        run("+OK", "SET result:%u v FENCE leader 5", i);
        write_jobs(i, i + 1000, UINT32_MAX, 100, "+OK");
    }
}

static void reset_fence(const char *key, const char *resource, uint64_t token, const char *expected)
{
    struct buf op = {0};
    buf_put_u64(&op, token);
    buf_append_str(&op, resource);
    put_head(CACHE_ENTRY_ATOMIC);
    buf_put_u8(&w.entry, CACHE_MULTI_RESET_FENCE);
    put_count(1);
    cache_put_op(&w.entry, slice_str(key), buf_slice(&op));
    buf_fini(&op);
    apply(expected);
}

static void test_reset_lowers_the_floor(void **state)
{
    (void)state;
    run("+OK", "SET gone v PX 1 FENCE report 999999");
    write_jobs(0, 2000, 10, 1000, "+OK");
    run("-FENCED", "SET gone v FENCE report 50");
    reset_fence("gone", "report", 50, ":1");
    reset_fence("gone", "report", 50, ":0");
    run("-FENCED", "SET gone v FENCE report 49");
    run("+OK", "SET gone v FENCE report 50");
    run("-FENCED", "SET job:0 v FENCE lock:0 999");
}

static void test_a_restored_replica_folds_the_same_guards(void **state)
{
    (void)state;
    struct buf saved = {0};
    run("+OK", "SET {db#1}gone v PX 1 FENCE report 50");
    write_jobs(0, 20000, UINT32_MAX, 2, "+OK");
    cache_sm_snapshot_begin(w.memory);
    while (!cache_sm_snapshot_step(w.memory, 4096, &saved)) {
    }
    w.copy = memory_new(8, FEATURE_ENGINE);
    assert_true(cache_sm_restore_piece(w.copy, buf_slice(&saved)) && cache_sm_restore_end(w.copy));
    buf_fini(&saved);
    write_jobs(20000, 25000, UINT32_MAX, 2, "+OK");
    write_jobs(0, 25000, UINT32_MAX, 1, "-FENCED");
    run("-FENCED", "SET {db#1}gone v FENCE report 49");
}

static void test_old_guards_are_folded_only_after_the_upgrade(void **state)
{
    (void)state;
    write_jobs(0, 10000, 100, 2, "+OK");
    assert_true(used() > BOUND / 2);
    cache_sm_set_version(w.memory, FEATURE_ENGINE);
    expire();
    assert_true(used() <= BOUND / 16);
    write_jobs(0, 10000, 100, 1, "-FENCED");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_million_expired_writes_fit_and_stay_fenced, begin, end),
        cmocka_unit_test_setup_teardown(test_a_floor_belongs_to_one_resource_and_database, begin, end),
        cmocka_unit_test_setup_teardown(test_an_active_holder_is_not_fenced_by_other_locks, begin, end),
        cmocka_unit_test_setup_teardown(test_reset_lowers_the_floor, begin, end),
        cmocka_unit_test_setup_teardown(test_a_restored_replica_folds_the_same_guards, begin, end),
        cmocka_unit_test_setup_teardown(test_old_guards_are_folded_only_after_the_upgrade, begin_before_folding, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
