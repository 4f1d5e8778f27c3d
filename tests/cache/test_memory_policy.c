/* Tests the arithmetic by which groups share CACHE_MEMORY, alone and in a model in which bounds take effect late. */
#include "../utils/test.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/machine/cache_sm.h"
#include "nodes/cache_node/machine/cache_sm_store.h"
#include "nodes/cache_node/machine/memory_policy.h"

enum { GROUPS = 6, MIB = 1024 * 1024 };

static uint64_t wanted(uint64_t limit, uint64_t own, uint64_t others)
{
    return memory_wanted_bound(&(struct memory_view){.limit = limit, .own = own, .others = others, .groups = GROUPS});
}

static void test_wanted_bound(void **state)
{
    (void)state;
    assert_int_equal(wanted(10 * MIB, 0, 0), 10 * MIB);
    assert_int_equal(wanted(10 * MIB, 2 * MIB, 3 * MIB), 7 * MIB);
    assert_int_equal(wanted(10 * MIB, 9 * MIB, 3 * MIB), 7 * MIB);
    assert_int_equal(wanted(200 * MIB, 10 * MIB, 0), 10 * MIB + MEMORY_HEADROOM_BYTES);
    assert_int_equal(wanted(700 * MIB, 40 * MIB, 60 * MIB), 140 * MIB);
    /* A bound of 0 would mean unlimited. */
    assert_int_equal(wanted(10 * MIB, 0, 10 * MIB), 1);
    assert_int_equal(wanted(10 * MIB, MIB, UINT64_MAX), 1);
}

static void test_small_drift_needs_no_entry(void **state)
{
    (void)state;
    struct memory_view view = {.limit = 10000, .own = 1000, .others = 1000, .groups = GROUPS};
    assert_false(memory_bound_is_outdated(&view, 8000, 0));
    assert_false(memory_bound_is_outdated(&view, 10000, 0));
    assert_true(memory_bound_is_outdated(&view, 7999, 0));
    assert_true(memory_bound_is_outdated(&view, 10001, 0));
    view.own = 9500;
    assert_false(memory_bound_is_outdated(&view, 9000, 0));
    assert_true(memory_bound_is_outdated(&view, 9001, 0));
    assert_false(memory_bound_is_outdated(&view, 9100, 100));
}

static void test_eviction_allows_an_overdraft_and_is_shared(void **state)
{
    (void)state;
    struct memory_view view = {.limit = 2560, .own = 1000, .others = 1560, .groups = GROUPS, .evicts = true};
    assert_int_equal(memory_wanted_bound(&view), 1000 + MEMORY_OVERDRAFT_BYTES);
    view.own = 1390;
    assert_int_equal(memory_wanted_bound(&view), 1000);
    view.others_evictable = 300;
    assert_int_equal(memory_wanted_bound(&view), 1000 + MEMORY_OVERDRAFT_BYTES);
    assert_int_equal(memory_eviction_bytes(&view), 0);
    view.evictable = 100;
    assert_in_range(memory_eviction_bytes(&view), 100, 101); /* a quarter of the excess and of 1/256 of the limit */
    view.others = 100000;
    assert_int_equal(memory_eviction_bytes(&view), view.own);
    view.others = 1170;
    assert_int_equal(memory_eviction_bytes(&view), 0);
}

struct model {
    uint64_t limit, used[GROUPS], bound[GROUPS];
    uint64_t entries;
};

static uint64_t total(const struct model *m)
{
    uint64_t sum = 0;
    for (int g = 0; g < GROUPS; g++) {
        sum += m->used[g];
    }
    return sum;
}

/* Runs one round trip: the leaders propose their bounds, the first `writers` groups try to grow by `bytes` under the
 * old bounds, and then the new bounds take effect. Returns true if a write was refused. */
static bool round_trip(struct model *m, int writers, uint64_t bytes)
{
    uint64_t before = total(m);
    bool refused = false;
    for (int g = 0; g < GROUPS; g++) {
        struct memory_view view = {
            .limit = m->limit, .own = m->used[g], .others = before - m->used[g], .groups = GROUPS};
        uint64_t room = m->bound[g] > m->used[g] ? m->bound[g] - m->used[g] : 0;
        if (g < writers) {
            refused |= bytes > room;
            m->used[g] += bytes < room ? bytes : room;
        }
        if (memory_bound_is_outdated(&view, m->bound[g], 0)) {
            m->bound[g] = memory_wanted_bound(&view);
            m->entries++;
        }
    }
    return refused;
}

static const uint64_t LIMITS[] = {MIB, 120ull * MIB, 1024ull * MIB, 65536ull * MIB};

static void test_bulk_load_gets_everything_and_gives_it_back(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof LIMITS / sizeof LIMITS[0]; i++) {
        struct model m = {.limit = LIMITS[i]};
        round_trip(&m, 0, 0);
        while (!round_trip(&m, 1, 24 * MIB)) {
        }
        assert_true(total(&m) <= m.limit && total(&m) + 8 * MIB >= m.limit);

        round_trip(&m, 0, 0);
        uint64_t entries = m.entries;
        round_trip(&m, 0, 0);
        assert_int_equal(m.entries, entries);
        assert_true(m.bound[1] <= 9 * MIB);

        m.used[0] = 0;
        round_trip(&m, 0, 0);
        assert_true(m.bound[1] >= m.limit / GROUPS);
    }
}

static void test_sum_when_all_groups_fill(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof LIMITS / sizeof LIMITS[0]; i++) {
        uint64_t per_round = LIMITS[i] / 1000;
        struct model m = {.limit = LIMITS[i]};
        for (int round = 0; round < 2000; round++) {
            round_trip(&m, GROUPS, per_round);
        }
        assert_in_range(total(&m), m.limit, m.limit + 2 * (GROUPS - 1) * per_round);
    }
}

/* Commands such as SETRANGE can take all of a group's headroom in one entry. */
static void test_sum_when_writes_take_all_they_can(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof LIMITS / sizeof LIMITS[0]; i++) {
        struct model m = {.limit = LIMITS[i]};
        for (int round = 0; round < 100; round++) {
            round_trip(&m, GROUPS, UINT64_MAX);
        }
        assert_in_range(total(&m), m.limit, m.limit + (GROUPS - 1ull) * MEMORY_HEADROOM_BYTES);
    }
}

static uint64_t stream_bytes(void *arg)
{
    return *(const uint64_t *)arg;
}

static void test_streams_count_as_use(void **state)
{
    (void)state;
    uint64_t streams = 600;
    struct cache_sm *store = cache_sm_new(&(struct cache_sm_options){.memory_bytes = 1000,
                                                                     .dedup_ms = 1000,
                                                                     .dedup_count = 100,
                                                                     .external_bytes = stream_bytes,
                                                                     .other_arg = &streams});
    cache_sm_set_version(store, FEATURE_ENGINE);
    assert_int_equal(cache_sm_usage(store).bytes, 600);
    assert_true(cache_sm_has_room(store, 0, 400, 0));
    assert_false(cache_sm_has_room(store, 0, 401, 0));
    cache_sm_free(store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_wanted_bound),
        cmocka_unit_test(test_small_drift_needs_no_entry),
        cmocka_unit_test(test_eviction_allows_an_overdraft_and_is_shared),
        cmocka_unit_test(test_bulk_load_gets_everything_and_gives_it_back),
        cmocka_unit_test(test_sum_when_all_groups_fill),
        cmocka_unit_test(test_sum_when_writes_take_all_they_can),
        cmocka_unit_test(test_streams_count_as_use),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
