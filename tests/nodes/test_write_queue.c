/* Tests that a connection's publishes and settlements keep their order, and share log entries (write_queue.h). */
#include "four_nodes.h"

#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { MESSAGES = 24, SETTLE_MS = 100, ELECTION_MS = 4000, COMMAND_BYTES = 160 };

static struct four *f;
static int leader, producer, admin;

static int start(struct four *started)
{
    f = started;
    four_run(f, ELECTION_MS);
    leader = (int)four_node(f, 0)->groups[0].leader - 1;
    producer = (leader + 1) % FOUR;
    admin = (leader + 2) % FOUR;
    four_ask(f, producer, 0, "QUEUE.CREATE t PARTITIONS 1");
    assert_string_equal(four_ask(f, producer, 0, "QUEUE.PUBLISH t first"), "$5\r\nt:0:0\r\n");
    return 0;
}

static int start_raft(void **state)
{
    (void)state;
    return start(four_start_raft());
}

static int start_pbft(void **state)
{
    (void)state;
    return start(four_start());
}

static int stop(void **state)
{
    (void)state;
    four_stop(f);
    return 0;
}

/* Publishes one message in each millisecond. */
static void publish(int count)
{
    for (int i = 0; i < count; i++) {
        four_send(f, producer, 0, "QUEUE.PUBLISH t m KEY ann");
        four_run(f, 1);
    }
}

/* Expects `count` replies with consecutive offsets, which may jump once, to those of a recreated topic. */
static void expect_in_order(int count)
{
    four_run(f, SETTLE_MS);
    long previous = -1, restarts = 0;
    for (const char *at = four_take(f, producer, 0); (at = strstr(at, "\nt:")) != NULL; count--) {
        at = strchr(at + 3, ':') + 1;
        long offset = strtol(at, NULL, 10);
        if (previous >= 0 && offset != previous + 1) {
            assert_true(offset > previous && restarts++ == 0);
        }
        previous = offset;
    }
    assert_int_equal(count, 0);
}

static void recreate(void)
{
    assert_string_equal(four_ask(f, admin, 0, "QUEUE.DELETE t"), "+OK\r\n");
    assert_string_equal(four_ask(f, admin, 0, "QUEUE.CREATE t"), "+OK\r\n");
}

static void test_a_topic_is_recreated_before_the_pipeline(void **state)
{
    (void)state;
    recreate();
    publish(MESSAGES);
    expect_in_order(MESSAGES);
}

static void test_a_topic_is_deleted_in_the_middle_of_the_pipeline(void **state)
{
    (void)state;
    publish(2);
    four_send(f, admin, 0, "QUEUE.DELETE t");
    publish(MESSAGES);
    expect_in_order(2 + MESSAGES);
}

/* The second client makes the node learn the new topic at each stage of the pipeline's own attempts. */
static void test_another_client_finds_the_new_topic_first(void **state)
{
    (void)state;
    for (int lead_ms = 0; lead_ms < 8; lead_ms++) {
        recreate();
        four_send(f, producer, 1, "QUEUE.INFO t");
        four_run(f, (uint64_t)lead_ms);
        publish(MESSAGES);
        expect_in_order(MESSAGES);
    }
}

static void test_another_client_creates_the_topic_at_the_same_time(void **state)
{
    (void)state;
    for (int lead_ms = 0; lead_ms < 16; lead_ms++) {
        assert_string_equal(four_ask(f, producer, 0, "QUEUE.DELETE t"), "+OK\r\n");
        four_send(f, lead_ms % 2 == 0 ? producer : admin, 1, "QUEUE.CREATE t");
        four_run(f, (uint64_t)lead_ms / 2);
        publish(MESSAGES);
        expect_in_order(MESSAGES);
    }
}

static void test_the_leader_changes_while_the_topic_is_stale(void **state)
{
    (void)state;
    recreate();
    publish(2);
    four_cut(f, leader, true);
    for (int i = 0; i < MESSAGES; i++) {
        publish(2);
        four_run(f, 20);
    }
    four_run(f, ELECTION_MS);
    expect_in_order(2 + 2 * MESSAGES);
}

static void test_waiting_messages_outlive_their_connection(void **state)
{
    (void)state;
    recreate();
    publish(3);
    four_close(f, producer, 0);
    four_run(f, SETTLE_MS);
    assert_non_null(strstr(four_ask(f, admin, 0, "QUEUE.PUBLISH t m KEY ann"), ":4\r\n"));
    assert_int_equal(four_node(f, producer)->pending_work, 0);
}

static void test_a_healthy_pipeline_does_not_wait_for_replies(void **state)
{
    (void)state;
    four_hold(f, leader, producer, true);
    publish(5);
    assert_string_equal(four_ask(f, admin, 0, "QUEUE.PUBLISH t m"), "$5\r\nt:0:6\r\n");
}

static void test_messages_that_wait_for_their_topic_throttle_their_sender(void **state)
{
    (void)state;
    four_hold(f, leader, producer, true);
    for (int i = 0; i < MESSAGES; i++) {
        four_send(f, producer, 0, "QUEUE.PUBLISH other m");
    }
    four_run(f, 1);
    assert_true(four_node(f, producer)->pending_work >= MESSAGES);
    four_hold(f, leader, producer, false);
    four_run(f, SETTLE_MS);
    assert_null(strchr(four_take(f, producer, 0), '-'));
    assert_int_equal(four_node(f, producer)->pending_work, 0);
}

/* The messages need three sets, and the first two together take longer than REQUEST_TIMEOUT. */
static void test_a_long_backlog_does_not_time_out(void **state)
{
    (void)state;
    enum { COMMANDS = 34, EACH = 1000, FLUSH_MS = 50 };
    static struct bounds bounds;
    struct buf command = {0};
    buf_printf(&command, "QUEUE.PUBLISHBATCH t %d", EACH);
    for (int i = 0; i < EACH; i++) {
        buf_append_str(&command, " m");
    }
    buf_put_u8(&command, 0);
    for (int n = 0; n < FOUR; n++) {
        four_slow_log(f, n, FLUSH_MS);
    }
    bounds = BOUNDS_DEFAULT;
    bounds.max[BOUND_PENDING_WORK] = bounds.max[BOUND_TURN_WORK] = UINT32_MAX;
    four_node(f, producer)->opt.bounds = &bounds;
    four_node(f, producer)->opt.request_timeout_ms = 7 * FLUSH_MS / 4;
    for (int i = 0; i < COMMANDS; i++) {
        four_send(f, producer, 0, (const char *)command.ptr);
    }
    four_run(f, 6 * FLUSH_MS);
    assert_string_equal(four_ask(f, admin, 0, "QUEUE.PUBLISH t m"), "$9\r\nt:0:34001\r\n");
    buf_fini(&command);
}

/* Receives a message at another node than the producer's, and writes the command that acknowledges it. */
static void prepare_ack(char command[COMMAND_BYTES])
{
    char receipt[100];
    four_ask(f, admin, 0, "QUEUE.PUBLISH t m");
    const char *field = strstr(four_ask(f, admin, 0, "QUEUE.CONSUME t GROUP g CONSUMER c BLOCK 0"), "receipt");
    assert_true(field != NULL && sscanf(field, "receipt %*s %99s", receipt) == 1);
    snprintf(command, COMMAND_BYTES, "QUEUE.ACK t GROUP g %s", receipt);
}

static void test_the_first_of_several_acknowledgements_succeeds(void **state)
{
    (void)state;
    char ack[COMMAND_BYTES];
    for (int round = 0; round < 2; round++) { /* In the first round, the topic gains partitions. */
        recreate();
        prepare_ack(ack);
        for (int i = 0; i < MESSAGES; i++) {
            four_send(f, producer, 0, ack);
            four_run(f, 1);
        }
        four_run(f, SETTLE_MS);
        const char *replies = four_take(f, producer, 0);
        assert_ptr_equal(strstr(replies, ":1\r\n-STALERECEIPT"), replies);
    }
}

static void test_connections_share_requests(void **state)
{
    (void)state;
    char acks[2][COMMAND_BYTES];
    prepare_ack(acks[0]);
    prepare_ack(acks[1]);
    four_hold(f, leader, producer, true);
    uint64_t before = four_node(f, producer)->n_requests;
    for (int i = 0; i < 2; i++) {
        four_send(f, producer, i, acks[i]);
        four_send(f, producer, 2 + i, "QUEUE.PUBLISH t m");
    }
    four_run(f, 1);
    assert_int_equal(four_node(f, producer)->n_requests - before, 2);
}

#define RAFT_TEST(name) cmocka_unit_test_setup_teardown(name, start_raft, stop)
#define BOTH_TESTS(name) RAFT_TEST(name), cmocka_unit_test_setup_teardown(name, start_pbft, stop)

int main(void)
{
    const struct CMUnitTest tests[] = {
        BOTH_TESTS(test_a_topic_is_recreated_before_the_pipeline),
        BOTH_TESTS(test_a_topic_is_deleted_in_the_middle_of_the_pipeline),
        RAFT_TEST(test_another_client_finds_the_new_topic_first),
        RAFT_TEST(test_another_client_creates_the_topic_at_the_same_time),
        BOTH_TESTS(test_the_leader_changes_while_the_topic_is_stale),
        RAFT_TEST(test_waiting_messages_outlive_their_connection),
        RAFT_TEST(test_a_healthy_pipeline_does_not_wait_for_replies),
        RAFT_TEST(test_messages_that_wait_for_their_topic_throttle_their_sender),
        RAFT_TEST(test_a_long_backlog_does_not_time_out),
        BOTH_TESTS(test_the_first_of_several_acknowledgements_succeeds),
        RAFT_TEST(test_connections_share_requests),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
