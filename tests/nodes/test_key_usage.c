/* Tests the table in which a node records the uses of keys for eviction. */
#include "../utils/test.h"

#include "nodes/keyspace/eviction/key_usage.h"
#include "utils/hash.h"

enum { START_MS = 100000, MINUTE_MS = 60000 };

static struct key_use use_of(const struct key_usage *u, uint64_t hash, uint64_t now_ms)
{
    struct key_use use;
    assert_true(key_usage_find(u, hash, now_ms, &use));
    return use;
}

static void test_frequency_grows_slowly_and_decays(void **state)
{
    (void)state;
    struct key_usage *u = key_usage_new(1);
    uint32_t reports = 0;
    key_usage_touch(u, 7, START_MS);
    assert_false(use_of(u, 7, START_MS).reused);
    assert_true(key_usage_touch(u, 7, START_MS));
    assert_true(use_of(u, 7, START_MS).reused);
    for (int i = 0; i < 400; i++) {
        reports += key_usage_touch(u, 7, START_MS);
    }
    uint32_t frequency = use_of(u, 7, START_MS).frequency;
    assert_in_range(frequency, 12, 28);
    assert_int_equal(reports, frequency - 1);
    assert_int_equal(use_of(u, 7, START_MS + 3 * MINUTE_MS).frequency, frequency - 3);
    assert_int_equal(use_of(u, 7, START_MS + 3 * MINUTE_MS).idle_ms, 3 * MINUTE_MS);
    assert_true(key_usage_touch(u, 7, START_MS + 1000));
    key_usage_forget(u, 7);
    assert_false(key_usage_find(u, 7, START_MS + 1000, &(struct key_use){0}));
    key_usage_free(u);
}

static void test_records_survive_growth_and_memory_is_returned(void **state)
{
    (void)state;
    enum { KEYS = 300000 };
    struct key_usage *u = key_usage_new(1);
    uint64_t empty_bytes = key_usage_bytes(u), known = 0, known_old = 0;
    for (uint64_t i = 0; i < KEYS; i++) {
        key_usage_resize(u, i);
        key_usage_touch(u, hash_u64(i), START_MS + 4 * i);
    }
    for (uint64_t i = 0; i < KEYS; i++) {
        struct key_use use;
        bool right = key_usage_find(u, hash_u64(i), START_MS + 4 * KEYS, &use) && use.idle_ms == 4 * (KEYS - i);
        *(i < KEYS / 2 ? &known_old : &known) += right;
    }
    /* A full bucket drops its oldest record, so the recent half is nearly complete. */
    assert_true(known > KEYS / 2 * 99 / 100 && known_old > KEYS / 2 * 3 / 4);
    assert_in_range(key_usage_bytes(u), 10 * KEYS, 13 * KEYS);
    for (int i = 0; i < 20; i++) {
        key_usage_resize(u, 0);
    }
    assert_int_equal(key_usage_bytes(u), empty_bytes);
    key_usage_free(u);
}

static void test_a_report_carries_a_use_to_another_table(void **state)
{
    (void)state;
    struct key_usage *reader = key_usage_new(1), *leader = key_usage_new(2);
    struct buf reports = {0};
    uint64_t hash = hash_u64(5);
    key_usage_touch(leader, hash, 8);
    for (int i = 0; i < 100; i++) {
        key_usage_touch(reader, hash, START_MS);
    }
    key_usage_put_report(reader, hash, &reports);
    assert_false(key_usage_merge(leader, slice_of(reports.ptr, reports.len - 1), 400));
    assert_int_equal(use_of(leader, hash, 400).idle_ms, 392);
    assert_true(key_usage_merge(leader, buf_slice(&reports), 400));
    assert_int_equal(use_of(leader, hash, 400).idle_ms, 0);
    assert_int_equal(use_of(leader, hash, 400).frequency, use_of(reader, hash, START_MS).frequency);
    buf_fini(&reports);
    key_usage_free(reader);
    key_usage_free(leader);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_frequency_grows_slowly_and_decays),
        cmocka_unit_test(test_records_survive_growth_and_memory_is_returned),
        cmocka_unit_test(test_a_report_carries_a_use_to_another_table),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
