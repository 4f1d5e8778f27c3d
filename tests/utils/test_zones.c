/* Checks that placements are spread over zones as well as an exhaustive search can, and the tolerance of a spread. */
#include "test.h"

#include "utils/placement/balance.h"
#include "utils/hash.h"
#include "utils/prng.h"
#include "utils/placement/tolerance.h"

#include <string.h>

enum { GROUPS_MAX = 1024, WIDTH_MAX = 7, COPY_COSTS_MAX = 100 };

/* The nodes have the IDs 1 to n. */
static uint32_t n, ids[BALANCE_NODES_MAX], zones[BALANCE_NODES_MAX];
static uint32_t old_rows[GROUPS_MAX * WIDTH_MAX], new_rows[GROUPS_MAX * WIDTH_MAX];
static struct replica_table before, after;

static void draw(struct prng *random, uint32_t groups, uint32_t nodes, uint32_t n_zones)
{
    n = nodes;
    for (uint32_t i = 0; i < n; i++) {
        ids[i] = i + 1;
        zones[i] = (uint32_t)prng_below(random, n_zones + 1);
    }
    uint32_t widest = n < WIDTH_MAX ? n : WIDTH_MAX;
    before = (struct replica_table){groups, (uint32_t)prng_range(random, 1, widest), old_rows};
    after = (struct replica_table){groups, (uint32_t)prng_range(random, 1, widest), new_rows};
    for (uint32_t i = 0; i < groups * before.width; i++) {
        old_rows[i] = (uint32_t)prng_below(random, n + 2);
    }
}

static uint64_t nodes_of(const struct replica_table *t, uint32_t group)
{
    uint64_t set = 0;
    for (uint32_t i = 0; i < t->width; i++) {
        uint32_t id = t->rows[group * t->width + i];
        set |= id >= 1 && id <= n ? (uint64_t)1 << (id - 1) : 0;
    }
    return set;
}

/* Returns true if the set is as large as a group, and no replica could move to a zone that has two fewer. */
static bool is_spread(uint64_t set)
{
    uint32_t most = 0, least_free = UINT32_MAX - 1;
    for (uint32_t i = 0; i < n; i++) {
        uint32_t count = 0;
        for (uint32_t k = 0; k < n; k++) {
            count += set >> k & 1 && (k == i || (zones[i] != 0 && zones[k] == zones[i]));
        }
        most = count > most ? count : most;
        least_free = !(set >> i & 1) && count < least_free ? count : least_free;
    }
    return (uint32_t)__builtin_popcountll(set) == after.width && most <= least_free + 1;
}

/* Returns a cost that ranks placements by the squares of the loads, and then by the replicas to copy. */
static uint32_t cost_of(const uint64_t *sets)
{
    uint32_t cost = 0;
    for (uint32_t i = 0; i < n; i++) {
        uint32_t load = 0;
        for (uint32_t g = 0; g < after.groups; g++) {
            load += (uint32_t)(sets[g] >> i & 1);
            cost += ((sets[g] & ~nodes_of(&before, g)) >> i & 1) != 0;
        }
        cost += load * load * COPY_COSTS_MAX;
    }
    return cost;
}

static uint32_t lowest_cost(uint64_t *sets, uint32_t group)
{
    uint32_t lowest = group == after.groups ? cost_of(sets) : UINT32_MAX;
    for (uint64_t set = 1; group < after.groups && set < (uint64_t)1 << n; set++) {
        sets[group] = set;
        uint32_t cost = is_spread(set) ? lowest_cost(sets, group + 1) : UINT32_MAX;
        lowest = cost < lowest ? cost : lowest;
    }
    return lowest;
}

/* Balances the groups, and checks that each is spread and that balancing again changes nothing. */
static void balance(void)
{
    static uint32_t again_rows[GROUPS_MAX * WIDTH_MAX];
    struct replica_table again = {after.groups, after.width, again_rows};
    balance_groups(&before, ids, zones, n, &after);
    for (uint32_t g = 0; g < after.groups; g++) {
        assert_true(is_spread(nodes_of(&after, g)));
    }
    balance_groups(&after, ids, zones, n, &again);
    assert_memory_equal(new_rows, again_rows, (size_t)after.groups * after.width * sizeof *new_rows);
}

static void exhaustive_search_finds_no_better_spread(void **state)
{
    (void)state;
    struct prng random;
    prng_init(&random, 1);
    for (int round = 0; round < 600; round++) {
        uint64_t sets[3] = {0};
        draw(&random, (uint32_t)prng_range(&random, 1, 3), (uint32_t)prng_range(&random, 2, 6), 3);
        balance();
        for (uint32_t g = 0; g < after.groups; g++) {
            sets[g] = nodes_of(&after, g);
        }
        uint32_t cost = cost_of(sets);
        assert_int_equal(cost, lowest_cost(sets, 0));
    }
}

/* The pinned hash keeps the result the same across releases, which nodes of one cluster version rely on. */
static void larger_clusters_are_spread(void **state)
{
    (void)state;
    struct prng random;
    uint64_t hash = 0;
    prng_init(&random, 2);
    for (int round = 0; round < 1000; round++) {
        uint32_t groups = round == 0 ? GROUPS_MAX : (uint32_t)prng_range(&random, 1, 30);
        uint32_t nodes = round == 0 ? BALANCE_NODES_MAX : (uint32_t)prng_range(&random, 2, 16);
        draw(&random, groups, nodes, (uint32_t)prng_range(&random, 1, 6));
        balance();
        for (uint32_t i = 0; i < groups * after.width; i++) {
            hash = hash_u64(hash ^ new_rows[i]);
        }
    }
    assert_int_equal(hash, 0x1e1cdeeade3e598f);
}

static void assert_tolerance(struct tolerance t, uint32_t node_failures, uint32_t zone_failures)
{
    assert_int_equal(t.nodes, node_failures);
    assert_int_equal(t.zones, zone_failures);
}

static void the_largest_zones_are_assumed_to_fail(void **state)
{
    (void)state;
    assert_tolerance(tolerance_of((const char *[]){"a", "b", "c"}, 3, 2), 1, 1);
    assert_tolerance(tolerance_of((const char *[]){"a", "b", "b"}, 3, 2), 1, 0);
    assert_tolerance(tolerance_of((const char *[]){"a", "b", ""}, 3, 2), 1, 0);
    assert_tolerance(tolerance_of((const char *[]){"a", "b"}, 2, 2), 0, 0);
    assert_tolerance(tolerance_of((const char *[]){"a"}, 1, 2), 0, 0);
    assert_tolerance(tolerance_of((const char *[]){"a", "b", "c", "a", "b"}, 5, 3), 2, 1);
    assert_tolerance(tolerance_of((const char *[]){"a", "b", "c", "d", "e"}, 5, 3), 2, 2);
    assert_tolerance(tolerance_if_spread((const char *[]){"", "a", "a", "b", "b", "c"}, 6, 3), 1, 1);
    assert_tolerance(tolerance_if_spread((const char *[]){"a", "a", "b", "b"}, 4, 3), 1, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(exhaustive_search_finds_no_better_spread),
        cmocka_unit_test(larger_clusters_are_spread),
        cmocka_unit_test(the_largest_zones_are_assumed_to_fail),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
