/* Tests that the total work and memory of many clients on one node stay bounded, when each is within its own limits. */
#include "one_node.h"

#include "nodes/doors/door.h"

#include "../utils/test.h"

enum { CLIENTS = 40, DEPTH = 1000, PROBE = CLIENTS + 1, MIB = 1024 * 1024 };

static struct one_node node;

static void set_options(struct node_options *o)
{
    o->client_memory_bytes = 8 * MIB;
    o->request_timeout_ms = 60 * 1000;
}

static int begin(void **state)
{
    one_options = set_options;
    one_start(&node, 1);
    for (conn_id_t id = 1; id <= PROBE; id++) {
        one_open(&node, id, DOOR_RESP);
    }
    one_run(&node, 1000);
    *state = &node;
    return 0;
}

static int end(void **state)
{
    one_stop(*state);
    return 0;
}

static uint64_t commands_begun(const struct one_node *o)
{
    return o->node->doors->total_commands;
}

/* Sends DEPTH inline commands from every client. Each command has a unique name between `before` and `after`. */
static void send_pipelines(struct one_node *o, const char *before, const char *after)
{
    for (unsigned id = 1; id <= CLIENTS; id++) {
        struct buf pipeline = {0};
        for (unsigned i = 0; i < DEPTH; i++) {
            buf_printf(&pipeline, "%s name-%u-%u %s\r\n", before, id, i, after);
        }
        buf_put_u8(&pipeline, 0);
        one_send(o, id, (const char *)pipeline.ptr);
        buf_fini(&pipeline);
    }
}

static unsigned successful_replies(const struct one_conn *c)
{
    unsigned count = 0;
    for (size_t at = 0; at < c->out.len; count++) {
        assert_int_not_equal(c->out.ptr[at], '-');
        size_t size = resp_reply_size(slice_of(c->out.ptr + at, c->out.len - at));
        assert_in_range(size, 1, c->out.len - at);
        at += size;
    }
    return count;
}

/* Checks that only some of the pipelined commands start while the disk stalls, that PING still gets a reply, and that
 * all commands succeed afterwards. */
static void check_back_pressure(struct one_node *o, const char *before, const char *after)
{
    uint64_t begun = commands_begun(o);
    o->slow_disk = true;
    send_pipelines(o, before, after);
    assert_in_range(commands_begun(o) - begun, DEPTH, bound_of(&BOUNDS_DEFAULT, BOUND_PENDING_WORK) + DEPTH);
    one_send(o, PROBE, "PING\r\n");
    assert_string_equal(one_take(o, PROBE), "+PONG\r\n");
    one_disk_catches_up(o);
    one_run(o, 1000);
    for (conn_id_t id = 1; id <= CLIENTS; id++) {
        assert_int_equal(successful_replies(&o->conns[id]), DEPTH);
    }
    assert_int_equal(o->node->pending_work, 0);
}

static void pending_writes_are_bounded(void **state)
{
    check_back_pressure(*state, "SET", "value");
}

static void pending_lock_requests_are_bounded(void **state)
{
    check_back_pressure(*state, "LOCK.ACQUIRE", "EXCLUSIVE");
}

static void pending_messages_are_bounded(void **state)
{
    assert_int_equal(one_ask(*state, PROBE, "QUEUE.PUBLISH topic first")[0], '$');
    check_back_pressure(*state, "QUEUE.PUBLISH topic", "");
}

/* Gives every client a message of this size, and returns how many can then ask for another during one log write. */
static uint64_t consumers_admitted(struct one_node *o, int payload_bytes)
{
    static const char CONSUME[] = "QUEUE.CONSUME topic GROUP g CONSUMER c SHARED COUNT 1 BLOCK 5000\r\n";
    struct buf publish = {0};
    buf_printf(&publish, "QUEUE.PUBLISH topic %0*d", payload_bytes, 0);
    buf_put_u8(&publish, 0);
    for (conn_id_t id = 1; id <= CLIENTS; id++) {
        one_ask(o, id, (const char *)publish.ptr);
        one_send(o, id, CONSUME);
        one_run(o, 100);
        assert_in_range(o->conns[id].out.len, payload_bytes, MIB);
    }
    buf_fini(&publish);
    o->node->doors->turn_max = 2048; /* Each client has a turn of its own here. */
    o->slow_disk = true;
    one_send(o, PROBE, "SET key value\r\n");
    uint64_t admitted = 0;
    for (conn_id_t id = 1; id <= CLIENTS; id++) {
        one_send(o, id, CONSUME);
        admitted += !o->conns[id].paused;
    }
    return admitted;
}

static void consumers_of_short_messages_are_not_paced(void **state)
{
    assert_int_equal(consumers_admitted(*state, 100), CLIENTS);
}

static void consumers_of_long_messages_are_paced(void **state)
{
    assert_in_range(consumers_admitted(*state, 3000), 1, CLIENTS / 2);
}

/* Requests that wait for a lock do not count as pending work, however many there are. */
static void blocked_commands_throttle_nobody(void **state)
{
    struct one_node *o = *state;
    one_ask(o, PROBE, "LOCK.ACQUIRE held EXCLUSIVE TTL 60000");
    uint64_t begun = commands_begun(o);
    for (conn_id_t id = 1; id <= 10; id++) {
        for (int i = 0; i < DEPTH / 2; i++) {
            one_send(o, id, "LOCK.ACQUIRE held EXCLUSIVE WAIT 50000\r\n");
        }
    }
    assert_int_equal(commands_begun(o) - begun, 10 * DEPTH / 2);
    assert_int_equal(o->node->pending_work, 0);
}

/* A request that is too large for the idle credit advances even if capacity never returns, over HTTP too. */
static void a_throttled_request_is_not_starved(void **state)
{
    struct one_node *o = *state;
    o->slow_disk = true;
    send_pipelines(o, "SET", "value");
    struct buf request = {0};
    buf_printf(&request, "GET /livez HTTP/1.1\r\nHost: localhost\r\nX-Padding: %05000d\r\n\r\n", 0);
    one_open(o, PROBE + 1, DOOR_HTTP);
    one_send(o, PROBE + 1, (const char *)request.ptr);
    buf_fini(&request);
    assert_string_equal(one_take(o, PROBE + 1), "");
    one_run(o, 10 * 1000);
    assert_memory_equal(one_take(o, PROBE + 1), "HTTP/1.1 200", 12);
}

/* Hands input to the node without ending the turn, and drops the effects. Returns how many connections it closes. */
static unsigned deliver(struct one_node *o, conn_id_t id, slice_t data)
{
    struct effects fx = {0};
    node_step(o->node, &(struct event){.type = EV_CONN_DATA, .conn = id, .data = data, .now_ms = o->now_ms}, &fx);
    unsigned closes = 0;
    for (uint32_t i = 0; i < fx.count; i++) {
        closes += fx.items[i].type == EF_CLOSE_CONN;
    }
    effects_fini(&fx);
    return closes / 2; /* The second close of a connection does not wait for its client. */
}

static void one_turn_begins_a_bounded_number_of_commands(void **state)
{
    struct one_node *o = *state;
    struct buf pings = {0};
    for (int i = 0; i < 5 * DEPTH; i++) {
        buf_append_str(&pings, "PING\r\n");
    }
    uint64_t begun = commands_begun(o);
    for (conn_id_t id = 1; id <= CLIENTS; id++) {
        deliver(o, id, buf_slice(&pings));
    }
    buf_fini(&pings);
    assert_int_equal(commands_begun(o) - begun, bound_of(&BOUNDS_DEFAULT, BOUND_TURN_WORK));
    deliver(o, PROBE, SLICE_LIT("PING\r\n"));
    assert_int_equal(commands_begun(o) - begun, bound_of(&BOUNDS_DEFAULT, BOUND_TURN_WORK) + 1);
}

static void client_memory_holds_within_a_turn(void **state)
{
    struct one_node *o = *state;
    struct buf unfinished = {0};
    buf_printf(&unfinished, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%01000000d", MIB, 0);
    unsigned open = 0;
    for (conn_id_t id = 1; id <= CLIENTS; id++) {
        open = open + 1 - deliver(o, id, buf_slice(&unfinished));
        assert_true(open * unfinished.len <= o->options.client_memory_bytes);
    }
    buf_fini(&unfinished);
    assert_true(open >= 7);
}

/* All clients send a long SET in step, a piece every 300 ms as long as the node reads from them. Each leaves out the
 * last `missing` bytes. Returns how many connections are still open. */
static unsigned send_long_commands(struct one_node *o, size_t missing)
{
    enum { PIECE = 50 * 1000, VALUE = 500 * 1000, TURNS = 150 };
    struct buf command = {0};
    buf_printf(&command, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%0*d\r\n", VALUE, VALUE, 0);
    size_t sent[CLIENTS + 1] = {0}, total = command.len - missing;
    for (int turn = 0; turn < TURNS; turn++) {
        for (conn_id_t id = 1; id <= CLIENTS; id++) {
            size_t piece = total - sent[id] < PIECE ? total - sent[id] : PIECE;
            if (piece > 0 && o->conns[id].open && !o->conns[id].paused) {
                buf_append(&o->conns[id].in, command.ptr + sent[id], piece);
                sent[id] += piece;
                one_send(o, id, "");
            }
        }
        one_run(o, 300);
        assert_true(o->node->doors->owed_bytes <= o->options.client_memory_bytes);
    }
    buf_fini(&command);
    unsigned open = 0;
    for (conn_id_t id = 1; id <= CLIENTS; id++) {
        assert_true(!o->conns[id].open || sent[id] == total);
        open += o->conns[id].open;
    }
    return open;
}

/* The commands add up to more than twice CLIENT_MEMORY. */
static void long_commands_take_turns(void **state)
{
    assert_int_equal(send_long_commands(*state, 0), CLIENTS);
    for (conn_id_t id = 1; id <= CLIENTS; id++) {
        assert_string_equal(one_take(*state, id), "+OK\r\n");
    }
}

static void senders_that_stall_are_closed(void **state)
{
    assert_in_range(send_long_commands(*state, 10), 10, 16);
}

static uint64_t lease_expiries(struct one_node *o)
{
    static const char field[] = "cache_lease_expiries:";
    const char *at = strstr(one_ask(o, 2, "INFO cache"), field);
    assert_non_null(at);
    return strtoull(at + strlen(field), NULL, 10);
}

static void a_tracked_key_stays_valid_until_it_is_written(void **state)
{
    struct one_node *o = *state;
    one_ask(o, 1, "HELLO 3");
    assert_string_equal(one_ask(o, 1, "CLIENT TRACKING ON"), "+OK\r\n");
    one_send(o, 1, "GET key\r\n");
    one_run(o, 60 * 1000);
    assert_string_equal(one_take(o, 1), "_\r\n");
    assert_int_equal(lease_expiries(o), 0);
    assert_string_equal(one_ask(o, 2, "SET key new"), "+OK\r\n");
    assert_non_null(strstr(one_take(o, 1), "invalidate"));

    /* Without tracked keys the lease is not renewed, so that an idle cluster stays idle. */
    one_ask(o, 1, "GET key");
    one_close(o, 1);
    one_run(o, 60 * 1000);
    assert_int_equal(lease_expiries(o), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(pending_writes_are_bounded, begin, end),
        cmocka_unit_test_setup_teardown(pending_lock_requests_are_bounded, begin, end),
        cmocka_unit_test_setup_teardown(pending_messages_are_bounded, begin, end),
        cmocka_unit_test_setup_teardown(consumers_of_short_messages_are_not_paced, begin, end),
        cmocka_unit_test_setup_teardown(consumers_of_long_messages_are_paced, begin, end),
        cmocka_unit_test_setup_teardown(blocked_commands_throttle_nobody, begin, end),
        cmocka_unit_test_setup_teardown(a_throttled_request_is_not_starved, begin, end),
        cmocka_unit_test_setup_teardown(one_turn_begins_a_bounded_number_of_commands, begin, end),
        cmocka_unit_test_setup_teardown(client_memory_holds_within_a_turn, begin, end),
        cmocka_unit_test_setup_teardown(long_commands_take_turns, begin, end),
        cmocka_unit_test_setup_teardown(senders_that_stall_are_closed, begin, end),
        cmocka_unit_test_setup_teardown(a_tracked_key_stays_valid_until_it_is_written, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
