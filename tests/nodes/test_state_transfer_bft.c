/* Tests how a PBFT node recovers from a state transfer that a crash or a failed write has interrupted. */
#include "four_nodes.h"

#include "consensus/pbft/pbft_replica.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { LAGGING = 3, STEPS_MAX = 3000, CHECKPOINTS_MAX = 8 };

/* Advances time until the condition holds, and fails the test if it never does. */
#define RUN_UNTIL(f, condition)                                                                                        \
    for (int step = 0; !(condition); step++) {                                                                         \
        assert_true(step < STEPS_MAX);                                                                                 \
        four_run(f, 1);                                                                                                \
    }

static struct node_group *group(struct four *f, int n)
{
    return &four_node(f, n)->groups[0];
}

static struct consensus_status status(struct four *f, int n)
{
    struct consensus_status st;
    consensus_status(group(f, n)->consensus, &st);
    return st;
}

static void snapshot_often(int n, struct node_options *options)
{
    (void)n;
    options->log_bytes_least = 1;
}

static struct four *start(void)
{
    struct four *f = four_start_with(snapshot_often);
    for (int i = 0; i < FOUR; i++) {
        four_set_disk(f, i, FOUR_DISK_WORKS);
    }
    return f;
}

/* Writes at node 0 until its next checkpoint is stable. */
static void reach_checkpoint(struct four *f)
{
    uint64_t before = status(f, 0).stable_index;
    for (int i = 0; status(f, 0).stable_index == before; i++) {
        assert_true(i < STEPS_MAX);
        assert_non_null(strstr(four_ask(f, 0, 0, "QUEUE.PUBLISH topic message KEY a"), "topic:"));
    }
    four_run(f, 10);
}

static void assert_catches_up(struct four *f)
{
    RUN_UNTIL(f, status(f, LAGGING).stable_index == status(f, 0).stable_index);
    reach_checkpoint(f);
    RUN_UNTIL(f, status(f, LAGGING).stable_index == status(f, 0).stable_index);
    assert_int_equal(status(f, LAGGING).state_mismatches, 0);
}

/* Repeats the lagging node's request for the first checkpoint's manifest, so that node `peer` answers it before it
 * tells the lagging node of a later checkpoint. */
static void request_first_manifest(struct four *f, int peer)
{
    struct buf b = {0};
    pbft_part_put(&b, &(struct pbft_part){.seq = REPLICA_CHECKPOINT_INTERVAL}, false);
    struct consensus_msg m = {
        .type = PBFT_FETCH_STATE, .from = LAGGING + 1, .to = (node_id_t)peer + 1, .data = buf_slice(&b)};
    four_say(f, LAGGING, peer, &(struct peer_msg){.kind = PEER_CONSENSUS, .u.consensus = m});
    buf_fini(&b);
}

/* The node restarts with the fetched snapshot and the first stable checkpoint, which has no snapshot. Its peers still
 * serve that checkpoint. */
static void a_restart_does_not_return_to_an_older_snapshot(void **state)
{
    (void)state;
    struct four *f = start();
    reach_checkpoint(f);
    uint64_t first = status(f, 0).stable_index;
    four_cut(f, LAGGING, true);
    reach_checkpoint(f);
    reach_checkpoint(f);
    four_cut(f, LAGGING, false);
    RUN_UNTIL(f, group(f, LAGGING)->snapshot_index > 0);
    uint64_t snapshot = group(f, LAGGING)->snapshot_index;
    four_kill(f, LAGGING);
    four_cut(f, 0, true);
    four_cut(f, 2, true);
    four_restart(f, LAGGING);
    RUN_UNTIL(f, peer_linked(node_peer_of(four_node(f, LAGGING), 2)));
    assert_int_equal(status(f, LAGGING).stable_index, first);
    request_first_manifest(f, 1);
    four_cut(f, 0, false);
    four_cut(f, 2, false);

    for (int i = 0; status(f, LAGGING).stable_index < snapshot; i++) {
        assert_true(i < STEPS_MAX);
        four_run(f, 1);
        assert_true(group(f, LAGGING)->applied >= snapshot);
    }
    assert_catches_up(f);
    four_stop(f);
}

/* The node abandons a snapshot that is due in order to fetch a later one, which it then fails to write. The entries
 * that it already has lead to the later snapshot, but not to the same chunks. */
static void a_failed_transfer_does_not_skip_a_snapshot(void **state)
{
    (void)state;
    struct four *f = start();
    four_set_disk(f, LAGGING, FOUR_DISK_LOG_ONLY); /* Its first snapshot never completes, so the second one waits. */
    for (int i = 0; !group(f, LAGGING)->checkpoints->apply_paused; i++) {
        assert_true(i < CHECKPOINTS_MAX);
        reach_checkpoint(f);
    }
    uint64_t due = group(f, LAGGING)->applied;
    reach_checkpoint(f);
    RUN_UNTIL(f, status(f, LAGGING).stable_index == status(f, 0).stable_index);
    assert_int_equal(group(f, LAGGING)->applied, due);

    four_set_disk(f, LAGGING, FOUR_DISK_FAILS_SNAPSHOTS);
    reach_checkpoint(f);
    four_run(f, 1000);
    assert_false(group(f, LAGGING)->checkpoints->apply_paused);
    assert_int_equal(group(f, LAGGING)->applied, due);

    four_set_disk(f, LAGGING, FOUR_DISK_WORKS);
    assert_catches_up(f);
    four_stop(f);
}

/* The node is slow to apply its own log, as after long scripts, and meanwhile fetches the entries of a later view. */
static void a_transfer_may_overtake_the_replay(void **state)
{
    (void)state;
    struct four *f = four_start();
    for (int i = 0; i < FOUR; i++) {
        four_set_disk(f, i, FOUR_DISK_WORKS);
    }
    reach_checkpoint(f);
    four_kill(f, LAGGING);
    assert_true(group_transfer(four_node(f, 0), group(f, 0), 2));
    for (int i = 0; i <= REPLICA_CHECKPOINTS; i++) {
        reach_checkpoint(f);
    }
    uint64_t middle = status(f, 0).last;
    static char large[40000];
    snprintf(large, sizeof large, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$30000\r\n%030000d", 0);
    for (int i = 0; i < 100; i++) { /* The transfer then needs several parts. */
        assert_string_equal(four_ask(f, 0, 0, large), "+OK\r\n");
    }
    reach_checkpoint(f);
    four_restart(f, LAGGING);
    group(f, LAGGING)->checkpoints->apply_paused = true;
    RUN_UNTIL(f, status(f, LAGGING).last >= middle);
    group(f, LAGGING)->checkpoints->apply_paused = false;
    assert_catches_up(f);
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_restart_does_not_return_to_an_older_snapshot),
                                       cmocka_unit_test(a_transfer_may_overtake_the_replay),
                                       cmocka_unit_test(a_failed_transfer_does_not_skip_a_snapshot)};
    return cmocka_run_group_tests_name("state_transfer_bft", tests, NULL, NULL);
}
