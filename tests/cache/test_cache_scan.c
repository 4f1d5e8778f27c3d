/* A scan gives the same pages, cursors and work on all replicas, whatever the size of their hash tables. */
#include "memory_world.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include <stdlib.h>

static void restore_second_from_first(void)
{
    struct buf saved = {0};
    cache_sm_snapshot_begin(mem.sm[0]);
    while (!cache_sm_snapshot_step(mem.sm[0], 4096, &saved)) {
    }
    cache_sm_free(mem.sm[1]);
    mem.sm[1] = mem_new(7, 0);
    assert_true(cache_sm_restore_piece(mem.sm[1], buf_slice(&saved)) && cache_sm_restore_end(mem.sm[1]));
    buf_fini(&saved);
}

/* Scans both machines from `cursor` to the end, compares every page, and returns the number of keys. */
static uint32_t compare_scans(uint64_t cursor, uint32_t count)
{
    struct buf keys[2] = {{0}};
    uint32_t found = 0;
    do {
        struct store_scan pages[2];
        for (int i = 0; i < 2; i++) {
            buf_clear(&keys[i]);
            pages[i] = (struct store_scan){
                .cursor = cursor, .count = count, .database = 0, .types = UINT8_MAX, .keys = &keys[i]};
            cache_sm_scan(mem.sm[i], mem.now_ms, &pages[i]);
        }
        assert_true(slice_eq(buf_slice(&keys[0]), buf_slice(&keys[1])));
        assert_int_equal(pages[0].cursor, pages[1].cursor);
        assert_int_equal(pages[0].steps, pages[1].steps);
        cursor = pages[0].cursor;
        found += pages[0].found;
    } while (cursor != 0);
    buf_fini(&keys[0]);
    buf_fini(&keys[1]);
    return found;
}

static void a_restored_machine_lists_the_same_pages(void **state)
{
    enum { MOST = 1700 };
    uint32_t other_size = 0, rehashing = 0;
    (void)state;
    prng_init(&mem.g, 1);
    for (uint32_t step = 0; step < 2 * MOST; step++) {
        bool grows = step < MOST;
        uint32_t n_keys = grows ? step + 1 : 2 * MOST - step - 1;
        mem_run_op(mem_key(grows ? step : n_keys), grows ? FAKE_SET : FAKE_DEL, 0, "");
        bool moving = mem.sm[0]->tables.of[0]->old.segments != NULL;
        if (step % (moving ? 5 : 97) == 0) {
            restore_second_from_first();
            other_size += mem.sm[0]->tables.of[0]->now.mask != mem.sm[1]->tables.of[0]->now.mask;
            rehashing += moving;
            assert_int_equal(compare_scans(0, (uint32_t)prng_range(&mem.g, 1, 30)), n_keys);
            assert_in_range(compare_scans(prng_u64(&mem.g), 10), 0, n_keys);
        }
    }
    assert_true(other_size > 0 && rehashing > 0);
}

static void only_the_requested_types_are_listed(void **state)
{
    struct buf keys = {0};
    struct store_scan strings = {.cursor = 0, .count = 10, .database = 0, .types = 1, .keys = &keys},
                      streams = {.cursor = 0, .count = 10, .database = 0, .types = 2, .keys = &keys};
    (void)state;
    mem_run_op(mem_key(1), FAKE_SET, 0, "");
    cache_sm_scan(mem.sm[0], mem.now_ms, &strings);
    cache_sm_scan(mem.sm[0], mem.now_ms, &streams);
    assert_int_equal(strings.found, 1);
    assert_int_equal(streams.found, 0);
    buf_fini(&keys);
}

/* Older cluster versions charge for the keys of other databases, so their steps must not change. */
static void a_scan_visits_only_its_own_database(void **state)
{
    enum { OTHER_KEYS = 1000, OLD_SLOTS = 128 };
    struct buf keys = {0};
    struct store_scan scan = {.count = 10, .database = 5, .types = 1, .keys = &keys};
    (void)state;
    mem_run_op(SLICE_LIT("{db#5}only"), FAKE_SET, 0, "");
    for (uint32_t i = 0; i < OTHER_KEYS; i++) {
        mem_run_op(mem_key(i), FAKE_SET, 0, "");
    }
    restore_second_from_first();
    assert_int_equal(compare_scans(0, 10), OTHER_KEYS);
    cache_sm_scan(mem.sm[0], mem.now_ms, &scan);
    assert_int_equal(scan.steps, OTHER_KEYS + 1 + OLD_SLOTS);
    cache_sm_set_version(mem.sm[0], FEATURE_DATABASE_TABLES);
    cache_sm_scan(mem.sm[0], mem.now_ms, &scan);
    assert_true(scan.found == 1 && scan.cursor == 0 && scan.steps == 2);
    buf_fini(&keys);
}

static void count_cell(void *arg, struct cell *c)
{
    (void)c;
    ++*(uint32_t *)arg;
}

static void small_slots_skip_the_gaps_of_a_table_but_no_cell(void **state)
{
    enum { KEYS = 120, MASK = 4095 };
    (void)state;
    for (uint32_t i = 0; i < KEYS; i++) {
        struct cache_table *t = mem.sm[0]->tables.of[0];
        uint64_t hash = table_hash(t, mem_key(i)), cursor = 0;
        uint32_t seen = 0, searches = 0;
        do {
            uint64_t before = t->gap_after;
            cursor = table_walk_slot(t, cursor, MASK, count_cell, &seen);
            searches += t->gap_after != before;
            if (cursor == (hash & MASK)) { /* The key goes into the gap that the walk has just found. */
                mem_run_op(mem_key(i), FAKE_SET, 0, "");
            }
        } while (cursor != 0);
        assert_int_equal(seen, i + ((hash & MASK) != 0));
        assert_in_range(searches, 1, 2 * KEYS);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        MEM_TEST(a_restored_machine_lists_the_same_pages),
        cmocka_unit_test_setup_teardown(a_scan_visits_only_its_own_database, mem_begin, mem_end),
        MEM_TEST(small_slots_skip_the_gaps_of_a_table_but_no_cell),
        MEM_TEST(only_the_requested_types_are_listed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
