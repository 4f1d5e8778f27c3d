/* Tests that a Raft follower installs the leader's snapshot even if a snapshot of its own is overdue. */
#include "four_nodes.h"

#include "nodes/base_node/snapshots/disk_space.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { SETTLE_MS = 10000, WRITES = 200, STEPS_MAX = 5000 };

static struct bounds small_pieces;

static void configure(int n, struct node_options *options)
{
    (void)n;
    options->bounds = &small_pieces;
}

static void write_many(struct four *f, int n)
{
    for (int i = 0; i < WRITES; i++) {
        assert_string_equal(four_ask(f, n, 0, "SET k v"), "+OK\r\n");
    }
}

/* Returns how many snapshots the follower began from the moment at which its own fell due, during a transfer. */
static uint64_t snapshots_begun(bool disk_is_low)
{
    small_pieces = BOUNDS_DEFAULT;
    small_pieces.max[BOUND_CHUNK_BYTES] = small_pieces.max[BOUND_SLICE_BYTES] = 32;
    small_pieces.max[BOUND_KEEP_ENTRIES] = 1;
    struct four *f = four_start_raft_with(configure);
    for (int n = 0; n < FOUR; n++) {
        four_set_disk(f, n, FOUR_DISK_WORKS);
        four_node(f, n)->disk.log_min = 1; /* A snapshot is due as soon as the log is larger than the state. */
    }
    four_run(f, SETTLE_MS);
    int leader = (int)four_node(f, 0)->groups[0].leader - 1, follower = (leader + 1) % FOUR;
    struct node_group *ahead = &four_node(f, leader)->groups[0], *behind = &four_node(f, follower)->groups[0];

    behind->space.retry_ms = UINT64_MAX; /* The follower takes no snapshot, so its log grows. */
    write_many(f, leader);
    four_cut(f, follower, true);
    write_many(f, leader);
    four_run(f, SETTLE_MS);
    four_cut(f, follower, false);
    for (int step = 0; behind->receiver == NULL || !behind->snap.making; step++) {
        assert_true(step < STEPS_MAX);
        four_run(f, 1);
    }
    uint64_t before = behind->snap.attempt;
    four_node(f, follower)->disk.low = disk_is_low;
    behind->space.retry_ms = 0;
    assert_true(space_wants_snapshot(four_node(f, follower), behind));

    four_run(f, SETTLE_MS);
    assert_int_equal(behind->applied, ahead->applied);
    assert_int_equal(ahead->damaged_retry_ms, 0); /* The follower did not blame the leader's disk. */
    uint64_t begun = behind->snap.attempt - before;
    four_stop(f);
    return begun;
}

static void test_an_overdue_snapshot_waits_while_the_log_may_grow(void **state)
{
    (void)state;
    assert_int_equal(snapshots_begun(false), 0);
}

static void test_an_overdue_snapshot_interrupts_a_transfer_only_once(void **state)
{
    (void)state;
    assert_int_equal(snapshots_begun(true), 2); /* These are its own, and the leader's for a second time. */
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_an_overdue_snapshot_waits_while_the_log_may_grow),
                                       cmocka_unit_test(test_an_overdue_snapshot_interrupts_a_transfer_only_once)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
