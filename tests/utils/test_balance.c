/* Checks that placements are balanced after any sequence of changes, and that no balanced one moves less. */
#include "test.h"

#include "utils/placement/balance.h"
#include "utils/hash.h"
#include "utils/prng.h"

#include <string.h>

enum { GROUPS_MAX = 1024, WIDTH_MAX = 16, ID_MAX = 200 };

struct cluster {
    uint32_t ids[BALANCE_NODES_MAX], n;
    struct replica_table table;
    uint32_t rows[GROUPS_MAX * WIDTH_MAX];
};

static struct cluster cluster;

static void start(uint32_t groups, uint32_t n)
{
    memset(&cluster, 0, sizeof cluster);
    cluster.table = (struct replica_table){groups, 1, cluster.rows};
    for (; cluster.n < n; cluster.n++) {
        cluster.ids[cluster.n] = cluster.n + 1;
    }
}

static bool has(const uint32_t *ids, uint32_t n, uint32_t id)
{
    while (n > 0 && ids[n - 1] != id) {
        n--;
    }
    return n > 0;
}

static bool hosts(const struct replica_table *t, uint32_t group, uint32_t id)
{
    return has(&t->rows[(size_t)group * t->width], t->width, id);
}

static bool is_even(const uint32_t *load)
{
    uint32_t least = UINT32_MAX, most = 0;
    for (uint32_t i = 0; i < cluster.n; i++) {
        least = load[cluster.ids[i]] < least ? load[cluster.ids[i]] : least;
        most = load[cluster.ids[i]] > most ? load[cluster.ids[i]] : most;
    }
    return most - least <= 1;
}

/* Balances the cluster, checks the result, and returns the number of replicas that have to be copied. */
static uint32_t rebalance(uint32_t width)
{
    static uint32_t rows[GROUPS_MAX * WIDTH_MAX], other_rows[GROUPS_MAX * WIDTH_MAX];
    struct replica_table after = {cluster.table.groups, width, rows}, other = {after.groups, width, other_rows};
    uint32_t replicas[ID_MAX] = {0}, leaders[ID_MAX] = {0}, reversed[BALANCE_NODES_MAX], copies = 0;
    size_t bytes = (size_t)after.groups * width * sizeof *rows;
    balance_groups(&cluster.table, cluster.ids, NULL, cluster.n, &after);
    for (uint32_t i = 0; i < after.groups * width; i++) {
        if (i % width >= cluster.n) {
            assert_int_equal(rows[i], 0);
            continue;
        }
        assert_true(has(cluster.ids, cluster.n, rows[i]) && !has(&rows[i - i % width], i % width, rows[i]));
        replicas[rows[i]]++;
        leaders[rows[i]] += i % width == 0;
        copies += !hosts(&cluster.table, i / width, rows[i]);
    }
    assert_true(is_even(replicas) && is_even(leaders));
    for (uint32_t i = 0; i < cluster.n; i++) {
        reversed[i] = cluster.ids[cluster.n - 1 - i];
    }
    balance_groups(&cluster.table, reversed, NULL, cluster.n, &other);
    assert_memory_equal(rows, other_rows, bytes);
    balance_groups(&after, cluster.ids, NULL, cluster.n, &other);
    assert_memory_equal(rows, other_rows, bytes);
    memcpy(cluster.rows, rows, bytes);
    cluster.table.width = width;
    return copies;
}

static void add_node(uint32_t id)
{
    cluster.ids[cluster.n++] = id;
}

static void a_new_node_receives_its_share_and_nothing_else_moves(void **state)
{
    (void)state;
    static const uint32_t sizes[] = {1, 6, 7, 18, 100};
    for (size_t s = 0; s < sizeof sizes / sizeof *sizes; s++) {
        start(sizes[s], 3);
        rebalance(3);
        while (cluster.n < BALANCE_NODES_MAX) {
            add_node(cluster.n + 1);
            assert_int_equal(rebalance(3), sizes[s] * 3 / cluster.n);
        }
    }
}

static void growing_leaves_the_first_group_in_place(void **state)
{
    (void)state;
    start(6, 3);
    rebalance(3);
    while (cluster.n < 9) {
        add_node(cluster.n + 1);
        rebalance(3);
    }
    assert_true(hosts(&cluster.table, 0, 1) && hosts(&cluster.table, 0, 2) && hosts(&cluster.table, 0, 3));
}

/* Returns the fewest copies with which the groups from `group` on can complete a balanced placement. */
static uint32_t fewest_copies(uint32_t group, uint32_t width, uint32_t *load)
{
    uint32_t best = UINT16_MAX;
    if (group == cluster.table.groups) {
        return is_even(load) ? 0 : best;
    }
    for (uint32_t set = 0; set < 1u << cluster.n; set++) {
        if ((uint32_t)__builtin_popcount(set) != width) {
            continue;
        }
        uint32_t copies = 0;
        for (uint32_t i = 0; i < cluster.n; i++) {
            load[cluster.ids[i]] += set >> i & 1;
            copies += (set >> i & 1) && !hosts(&cluster.table, group, cluster.ids[i]);
        }
        copies += fewest_copies(group + 1, width, load);
        best = copies < best ? copies : best;
        for (uint32_t i = 0; i < cluster.n; i++) {
            load[cluster.ids[i]] -= set >> i & 1;
        }
    }
    return best;
}

/* The previous tables are arbitrary: they have gaps, repeated nodes and nodes that have left. */
static void exhaustive_search_finds_no_placement_that_moves_less(void **state)
{
    (void)state;
    struct prng random;
    prng_init(&random, 1);
    for (int round = 0; round < 1500; round++) {
        start((uint32_t)prng_range(&random, 1, 4), (uint32_t)prng_range(&random, 2, 5));
        cluster.table.width = (uint32_t)prng_range(&random, 1, 4);
        for (uint32_t i = 0; i < cluster.table.groups * cluster.table.width; i++) {
            cluster.rows[i] = (uint32_t)prng_below(&random, cluster.n + 2);
        }
        uint32_t load[ID_MAX] = {0}, width = (uint32_t)prng_range(&random, 1, cluster.n);
        uint32_t fewest = fewest_copies(0, width, load);
        assert_int_equal(rebalance(width), fewest);
    }
}

/* The pinned hash keeps the result the same across releases, which nodes of one cluster version rely on. */
static void random_changes_keep_the_balance(void **state)
{
    (void)state;
    struct prng random;
    uint64_t hash = 0;
    prng_init(&random, 2);
    for (int round = 0; round < 40; round++) {
        start((uint32_t)prng_range(&random, 1, 80), (uint32_t)prng_range(&random, 1, 20));
        uint32_t width = 3;
        for (uint32_t step = 0; step < 40; step++) {
            uint64_t change = prng_below(&random, 5);
            if (change < 2) {
                add_node(100 + step);
            } else if (change < 4 && cluster.n > 1) {
                uint64_t leaving = prng_below(&random, cluster.n);
                cluster.ids[leaving] = cluster.ids[--cluster.n];
            } else {
                width = (uint32_t)prng_range(&random, 1, 7);
            }
            rebalance(width);
            for (uint32_t i = 0; i < cluster.table.groups * width; i++) {
                hash = hash_u64(hash ^ cluster.rows[i]);
            }
        }
    }
    assert_int_equal(hash, 0x597d7e245e26d4fa);
}

static void the_largest_cluster_is_balanced(void **state)
{
    (void)state;
    start(GROUPS_MAX, BALANCE_NODES_MAX - 1);
    rebalance(WIDTH_MAX);
    add_node(BALANCE_NODES_MAX);
    assert_int_equal(rebalance(WIDTH_MAX), GROUPS_MAX * WIDTH_MAX / BALANCE_NODES_MAX);
    assert_int_equal(rebalance(WIDTH_MAX), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_new_node_receives_its_share_and_nothing_else_moves),
        cmocka_unit_test(growing_leaves_the_first_group_in_place),
        cmocka_unit_test(exhaustive_search_finds_no_placement_that_moves_less),
        cmocka_unit_test(random_changes_keep_the_balance),
        cmocka_unit_test(the_largest_cluster_is_balanced),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
