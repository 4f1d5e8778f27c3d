/* Tests which writes a gateway tries outside the log, by counting round trips and log entries in virtual time. */
#include "one_gateway.h"

#include "nodes/base_node/gateways/cluster_usage.h"
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/keyspace/routing/poll_history.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

/* The replies hide what these scripts do: the first writes and returns no string, and the second always returns one. */
#define WRITE "EVAL \"redis.call('incr', KEYS[1]) return 0\" 1 counter\r\n"
#define POLL "EVAL \"return redis.call('rpop', KEYS[1]) or 'none'\" 1 jobs\r\n"
#define NONE "$4\r\nnone\r\n"

enum { CLIENT = 1, OTHER = 2, REPEATS = 20 };

static struct one_node member, gateway;
static struct buf description;

static void deliver(struct one_node *from, struct one_node *to)
{
    slice_t body;
    size_t used;
    const char *why = NULL;
    while (frame_split(buf_slice(&from->to_peer), UINT32_MAX, &body, &used, &why) == FRAME_OK) {
        one_peer_frame(to, body);
        buf_consume(&from->to_peer, used);
    }
    one_run(to, 2);
}

static void round_trip(void)
{
    deliver(&gateway, &member);
    deliver(&member, &gateway);
}

static uint32_t batches_in_flight(void)
{
    uint32_t count = 0;
    list_each (it, &engine_node(gateway.node)->batches) {
        count++;
    }
    return count;
}

static void send_commands(conn_id_t conn, const char *commands)
{
    one_send(&gateway, conn, commands);
    one_run(&gateway, 1);
}

/* Runs until the gateway has answered everything, checks the replies, and returns the number of round trips. */
static uint32_t finish(conn_id_t conn, const char *replies)
{
    uint32_t trips = 0;
    for (; batches_in_flight() > 0 || gateway.conns[conn].out.len == 0; trips++) {
        assert_true(trips < 100);
        round_trip();
    }
    assert_string_equal(one_take(&gateway, conn), replies);
    return trips;
}

static uint32_t trips_for(const char *commands, const char *replies)
{
    send_commands(CLIENT, commands);
    return finish(CLIENT, replies);
}

static uint64_t entries_for(const char *commands, const char *replies)
{
    uint64_t before = node_applied(member.node, 0);
    trips_for(commands, replies);
    return node_applied(member.node, 0) - before;
}

/* The first run stores the script, and the gateway names it by its SHA from then on. */
static void learn_poll(void)
{
    trips_for(POLL, NONE);
    trips_for(POLL, NONE);
}

static void configure_member(struct node_options *options)
{
    options->groups = 1;
    options->sim_checks = false;
    snprintf(options->gateway.secret, sizeof options->gateway.secret, "the secret of the gateways");
}

static int start(void **state)
{
    (void)state;
    one_options = configure_member;
    one_start(&member, 1);
    one_gateway_start(&gateway, &member, &description);
    one_open(&gateway, CLIENT, DOOR_RESP);
    one_open(&gateway, OTHER, DOOR_RESP);
    trips_for("HSET h f v\r\nHLEN h\r\n", ":1\r\n:1\r\n");
    trips_for(WRITE, ":0\r\n");
    for (int i = 0; i < 100; i++) { /* The entries that record the leases are applied. */
        trips_for("HLEN h\r\n", ":1\r\n");
    }
    return 0;
}

static int stop(void **state)
{
    (void)state;
    one_stop(&gateway);
    one_stop(&member);
    buf_fini(&description);
    return 0;
}

static void a_script_that_writes_is_never_tried_outside_the_log(void **state)
{
    (void)state;
    for (int i = 0; i < REPEATS; i++) {
        assert_int_equal(trips_for(WRITE, ":0\r\n"), 1);
    }
}

static void only_the_first_empty_poll_gets_an_entry(void **state)
{
    static const struct {
        const char *poll, *job, *empty;
    } POLLS[] = {
        {POLL, "$1\r\na\r\n", NONE},
        {"RPOP jobs\r\n", "$1\r\na\r\n", "$-1\r\n"},
        {"MULTI\r\nLPOP jobs\r\nEXEC\r\n", "+OK\r\n+QUEUED\r\n*1\r\n$1\r\na\r\n", "+OK\r\n+QUEUED\r\n*1\r\n$-1\r\n"}};
    (void)state;
    for (size_t p = 0; p < sizeof POLLS / sizeof POLLS[0]; p++) {
        for (int round = 0; round < 3; round++) {
            trips_for("RPUSH jobs a a a\r\n", ":3\r\n");
            assert_int_equal(trips_for(POLLS[p].poll, POLLS[p].job), round == 0 ? 1 : 2);
            assert_int_equal(trips_for(POLLS[p].poll, POLLS[p].job), 1);
            assert_int_equal(trips_for(POLLS[p].poll, POLLS[p].job), 1);
            assert_int_equal(entries_for(POLLS[p].poll, POLLS[p].empty), 1);
            assert_int_equal(entries_for(POLLS[p].poll, POLLS[p].empty), 0);
        }
    }
}

/* The second batch begins with a guard, and its flags need two bytes. */
static void each_unit_of_a_batch_has_its_own_flag(void **state)
{
    (void)state;
    send_commands(CLIENT, "RPUSH full a a a a a a a a a\r\n");
    send_commands(CLIENT, "RPOP first\r\nLREM full 1 a\r\nLREM full 1 a\r\nLREM full 1 a\r\nLREM full 1 a\r\n"
                          "LREM full 1 a\r\nLREM full 1 a\r\nRPOP last\r\nRPOP full\r\n");
    assert_int_equal(batches_in_flight(), 2);
    finish(CLIENT, ":9\r\n$-1\r\n:1\r\n:1\r\n:1\r\n:1\r\n:1\r\n:1\r\n$-1\r\n$1\r\na\r\n");
    assert_int_equal(entries_for("RPOP first\r\nRPOP last\r\n", "$-1\r\n$-1\r\n"), 0);
    assert_int_equal(trips_for("RPOP full\r\n", "$1\r\na\r\n"), 1);
    assert_int_equal(trips_for("LREM full 1 a\r\n", ":1\r\n"), 1);
}

static void a_script_does_not_wait_for_the_writes_in_flight(void **state)
{
    (void)state;
    learn_poll();
    send_commands(CLIENT, WRITE);
    send_commands(CLIENT, POLL);
    assert_int_equal(finish(CLIENT, ":0\r\n" NONE), 1);
}

/* Each poll is sent while the one before it is in flight. */
static void overlapping_empty_polls_leave_the_log(void **state)
{
    (void)state;
    learn_poll();
    send_commands(CLIENT, WRITE);
    uint64_t applied = 0;
    for (int i = 0; i < REPEATS; i++) {
        applied = i == REPEATS / 2 ? node_applied(member.node, 0) : applied;
        deliver(&gateway, &member);
        send_commands(CLIENT, POLL);
        deliver(&member, &gateway);
    }
    assert_int_equal(node_applied(member.node, 0), applied);
}

static void writes_still_overlap_after_a_failed_attempt(void **state)
{
    (void)state;
    learn_poll();
    trips_for("RPUSH jobs a\r\n", ":1\r\n");
    send_commands(CLIENT, POLL);
    send_commands(CLIENT, POLL);
    assert_int_equal(batches_in_flight(), 2);
    assert_int_equal(finish(CLIENT, "$1\r\na\r\n" NONE), 2);
    send_commands(CLIENT, WRITE);
    send_commands(CLIENT, WRITE);
    assert_int_equal(finish(CLIENT, ":0\r\n:0\r\n"), 1);
}

static void a_no_op_that_needs_the_log_is_tried_less_and_less(void **state)
{
    enum { SIGNATURE = 7, RUNS = 1000 };
    (void)state;
    uint32_t attempts = 0;
    for (int i = 0; i < RUNS; i++) {
        if (poll_history_predicts(gateway.node, SIGNATURE)) {
            poll_history_record_attempt(gateway.node, SIGNATURE, UNIT_NEEDS_LOG);
            attempts++;
        }
        poll_history_record_entry(gateway.node, SIGNATURE, UNIT_DONE, true);
    }
    assert_in_range(attempts, 1, 11);
}

static void a_worker_that_loses_a_job_to_another_stays_outside_the_log(void **state)
{
    (void)state;
    learn_poll();
    for (int i = 0; i < 3; i++) {
        trips_for("RPUSH jobs a\r\n", ":1\r\n");
        send_commands(CLIENT, POLL);
        send_commands(OTHER, POLL);
        finish(CLIENT, "$1\r\na\r\n");
        finish(OTHER, NONE);
        assert_int_equal(entries_for(POLL, NONE), 0);
    }
}

static void a_gateway_of_the_last_release_gets_no_flags(void **state)
{
    (void)state;
    gateway_find(member.node, gateway.options.self)->peer.version_max = 12;
    for (int i = 0; i < 3; i++) {
        assert_int_equal(entries_for("RPOP jobs\r\n", "$-1\r\n"), 1);
    }
}

static void a_gateway_knows_whether_the_leaders_disks_are_quick(void **state)
{
    (void)state;
    for (int is_quick = 0; is_quick < 2; is_quick++) {
        member.node->usual_flush_us = is_quick ? 100 : 2000;
        cluster_usage_refresh(gateway.node);
        one_run(&gateway, 1);
        round_trip();
        assert_int_equal(node_disk_is_quick(gateway.node), is_quick);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_script_that_writes_is_never_tried_outside_the_log, start, stop),
        cmocka_unit_test_setup_teardown(only_the_first_empty_poll_gets_an_entry, start, stop),
        cmocka_unit_test_setup_teardown(each_unit_of_a_batch_has_its_own_flag, start, stop),
        cmocka_unit_test_setup_teardown(a_script_does_not_wait_for_the_writes_in_flight, start, stop),
        cmocka_unit_test_setup_teardown(overlapping_empty_polls_leave_the_log, start, stop),
        cmocka_unit_test_setup_teardown(writes_still_overlap_after_a_failed_attempt, start, stop),
        cmocka_unit_test_setup_teardown(a_no_op_that_needs_the_log_is_tried_less_and_less, start, stop),
        cmocka_unit_test_setup_teardown(a_worker_that_loses_a_job_to_another_stays_outside_the_log, start, stop),
        cmocka_unit_test_setup_teardown(a_gateway_of_the_last_release_gets_no_flags, start, stop),
        cmocka_unit_test_setup_teardown(a_gateway_knows_whether_the_leaders_disks_are_quick, start, stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
