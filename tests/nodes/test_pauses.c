/* Tests that pauses do not add up, in virtual time (docs/internals/long-commands.md). Under PBFT node 0 is the first
 * primary. */
#include "four_nodes.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

enum { ALL = (1 << FOUR) - 1, SETTLE_MS = 8000, PROMISED_MS = 2000, WORK_PER_MS = 1000000 };

static struct four *f;
static int leader, other;

static struct node_group *group_at(int n)
{
    return &four_node(f, n)->groups[0];
}

static int settle(struct four *started, uint64_t ms)
{
    f = started;
    four_run(f, ms);
    leader = (int)group_at(0)->leader - 1;
    other = (leader + 1) % FOUR;
    return 0;
}

static int on_raft(void **state)
{
    (void)state;
    return settle(four_start_raft(), SETTLE_MS);
}

static int on_pbft(void **state)
{
    (void)state;
    return settle(four_start(), 500);
}

static int stop(void **state)
{
    (void)state;
    four_stop(f);
    return 0;
}

static bool replies(int n, const char *command, const char *part)
{
    return strstr(four_ask(f, n, 0, command), part) != NULL;
}

/* Blocks the nodes for `ms`, and then lets them handle what has arrived. If all are blocked, an entry is the cause. */
static void pause_nodes(unsigned nodes, uint64_t ms)
{
    for (int n = 0; n < FOUR && nodes == ALL; n++) {
        struct applied_op entry = {.requester = group_at(n)->may.keeps_proposals};
        group_clock_on_long_entry(group_at(n), &entry, ms * WORK_PER_MS);
    }
    four_run_busy(f, nodes, ms);
    four_run_busy(f, 0, 20);
}

static void pause_repeatedly(unsigned nodes, int times)
{
    for (int i = 0; i < times; i++) {
        pause_nodes(nodes, 480); /* Each round takes half a second. */
    }
}

/* Creates a lock and a delivery, which expire after 2 s. */
static void hold_for_2_s(void)
{
    assert_true(replies(leader, "QUEUE.CREATE jobs PARTITIONS 1 VISIBILITY 2000 BACKOFF 0", "+OK"));
    assert_true(replies(leader, "QUEUE.PUBLISH jobs payload", "jobs"));
    assert_true(replies(leader, "QUEUE.CONSUME jobs GROUP g CONSUMER c", "payload"));
    assert_true(replies(leader, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 2000", "ann"));
}

static void assert_held(bool is_held)
{
    assert_int_equal(replies(leader, "LOCK.INFO r", "ann"), is_held);
    assert_int_equal(replies(leader, "QUEUE.CONSUME jobs GROUP g CONSUMER c", "payload"), !is_held);
}

static void check_one_extension(unsigned nodes)
{
    uint64_t term = group_at(leader)->term;
    hold_for_2_s();
    pause_nodes(nodes, 6000);
    four_run(f, 1000);
    assert_held(true);
    four_run(f, PROMISED_MS - 1100);
    assert_held(false);
    assert_int_equal(group_at(leader)->term, term);
}

static void a_long_entry_extends_deadlines_once(void **state)
{
    (void)state;
    check_one_extension(ALL);
}

static void a_long_read_at_a_follower_extends_deadlines_once(void **state)
{
    (void)state;
    check_one_extension(1u << other);
}

static void a_later_deadline_is_not_extended(void **state)
{
    (void)state;
    assert_true(replies(leader, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 10000", "ann"));
    pause_nodes(ALL, 6000);
    four_run(f, 3900);
    assert_true(replies(leader, "LOCK.INFO r", "ann"));
    four_run(f, 200);
    assert_true(replies(leader, "LOCK.INFO r", "FREE"));
}

static void further_pauses_add_nothing(void **state)
{
    (void)state;
    hold_for_2_s();
    pause_repeatedly(ALL, 3);
    pause_nodes(ALL, 1000);
    assert_held(true);
    pause_repeatedly(ALL, PROMISED_MS / 500);
    assert_held(false);
}

static void a_renewal_that_has_arrived_precedes_the_expiry(void **state)
{
    (void)state;
    char command[64];
    const char *id = strstr(four_ask(f, leader, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 2000"), "lock_id\r\n$");
    assert_non_null(id);
    snprintf(command, sizeof command, "LOCK.RENEW r %llu", strtoull(strchr(strchr(id, '$'), '\n'), NULL, 10));
    pause_nodes(1u << leader, 3000);
    four_run_busy(f, 1u << leader, 3000);
    four_send(f, other, 1, command);
    pause_nodes(1u << leader, 100);
    assert_true(replies(leader, "LOCK.INFO r", "ann"));
}

static void a_slow_follower_postpones_an_expiry_by_2_s_at_most(void **state)
{
    (void)state;
    pause_repeatedly(1u << other, 4);
    hold_for_2_s();
    four_run_busy(f, 1u << other, 3000);
    assert_held(true);
    four_run_busy(f, 1u << other, PROMISED_MS - 1100);
    assert_held(false);
}

static void a_starved_follower_is_slow_from_its_first_pause(void **state)
{
    (void)state;
    hold_for_2_s();
    four_run_busy(f, 1u << other, 400);
    struct node *n = four_node(f, leader);
    busy_on_frame(n, node_peer_of(n, other + 1), &(struct busy_frame){.elapsed_ms = 400, .is_starved = true});
    four_run_busy(f, 1u << other, 1500 + PROMISED_MS);
    assert_held(false);
}

static void no_command_explains_an_endless_pause(void **state)
{
    (void)state;
    hold_for_2_s();
    four_run_busy(f, 1u << other, 20000 + PROMISED_MS);
    assert_held(false);
}

static void a_follower_that_has_recovered_is_waited_for_again(void **state)
{
    (void)state;
    pause_nodes(1u << other, 5000);
    four_run(f, 10000);
    pause_nodes(1u << leader, 250);
    four_run(f, 800);
    check_one_extension(1u << other);
}

static void an_earlier_deadline_does_not_end_the_grace_period(void **state)
{
    (void)state;
    hold_for_2_s();
    assert_true(replies(leader, "LOCK.ACQUIRE abandoned EXCLUSIVE OWNER bob TTL 100", "bob"));
    pause_nodes(ALL, 300);
    four_run(f, 500);
    pause_nodes(ALL, 5000);
    assert_held(true);
}

static void stall_logs(bool stalled)
{
    for (int n = 0; n < FOUR; n++) {
        four_stall_log(f, n, stalled);
    }
}

static void a_consumer_survives_a_pause_during_its_renewal(void **state)
{
    (void)state;
    char assignment[256];
    assert_true(replies(leader, "QUEUE.CREATE jobs PARTITIONS 1", "+OK"));
    snprintf(assignment, sizeof assignment, "%s", four_ask(f, leader, 0, "QUEUE.JOIN jobs GROUP g CONSUMER c"));
    four_run(f, 3300); /* The node renews after a third of 10 s. */
    stall_logs(true);
    four_run(f, 60);
    four_run_busy(f, ALL, 9000);
    stall_logs(false);
    four_run_busy(f, 0, 2200);
    assert_string_equal(four_ask(f, leader, 0, "QUEUE.JOIN jobs GROUP g CONSUMER c"), assignment);
}

static void delays_and_waits_ignore_a_busy_follower(void **state)
{
    (void)state;
    hold_for_2_s();
    assert_true(replies(leader, "QUEUE.PUBLISH jobs later DELAY 2500", "jobs"));
    four_send(f, leader, 1, "LOCK.ACQUIRE r EXCLUSIVE OWNER bob WAIT 2500");
    four_run_busy(f, 1u << other, 2550);
    assert_non_null(strstr(four_take(f, leader, 1), "-TIMEOUT"));
    assert_true(replies(leader, "QUEUE.CONSUME jobs GROUP g CONSUMER c", "later"));
    assert_held(true);
}

static void endless_pauses_do_not_stop_timeouts(void **state)
{
    (void)state;
    uint64_t since_ms = four_node(f, other)->now_ms;
    pause_repeatedly(1u << leader, 40);
    assert_in_range(busy_waited_ms(four_node(f, other), since_ms), 7000, 9000);
}

static void short_pauses_do_not_protect_a_silent_primary(void **state)
{
    (void)state;
    four_send(f, 1, 0, "INCR counter");
    for (int i = 0; i < 12; i++) {
        four_run_busy(f, ALL, 100);
        four_run_busy(f, 1, 300);
    }
    assert_string_equal(four_take(f, 1, 0), ":1\r\n");
}

/* The primary's clock is `behind_ms` behind when a lock is requested, and then catches up. */
static void check_lock_survives_catching_up(int64_t behind_ms)
{
    assert_true(replies(1, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 6000", "ann"));
    while (behind_ms > 0) {
        four_set_clock(f, 0, -(behind_ms -= 1500));
        four_ask(f, 0, 0, "INCR own");
    }
    four_run(f, PROMISED_MS);
    assert_true(replies(2, "LOCK.INFO r", "ann"));
}

static void a_primary_cannot_save_up_short_pauses(void **state)
{
    (void)state;
    for (int64_t behind_ms = 100; behind_ms <= 9000; behind_ms += 100) {
        four_run_busy(f, ALL, 100);
        four_set_clock(f, 0, -behind_ms);
        four_run_busy(f, 0, 1);
        four_ask(f, 0, 0, "INCR own");
    }
    check_lock_survives_catching_up(9000);
}

static void a_primary_cannot_save_up_one_long_pause(void **state)
{
    (void)state;
    four_run_busy(f, ALL, 9000);
    four_set_clock(f, 0, -9000);
    four_run_busy(f, 0, 1);
    check_lock_survives_catching_up(9000);
}

static void a_verification_counts_the_age_of_a_late_batch(void **state)
{
    (void)state;
    char command[64];
    four_run_busy(f, ALL & ~1u, 10);
    four_send(f, 0, 1, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 20000");
    pause_nodes(ALL & ~1u, 9000);
    const char *token = strstr(four_take(f, 0, 1), "token\r\n:");
    assert_non_null(token);
    snprintf(command, sizeof command, "LOCK.VERIFY r %llu EXCLUSIVE ann", strtoull(strchr(token, ':') + 1, NULL, 10));
    assert_in_range(strtoull(four_ask(f, 1, 0, command) + 1, NULL, 10), 10000, 12000);
}

static void measure(unsigned nodes, int times, uint64_t cpu_ms)
{
    for (int i = 0; i < times; i++) {
        for (int n = 0; n < FOUR; n++) {
            uint64_t working_ms = (nodes >> n & 1) != 0 ? BUSY_USAGE_MS : cpu_ms;
            node_usage_measured(four_node(f, n), (struct busy_usage){BUSY_USAGE_MS, working_ms, cpu_ms});
        }
        four_run(f, BUSY_USAGE_MS);
    }
}

static void a_starved_leader_hands_over(void **state)
{
    (void)state;
    measure(1u << leader, 2, BUSY_USAGE_MS / 10);
    measure(1u << leader, 4, BUSY_USAGE_MS / 5);
    assert_int_equal(group_at(other)->leader, leader + 1);
    measure(1u << leader, 4, BUSY_USAGE_MS / 10);
    assert_int_not_equal(group_at(other)->leader, leader + 1);
    assert_true(replies(leader, "INFO synaxis", "lacks processor time"));
    measure(0, 12, BUSY_USAGE_MS / 10);
    assert_int_not_equal(group_at(other)->leader, leader + 1);
}

static void equally_starved_nodes_keep_their_leader(void **state)
{
    (void)state;
    measure(ALL, 4, BUSY_USAGE_MS / 10);
    uint64_t term = group_at(other)->term;
    measure(ALL, 10, BUSY_USAGE_MS / 10);
    assert_int_equal(group_at(other)->term, term);
}

#define ON(setup, test) ((struct CMUnitTest){#test " " #setup, test, setup, stop, NULL})
#define ON_BOTH(test) ON(on_raft, test), ON(on_pbft, test)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_BOTH(a_long_entry_extends_deadlines_once),
        ON(on_raft, a_long_read_at_a_follower_extends_deadlines_once),
        ON_BOTH(a_later_deadline_is_not_extended),
        ON_BOTH(further_pauses_add_nothing),
        ON(on_raft, a_renewal_that_has_arrived_precedes_the_expiry),
        ON_BOTH(a_slow_follower_postpones_an_expiry_by_2_s_at_most),
        ON(on_raft, a_starved_follower_is_slow_from_its_first_pause),
        ON(on_raft, no_command_explains_an_endless_pause),
        ON(on_raft, a_follower_that_has_recovered_is_waited_for_again),
        ON_BOTH(an_earlier_deadline_does_not_end_the_grace_period),
        ON(on_raft, a_consumer_survives_a_pause_during_its_renewal),
        ON_BOTH(delays_and_waits_ignore_a_busy_follower),
        ON(on_raft, endless_pauses_do_not_stop_timeouts),
        ON(on_pbft, short_pauses_do_not_protect_a_silent_primary),
        ON(on_pbft, a_primary_cannot_save_up_short_pauses),
        ON(on_pbft, a_primary_cannot_save_up_one_long_pause),
        ON(on_pbft, a_verification_counts_the_age_of_a_late_batch),
        ON_BOTH(a_starved_leader_hands_over),
        ON_BOTH(equally_starved_nodes_keep_their_leader),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
