/* Tests what a node holds back while a log write is in progress (docs/internals/event-loop.md, "Batching"). */
#include "four_nodes.h"

#include "nodes/base_node/requests.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

/* Starts a cluster whose nodes have seen many log writes of `flush_us`, and returns its leader in *leader. */
static struct four *start(uint64_t flush_us, int *leader)
{
    struct four *f = four_start_raft();
    four_set_flush_us(f, flush_us);
    for (int i = 0; i < 50; i++) {
        assert_string_equal(four_ask(f, 0, 0, "SET warm-up 1"), "+OK\r\n");
    }
    four_run(f, 20);
    *leader = (int)four_node(f, 0)->groups[0].leader - 1;
    return f;
}

/* Sends two writes in consecutive milliseconds, while the leader's log write for the first one is in progress. Returns
 * the number of log writes that the leader has begun. */
static uint64_t writes_in_flight(uint64_t flush_us)
{
    int leader;
    struct four *f = start(flush_us, &leader);
    const struct node *n = four_node(f, leader);
    four_stall_log(f, leader, true);
    four_send(f, leader, 1, "SET a 1");
    four_run(f, 1);
    four_send(f, leader, 2, "SET b 1");
    four_run(f, 1);
    uint64_t in_flight = n->log_seq - n->log_done;
    four_run(f, 10);
    assert_string_equal(four_take(f, leader, 1), "+OK\r\n");
    assert_string_equal(four_take(f, leader, 2), "+OK\r\n");
    four_stop(f);
    return in_flight;
}

static void test_entries_wait_for_a_quick_disk(void **state)
{
    (void)state;
    assert_int_equal(writes_in_flight(1000), 1);
}

static void test_entries_do_not_wait_for_a_slow_disk(void **state)
{
    (void)state;
    assert_int_equal(writes_in_flight(1100), 2);
}

/* Gives a follower a new entry together with the commit of the previous one, while its disk completes no write.
 * Returns the milliseconds until it has applied the committed entry. */
static int apply_delay_ms(uint64_t flush_us)
{
    int leader, ms = 0, turns = 0;
    struct four *f = start(flush_us, &leader);
    int follower = (leader + 1) % FOUR;
    const struct node_group *g = &four_node(f, follower)->groups[0];
    uint64_t applied = g->applied;
    assert_string_equal(four_ask(f, leader, 1, "SET a 1"), "+OK\r\n");
    four_stall_log(f, follower, true);
    four_send(f, leader, 1, "SET b 1");
    struct consensus_status st = {0};
    while (g->applied == applied) {
        assert_true(++turns < 20);
        four_run(f, 1);
        ms += st.commit > g->applied;
        consensus_status(g->consensus, &st);
    }
    four_stop(f);
    return ms;
}

static void test_a_follower_waits_briefly_for_a_quick_write_before_it_applies(void **state)
{
    (void)state;
    assert_int_equal(apply_delay_ms(1000), 2);
    assert_int_equal(apply_delay_ms(1100), 0);
}

/* Sends `before`, the value that `field` has in `reply`, and `after`. Returns the leader's log writes for that. */
static uint64_t writes_for(struct four *f, int node, const char *before, const char *reply, const char *field,
                           const char *after)
{
    const struct node *leader = four_node(f, (int)four_node(f, 0)->groups[0].leader - 1);
    char value[128], line[512];
    const char *at = strstr(reply, field);
    assert_true(at != NULL && sscanf(at, "%*s %*s %127s", value) == 1);
    snprintf(line, sizeof line, "%s %s%s", before, value, after);
    uint64_t writes = leader->log_seq;
    four_send(f, node, 0, line);
    four_run(f, 20);
    return leader->log_seq - writes;
}

static void test_a_handover_takes_one_flush(void **state)
{
    (void)state;
    for (int follows = 0; follows < 2; follows++) {
        int leader;
        struct four *f = start(2000, &leader);
        int node = (leader + follows) % FOUR;
        const char *grant = four_ask(f, node, 0, "LOCK.ACQUIRE r EXCLUSIVE IDEM a");
        four_send(f, node, 1, "LOCK.ACQUIRE r EXCLUSIVE IDEM b WAIT 5000");
        four_run(f, 20);
        uint64_t writes = four_node(f, leader)->log_seq;
        four_send(f, node, 2, "LOCK.ACQUIRE r EXCLUSIVE WAIT 5000"); /* It joins the queue in the same flush. */
        four_run(f, 1);
        assert_int_equal(writes_for(f, node, "LOCK.RELEASE r", grant, "lock_id", " IDEM c"), 1);
        assert_int_equal(four_node(f, leader)->log_seq, writes + 1);
        assert_non_null(strstr(four_take(f, node, 1), "lock_id"));
        four_stop(f);
    }
}

#define CONSUME "QUEUE.CONSUME jobs GROUP g CONSUMER c BLOCK 5000 SHARED"

static void test_an_acknowledgement_shares_a_flush_with_the_next_delivery(void **state)
{
    (void)state;
    for (int follows = 0; follows < 2; follows++) {
        int leader;
        struct four *f = start(2000, &leader);
        int node = (leader + follows) % FOUR;
        four_ask(f, node, 0, "QUEUE.PUBLISH jobs first");
        four_ask(f, node, 0, "QUEUE.PUBLISH jobs second");
        const char *delivery = four_ask(f, node, 0, CONSUME);
        four_run(f, 20);
        assert_int_equal(writes_for(f, node, "QUEUE.ACK jobs GROUP g", delivery, "receipt", "\r\n" CONSUME), 1);
        const char *replies = four_take(f, node, 0);
        assert_true(strncmp(replies, ":1\r\n", 4) == 0 && strstr(replies, "receipt") != NULL);
        four_stop(f);
    }
}

enum { PIPELINE = 1000 };

static void hold_frames_for(struct four *f, int node, bool held)
{
    for (int i = 1; i < FOUR; i++) {
        four_hold(f, (node + i) % FOUR, node, held);
    }
}

/* Sends three long pipelines and then a single write, while the leader receives nothing. Returns the number of
 * commands in the leader's requests after `ms`. All commands must succeed afterwards. */
static uint32_t units_in_flight(uint64_t flush_us, uint64_t since_lock_ms, uint64_t ms)
{
    int leader;
    struct four *f = start(flush_us, &leader);
    four_ask(f, (leader + 1) % FOUR, 0, "LOCK.ACQUIRE r EXCLUSIVE");
    four_run(f, since_lock_ms);
    hold_frames_for(f, leader, true);
    for (int i = 0; i <= 3 * PIPELINE; i++) {
        four_send(f, leader, i / PIPELINE, "SET k 1");
    }
    four_run(f, ms);
    uint32_t units = 0;
    list_each (it, &four_node(f, leader)->groups[0].pending[false]) {
        units += CONTAINER_OF(it, struct request, in_group)->items;
    }
    hold_frames_for(f, leader, false);
    four_run(f, 15);
    for (int conn = 0; conn < 3; conn++) {
        assert_int_equal(strlen(four_take(f, leader, conn)), PIPELINE * strlen("+OK\r\n"));
    }
    four_stop(f);
    return units;
}

static void test_long_pipelines_take_turns_while_locks_are_in_use(void **state)
{
    (void)state;
    assert_int_equal(units_in_flight(100, 20, 2), PIPELINE + 1);
    assert_int_equal(units_in_flight(100, 20, 12), 2 * PIPELINE + 1);
    assert_int_equal(units_in_flight(100, 1100, 2), 3 * PIPELINE + 1);
    assert_int_equal(units_in_flight(2000, 20, 2), 3 * PIPELINE + 1);
}

static void test_a_lock_request_is_answered_between_two_long_pipelines(void **state)
{
    (void)state;
    int leader;
    struct four *f = start(100, &leader);
    four_ask(f, leader, 2, "LOCK.ACQUIRE r SHARED");
    four_run(f, 20);
    for (int i = 0; i < 2 * PIPELINE; i++) {
        four_send(f, leader, i / PIPELINE, "SET k 1");
    }
    four_run(f, 1);
    four_send(f, leader, 2, "LOCK.ACQUIRE r SHARED");
    for (int ms = 0; *four_take(f, leader, 0) == '\0'; ms++) {
        assert_true(ms < 10);
        four_run(f, 1);
    }
    assert_string_equal(four_take(f, leader, 2), "");
    assert_int_equal(four_node(f, leader)->n_requests, 1);
    four_run(f, 10);
    assert_int_equal(strlen(four_take(f, leader, 1)), PIPELINE * strlen("+OK\r\n"));
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_entries_wait_for_a_quick_disk),
        cmocka_unit_test(test_entries_do_not_wait_for_a_slow_disk),
        cmocka_unit_test(test_a_follower_waits_briefly_for_a_quick_write_before_it_applies),
        cmocka_unit_test(test_a_handover_takes_one_flush),
        cmocka_unit_test(test_an_acknowledgement_shares_a_flush_with_the_next_delivery),
        cmocka_unit_test(test_long_pipelines_take_turns_while_locks_are_in_use),
        cmocka_unit_test(test_a_lock_request_is_answered_between_two_long_pipelines),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
