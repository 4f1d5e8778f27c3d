/* Tests that a group which shrinks to two voters survives the loss of one of their disks, and loses no acknowledged
 * write (raft_recovery.c). */
#include "four_nodes.h"

#include "nodes/base_node/membership/placement.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { SETTLE_MS = 10000, SHRINK_MS = 2500 };

static struct four *f;
static uint32_t factor;
/* The three voters, numbered from 0. Lowering the factor to 2 removes `leaving`. */
static int leader, staying, leaving;

static void configure(int n, struct node_options *options)
{
    (void)n;
    options->replication_factor = factor;
}

static struct node_group *group_at(int n)
{
    return &four_node(f, n)->groups[0];
}

static void set_factor(uint32_t value)
{
    factor = value;
    for (int n = 0; n < FOUR; n++) {
        struct node *node = four_node(f, n);
        node->opt.replication_factor = value;
        node->replication = (struct replication_factor){value, node->replication.epoch + 1};
        cluster_meta_mark_dirty(node);
        placement_compute(node);
    }
}

/* Starts a group of three voters, and lowers its replication factor. No time passes after that. */
static void begin_shrinking(void)
{
    factor = 3;
    f = four_start_raft_with(configure);
    four_run(f, SETTLE_MS);
    assert_string_equal(four_ask(f, 0, 0, "SET key before"), "+OK\r\n");
    struct consensus_config before = group_at(0)->placement;
    set_factor(2);
    leader = (int)before.members[0].id - 1;
    bool second_stays = config_find(&group_at(0)->placement, before.members[1].id) >= 0;
    staying = (int)before.members[second_stays ? 1 : 2].id - 1;
    leaving = (int)before.members[second_stays ? 2 : 1].id - 1;
    assert_true(group_leads(group_at(leader)) && config_find(&group_at(0)->placement, before.members[0].id) >= 0);
}

static void lose_disk(int n)
{
    four_kill(f, n);
    four_wipe_disk(f, n);
    four_run(f, 1000); /* A leader steps down meanwhile. */
    four_restart(f, n);
}

static void assert_recovers(const char *value)
{
    four_run(f, SETTLE_MS);
    assert_string_equal(four_ask(f, leader, 1, "GET key"), value);
    assert_string_equal(four_ask(f, staying, 1, "SET key after"), "+OK\r\n");
    assert_true(placement_is_reached(group_at(leader)) && placement_is_reached(group_at(staying)));
    four_stop(f);
}

/* Makes the leader append the removal while it is cut off, so that only its own log has that entry. */
static void append_removal_alone(void)
{
    struct consensus_config next = *consensus_config_now(group_at(leader)->consensus);
    next.members[config_find(&next, (node_id_t)leaving + 1)] = next.members[next.count - 1];
    next.count--;
    four_cut(f, leader, true);
    assert_true(replicas_change(four_node(f, leader), group_at(leader), &next, "removing", (node_id_t)leaving + 1));
    four_run(f, 1);
}

static void test_a_disk_is_lost_at_any_time_of_the_shrinking(void **state)
{
    (void)state;
    for (int victim = 0; victim < 2; victim++) {
        for (uint64_t delay_ms = 0; delay_ms < SHRINK_MS; delay_ms += 1 + delay_ms * 2) {
            begin_shrinking();
            for (int ms = 0; ms < SHRINK_MS && consensus_config_now(group_at(leader)->consensus)->count == 3; ms++) {
                four_run(f, 1);
            }
            assert_int_equal(consensus_config_now(group_at(leader)->consensus)->count, 2);
            four_run(f, delay_ms);
            lose_disk(victim == 0 ? leader : staying);
            assert_recovers("$6\r\nbefore\r\n");
        }
    }
}

static void test_the_removed_voter_elects_the_survivor(void **state)
{
    (void)state;
    begin_shrinking();
    append_removal_alone();
    lose_disk(staying);
    four_cut(f, leader, false);
    assert_recovers("$6\r\nbefore\r\n");
}

/* The survivor has forgotten its commit index, and the removed voter has deleted its replica. */
static void test_the_survivor_restarts_after_the_shrinking(void **state)
{
    (void)state;
    begin_shrinking();
    four_run(f, SETTLE_MS);
    assert_false(group_at(leaving)->hosted);
    four_kill(f, leader);
    lose_disk(staying);
    four_restart(f, leader);
    assert_recovers("$6\r\nbefore\r\n");
}

/* The other two voters have acknowledged a write that the survivor lacks, so it must wait for the one that has it. */
static void test_the_survivor_waits_for_the_removed_voter(void **state)
{
    (void)state;
    begin_shrinking();
    append_removal_alone();
    group_at(staying)->members_retry_ms = group_at(leaving)->members_retry_ms = UINT64_MAX;
    four_run(f, SETTLE_MS);
    assert_string_equal(four_ask(f, staying, 0, "SET key newer"), "+OK\r\n");
    four_kill(f, leaving);
    lose_disk(staying);
    four_cut(f, leader, false);
    uint64_t term = group_at(leader)->term;
    four_run(f, SETTLE_MS);
    assert_int_equal(group_at(leader)->term, term); /* It has not even been a candidate. */
    four_restart(f, leaving);
    assert_recovers("$5\r\nnewer\r\n");
}

/* Otherwise the follower could not know that it has every acknowledged write. */
static void test_one_of_two_voters_does_not_go_on_alone_in_secret(void **state)
{
    (void)state;
    begin_shrinking();
    four_run(f, SETTLE_MS);
    four_pause(f, staying, true);
    group_at(leader)->members_retry_ms = 0;
    set_factor(1);
    group_at(leader)->placement.members[0].id = (node_id_t)leader + 1;
    four_run(f, 1000);
    assert_int_equal(config_voters(consensus_config_now(group_at(leader)->consensus)), 1);
    assert_int_equal(config_voters(consensus_config_applied(group_at(leader)->consensus)), 2);
    assert_string_not_equal(four_ask(f, leader, 0, "SET key alone"), "+OK\r\n");
    four_pause(f, staying, false);
    four_run(f, SETTLE_MS);
    assert_true(placement_is_reached(group_at(leader)));
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_disk_is_lost_at_any_time_of_the_shrinking),
        cmocka_unit_test(test_the_removed_voter_elects_the_survivor),
        cmocka_unit_test(test_the_survivor_restarts_after_the_shrinking),
        cmocka_unit_test(test_the_survivor_waits_for_the_removed_voter),
        cmocka_unit_test(test_one_of_two_voters_does_not_go_on_alone_in_secret),
    };
    return cmocka_run_group_tests_name("two_voters", tests, NULL, NULL);
}
