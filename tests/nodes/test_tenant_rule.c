/* Tests the guarantees of the rule by which databases share a resource, on both sides of each threshold. */
#include "../utils/test.h"

#include "nodes/tenants/tenant_table.h"
#include "utils/prng.h"

enum { LIMIT = 2560000, RESERVE = LIMIT / 16, EXEMPT = LIMIT / 256, LARGEST = 2000000, QUOTA = 3200 };

static struct tenant_budget budget_at(uint64_t total)
{
    return (struct tenant_budget){LIMIT, RESERVE, EXEMPT, total, LARGEST};
}

/* Checks that a database reaches `level` exactly when the total reaches `threshold`, and leaves it with the margin. */
static void assert_threshold(uint64_t used, enum tenant_level level, uint64_t threshold)
{
    assert_int_equal(tenant_level(budget_at(threshold - 1), used, 0, LEVEL_AMPLE), level - 1);
    assert_int_equal(tenant_level(budget_at(threshold), used, 0, LEVEL_AMPLE), level);
    assert_int_equal(tenant_level(budget_at(threshold - RESERVE / 2), used, 0, level), level);
    assert_int_equal(tenant_level(budget_at(threshold - RESERVE / 2 - 1), used, 0, level), level - 1);
}

static void test_smaller_databases_stop_later(void **state)
{
    (void)state;
    assert_threshold(LARGEST, LEVEL_FULL, LIMIT);
    assert_threshold(LARGEST, LEVEL_SCARCE, LIMIT - LIMIT / 8);
    assert_threshold(LARGEST / 10, LEVEL_SCARCE, LIMIT + RESERVE / 10 * 9 - LIMIT / 80);
    uint64_t threshold = LIMIT + RESERVE / 10 * 9;
    assert_int_equal(tenant_level(budget_at(threshold - 1), LARGEST / 10, 0, LEVEL_AMPLE), LEVEL_SCARCE);
    assert_int_equal(tenant_level(budget_at(threshold), LARGEST / 10, 0, LEVEL_AMPLE), LEVEL_FULL);
}

static void test_a_single_database_gets_the_whole_setting(void **state)
{
    (void)state;
    for (uint64_t used[DATABASES] = {0}; used[3] < 2 * LIMIT; used[3] += LIMIT / 8) {
        assert_int_equal(tenant_limit(tenant_memory_budget(LIMIT, used), used[3], 0), LIMIT);
        assert_int_equal(tenant_limit(tenant_memory_budget(0, used), used[3], 0), UINT64_MAX);
    }
}

static void test_only_a_quota_refuses_a_tiny_database(void **state)
{
    (void)state;
    assert_int_equal(tenant_level(budget_at(9 * LIMIT), EXEMPT - 1, 0, LEVEL_FULL), LEVEL_AMPLE);
    assert_int_equal(tenant_level(budget_at(9 * LIMIT), EXEMPT, 0, LEVEL_AMPLE), LEVEL_FULL);
    struct tenant_budget roomy = budget_at(LARGEST + QUOTA);
    assert_int_equal(tenant_level(roomy, QUOTA / 8 * 7 - 1, QUOTA, LEVEL_AMPLE), LEVEL_AMPLE);
    assert_int_equal(tenant_level(roomy, QUOTA / 8 * 7, QUOTA, LEVEL_AMPLE), LEVEL_SCARCE);
    assert_int_equal(tenant_level(roomy, QUOTA - 1, QUOTA, LEVEL_AMPLE), LEVEL_SCARCE);
    assert_int_equal(tenant_level(roomy, QUOTA, QUOTA, LEVEL_AMPLE), LEVEL_FULL);
    assert_int_equal(tenant_level(roomy, QUOTA / 32 * 31, QUOTA, LEVEL_FULL), LEVEL_FULL);
    assert_int_equal(tenant_level(roomy, QUOTA / 32 * 31 - 1, QUOTA, LEVEL_FULL), LEVEL_SCARCE);
    /* A quota reserves nothing. */
    assert_int_equal(tenant_level(budget_at(LIMIT), LARGEST, 9 * LIMIT, LEVEL_AMPLE), LEVEL_FULL);
}

static void test_huge_limits_do_not_overflow(void **state)
{
    (void)state;
    uint64_t limit = UINT64_C(1) << 62, used[DATABASES] = {limit, limit / 32};
    assert_int_equal(tenant_limit(tenant_memory_budget(limit, used), used[1], 0), limit / 17 + 1);
}

/* The databases grow in random order for as long as the rule lets them. */
static void test_refusals_follow_size_and_bound_the_total(void **state)
{
    (void)state;
    struct prng prng;
    prng_init(&prng, 1);
    for (uint32_t round = 0; round < 200; round++) {
        uint64_t used[DATABASES] = {0};
        for (uint32_t step = 0; step < 200; step++) {
            struct tenant_budget b = tenant_memory_budget(LIMIT, used);
            assert_true(b.total < LIMIT + LIMIT / 8);
            uint64_t *own = &used[prng_u64(&prng) % DATABASES], limit = tenant_limit(b, *own, 0);
            bool may_grow = *own < EXEMPT || b.total * b.largest < LIMIT * b.largest + RESERVE * (b.largest - *own);
            assert_int_equal(*own < limit, may_grow);
            for (uint32_t db = 0; db < DATABASES && !may_grow; db++) {
                assert_true(used[db] < *own || used[db] >= tenant_limit(b, used[db], 0));
            }
            *own += may_grow ? (limit - *own) >> prng_u64(&prng) % 3 : 0;
        }
    }
}

/* Lets a database grow in small steps until it is full, and returns its size. */
static uint64_t grow_until_full(struct tenant_table *t, enum tenant_resource resource, uint64_t *used, uint32_t db)
{
    for (;; used[db] += 100) {
        tenants_update(t, resource, tenant_memory_budget(LIMIT, used), used);
        if (t->of[resource][db].level == LEVEL_FULL) {
            return used[db];
        }
    }
}

/* Returns how large a neighbour gets after the largest database has exceeded its limit by `overshoot`. */
static uint64_t room_of_neighbour(enum tenant_resource resource, uint64_t overshoot)
{
    struct tenant_table table = {.disk_overshoot_max = RESERVE / 2};
    uint64_t used[DATABASES] = {0, LIMIT / 8};
    grow_until_full(&table, resource, used, 2);
    used[2] += overshoot;
    uint64_t room = grow_until_full(&table, resource, used, 1) - LIMIT / 8;
    assert_int_equal(table.of[resource][2].level, LEVEL_FULL);
    return room;
}

static void test_an_overshoot_takes_no_room_from_a_neighbour(void **state)
{
    (void)state;
    for (enum tenant_resource resource = RESOURCE_QUEUES; resource <= RESOURCE_DISK; resource++) {
        uint64_t undisturbed = room_of_neighbour(resource, 0);
        assert_in_range(undisturbed, RESERVE / 2, RESERVE);
        assert_in_range(room_of_neighbour(resource, RESERVE / 2), undisturbed, RESERVE);
    }
    assert_in_range(room_of_neighbour(RESOURCE_QUEUES, LIMIT), RESERVE / 2, RESERVE);
    assert_in_range(room_of_neighbour(RESOURCE_LOCKS, LIMIT), RESERVE / 2, RESERVE);
    assert_int_equal(room_of_neighbour(RESOURCE_DISK, 2 * RESERVE), 0); /* The disk really lacks the room. */
}

static void test_a_restart_finds_the_overshoot_again(void **state)
{
    (void)state;
    struct tenant_table table = {0};
    uint64_t used[DATABASES] = {LIMIT / 8, 2 * LIMIT};
    tenants_update(&table, RESOURCE_QUEUES, tenant_memory_budget(LIMIT, used), used);
    assert_int_equal(table.of[RESOURCE_QUEUES][0].level, LEVEL_AMPLE);
    assert_int_equal(table.of[RESOURCE_QUEUES][1].level, LEVEL_FULL);
}

/* Databases grow and shrink at random. Each growth may pass the limit, but a full database adds nothing. */
static void test_the_total_exceeds_its_bound_only_by_the_overshoots(void **state)
{
    (void)state;
    enum { IN_FLIGHT = RESERVE, ACTIVE = 4 };
    struct prng prng;
    prng_init(&prng, 1);
    struct tenant_table table = {0};
    uint64_t used[DATABASES] = {0};
    for (uint32_t step = 0; step < 20000; step++) {
        struct tenant_budget b = tenant_memory_budget(LIMIT, used);
        tenants_update(&table, RESOURCE_QUEUES, b, used);
        assert_true(b.total < LIMIT + LIMIT / 8 + ACTIVE * IN_FLIGHT);
        uint32_t db = (uint32_t)prng_below(&prng, ACTIVE);
        if (prng_below(&prng, 50) == 0) {
            used[db] = prng_below(&prng, used[db] + 1);
        } else if (table.of[RESOURCE_QUEUES][db].level != LEVEL_FULL) {
            used[db] += prng_below(&prng, IN_FLIGHT);
        }
    }
}

static void test_a_refusal_is_named_and_counted(void **state)
{
    (void)state;
    struct tenant_table table = {0};
    struct buf error = {0};
    buf_append_str(&error, "-OOM full\r\n");
    tenants_refuse(&table, &error, 3, RESOURCE_LOCKS);
    assert_true(slice_eq(buf_slice(&error), SLICE_LIT("-OOM full (database 3, locks)\r\n")));
    assert_int_equal(table.of[RESOURCE_LOCKS][3].refusals, 1);
    buf_fini(&error);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_smaller_databases_stop_later),
        cmocka_unit_test(test_a_single_database_gets_the_whole_setting),
        cmocka_unit_test(test_only_a_quota_refuses_a_tiny_database),
        cmocka_unit_test(test_huge_limits_do_not_overflow),
        cmocka_unit_test(test_refusals_follow_size_and_bound_the_total),
        cmocka_unit_test(test_an_overshoot_takes_no_room_from_a_neighbour),
        cmocka_unit_test(test_a_restart_finds_the_overshoot_again),
        cmocka_unit_test(test_the_total_exceeds_its_bound_only_by_the_overshoots),
        cmocka_unit_test(test_a_refusal_is_named_and_counted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
