/* Tests bursts on a slow link from a gateway or a follower to the member that leads, in virtual time. */
#include "one_gateway.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/doors.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { STEP_MS = 10, TIMEOUT_MS = 1000, EXTENSION_MS = 30000, MIB = 1 << 20, VALUE_BYTES = 100000, CLIENTS = 100 };

static struct one_node member, remote;
static struct buf description;
static size_t bytes_per_s, arrived[2], longest_queue;
static bool has_lost_leader;

/* Moves one step's bytes. `*credit` is the part of the first frame that has already arrived. */
static void transmit(struct one_node *from, struct one_node *to, size_t *credit)
{
    struct buf *queue = &from->to_peer;
    *credit += bytes_per_s * STEP_MS / 1000;
    size_t at = 0, used, end = *credit < queue->len ? *credit : queue->len;
    slice_t body;
    const char *why = NULL;
    for (; at < end && frame_split(slice_of(queue->ptr + at, end - at), UINT32_MAX, &body, &used, &why) == FRAME_OK;
         at += used) {
        one_peer_frame(to, body);
    }
    if (at > 0) {
        buf_consume(queue, at);
    } else if (end > 0 && bytes_per_s > 0) {
        one_peer_part(to);
    }
    *credit = end - at;
    one_run(to, STEP_MS);
}

static void step(void)
{
    transmit(&remote, &member, &arrived[0]);
    longest_queue = member.to_peer.len > longest_queue ? member.to_peer.len : longest_queue;
    transmit(&member, &remote, &arrived[1]);
    has_lost_leader |= remote.node->groups[0].leader == 0;
}

/* Waits for a reply at the remote, and returns its first byte. */
static char await_reply(conn_id_t conn)
{
    for (uint64_t since_ms = remote.now_ms; remote.conns[conn].out.len == 0; step()) {
        assert_true(remote.now_ms - since_ms <= TIMEOUT_MS + EXTENSION_MS);
    }
    return one_take(&remote, conn)[0];
}

static void send_write(conn_id_t conn)
{
    buf_printf(&remote.conns[conn].in, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%*s", VALUE_BYTES, VALUE_BYTES, "");
    one_send(&remote, conn, "\r\n");
}

static void configure_member(struct node_options *options)
{
    options->request_timeout_ms = TIMEOUT_MS;
    options->sim_checks = false;
    snprintf(options->gateway.secret, sizeof options->gateway.secret, "the secret of the gateways");
}

static int start(void **state)
{
    (void)state;
    one_options = configure_member;
    one_start(&member, 1);
    one_gateway_start(&remote, &member, &description);
    bytes_per_s = MIB;
    arrived[0] = arrived[1] = longest_queue = 0;
    for (conn_id_t conn = 1; conn <= CLIENTS; conn++) {
        one_open(&remote, conn, DOOR_RESP);
        step();
    }
    send_write(1);
    assert_int_equal(await_reply(1), '+');
    return 0;
}

static void configure_follower(struct node_options *options)
{
    configure_member(options);
    options->groups = 1;
    options->request_timeout_ms = 3000;
}

static void configure_leader(struct node_options *options)
{
    configure_follower(options);
    options->self = 2; /* This is the preferred leader. */
    /* Without a third member, the leader must be patient with the acknowledgements that wait in the backlog. */
    options->election_ms_min = 10000;
    options->election_ms_max = 11000;
}

static int start_follower(void **state)
{
    (void)state;
    one_options = configure_leader;
    one_start(&member, 2);
    one_options = configure_follower;
    one_start(&remote, 2);
    one_peer_opens(&member);
    one_peer_accepts(&remote, member.options.self);
    bytes_per_s = 100 * (size_t)MIB;
    arrived[0] = arrived[1] = 0;
    for (conn_id_t conn = 1; conn <= CLIENTS; conn++) {
        one_open(&remote, conn, DOOR_RESP);
    }
    for (; !member.node->groups[0].leads || remote.node->cluster_version < CLUSTER_VERSION_NEWEST; step()) {
        assert_true(member.now_ms < 60000);
        if (member.node->groups[0].consensus != NULL) { /* Only Raft is patient: keepalives keep their usual pace. */
            member.node->opt.election_ms_max = remote.options.election_ms_max;
            member.node->keepalive_ms = 0;
        }
    }
    return 0;
}

static int stop(void **state)
{
    (void)state;
    one_stop(&remote);
    one_stop(&member);
    buf_fini(&description);
    return 0;
}

static void send_reads(void)
{
    for (conn_id_t conn = 1; conn <= CLIENTS; conn++) {
        one_send(&remote, conn, "GET k\r\n");
        step();
    }
}

static void expect_replies(char first_byte)
{
    for (conn_id_t conn = 1; conn <= CLIENTS; conn++) {
        assert_int_equal(await_reply(conn), first_byte);
    }
}

static void a_burst_of_reads_is_paced(void **state)
{
    (void)state;
    send_reads();
    expect_replies('$');
    assert_in_range(longest_queue, MIB / 2, 2 * MIB);
}

/* Lets all clients but the first wait for one message, each in a consumer group of its own, and publishes it. */
static void wake_consumers(void)
{
    one_send(&remote, 1, "QUEUE.CREATE t PARTITIONS 1\r\n");
    assert_int_equal(await_reply(1), '+');
    for (conn_id_t conn = 2; conn <= CLIENTS; conn++) {
        buf_printf(&remote.conns[conn].in, "QUEUE.CONSUME t GROUP g%d CONSUMER c SHARED BLOCK 60000", (int)conn);
        one_send(&remote, conn, "\r\n");
    }
    for (int i = 0; i < 50; i++) {
        step();
    }
    buf_printf(&remote.conns[1].in, "*3\r\n$13\r\nQUEUE.PUBLISH\r\n$1\r\nt\r\n$%d\r\n%*s", VALUE_BYTES, VALUE_BYTES,
               "");
    one_send(&remote, 1, "\r\n");
    assert_int_equal(await_reply(1), '$');
}

static void a_message_for_many_consumers_is_paced_and_lets_reads_pass(void **state)
{
    (void)state;
    wake_consumers();
    uint64_t began_ms = remote.now_ms;
    one_send(&remote, 1, "GET k\r\n");
    assert_int_equal(await_reply(1), '$');
    assert_in_range(remote.now_ms - began_ms, 0, 2000); /* All messages take ten seconds. */
    for (conn_id_t conn = 2; conn <= CLIENTS; conn++) {
        while (remote.conns[conn].out.len == 0) {
            step();
        }
        assert_true(remote.conns[conn].out.len > VALUE_BYTES);
    }
    assert_in_range(longest_queue, MIB / 2, 2 * MIB);
}

static void a_leader_waits_for_the_readers_of_a_gateway(void **state)
{
    (void)state;
    bytes_per_s = (size_t)100 * MIB;
    remote.node->opt.client_memory_bytes = (uint64_t)6 * MIB;
    remote.unread = true;
    wake_consumers();
    for (int i = 0; i < 900 / STEP_MS; i++) {
        step();
    }
    assert_true(doors_are_crowded(remote.node));
    assert_int_equal(remote.node->counters.total[COUNTER_EVICTED_CLIENTS], 0);
    for (int i = 0; i < 1000 / STEP_MS; i++) {
        step();
    }
    assert_true(remote.node->counters.total[COUNTER_EVICTED_CLIENTS] > 0);
}

static void a_write_does_not_overtake_a_paced_read(void **state)
{
    (void)state;
    send_reads();
    one_send(&remote, CLIENTS, "SET k short\r\n");
    while (remote.conns[CLIENTS].out.len == 0) {
        step();
    }
    assert_true(remote.conns[CLIENTS].out.len > VALUE_BYTES);
}

static void a_burst_of_writes_is_only_slow(void **state)
{
    (void)state;
    for (conn_id_t conn = 1; conn <= CLIENTS; conn++) {
        send_write(conn);
    }
    expect_replies('+');
}

static void a_followers_misses_and_writes_are_only_slow(void **state)
{
    one_open(&member, 1, DOOR_RESP);
    for (int key = 1; key <= CLIENTS; key++) {
        buf_printf(&member.conns[1].in, "SETRANGE %d %d x", key, 60000);
        for (one_send(&member, 1, "\r\n"); member.conns[1].out.len == 0;) {
            step();
        }
        assert_int_equal(one_take(&member, 1)[0], ':');
    }
    bytes_per_s = 1250000;
    has_lost_leader = false;
    for (int key = 1; key <= CLIENTS; key++) {
        buf_printf(&remote.conns[key].in, "GET %d", key);
        one_send(&remote, (conn_id_t)key, "\r\n");
    }
    expect_replies('$');
    uint64_t began_ms = remote.now_ms, one_way_ms = UINT64_C(1000) * CLIENTS * VALUE_BYTES / bytes_per_s;
    a_burst_of_writes_is_only_slow(state);
    assert_in_range(remote.now_ms - began_ms, one_way_ms, 2 * one_way_ms); /* Each value travels once each way. */
    assert_false(has_lost_leader);
}

static void one_frame_may_outlast_the_timeout(void **state)
{
    (void)state;
    bytes_per_s = VALUE_BYTES / 5;
    send_write(1);
    assert_int_equal(await_reply(1), '+');
    one_send(&remote, 1, "GET k\r\n");
    assert_int_equal(await_reply(1), '$');
}

static void the_access_rules_outlast_bursts(void **state)
{
    one_open(&member, 1, DOOR_RESP);
    assert_string_equal(one_ask(&member, 1, "ACL SETUSER app on nopass"), "+OK\r\n");
    a_burst_of_reads_is_paced(state);
    a_burst_of_writes_is_only_slow(state);
    a_burst_of_reads_is_paced(state);
}

static void the_wait_is_bounded(void **state)
{
    (void)state;
    bytes_per_s = VALUE_BYTES;
    send_reads();
    uint64_t sent_ms = remote.now_ms;
    assert_int_equal(await_reply(CLIENTS), '-');
    assert_true(remote.now_ms - sent_ms >= EXTENSION_MS - STEP_MS);
}

static void a_link_that_stops_is_not_waited_for(void **state)
{
    (void)state;
    send_reads();
    bytes_per_s = 0;
    uint64_t stopped_ms = remote.now_ms;
    assert_int_equal(await_reply(CLIENTS), '-');
    assert_in_range(remote.now_ms - stopped_ms, 0, TIMEOUT_MS + 1000 + STEP_MS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_burst_of_reads_is_paced, start, stop),
        cmocka_unit_test_setup_teardown(a_message_for_many_consumers_is_paced_and_lets_reads_pass, start, stop),
        cmocka_unit_test_setup_teardown(a_leader_waits_for_the_readers_of_a_gateway, start, stop),
        cmocka_unit_test_setup_teardown(a_write_does_not_overtake_a_paced_read, start, stop),
        cmocka_unit_test_setup_teardown(a_burst_of_writes_is_only_slow, start, stop),
        cmocka_unit_test_setup_teardown(a_followers_misses_and_writes_are_only_slow, start_follower, stop),
        cmocka_unit_test_setup_teardown(one_frame_may_outlast_the_timeout, start, stop),
        cmocka_unit_test_setup_teardown(the_access_rules_outlast_bursts, start, stop),
        cmocka_unit_test_setup_teardown(the_wait_is_bounded, start, stop),
        cmocka_unit_test_setup_teardown(a_link_that_stops_is_not_waited_for, start, stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
