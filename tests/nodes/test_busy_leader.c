/* Tests what clients see, and how much their nodes send, while a leader holds too many bytes that are not on disk. */
#include "four_nodes.h"

#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/* A node resends its refused requests at least once in ROUND_MS. */
enum { NODES = 4, CONNECTIONS = 4, SETTLE_MS = 10000, ROUND_MS = 15 };

/* Sets every node's memory budget for log entries and messages. One byte is always exceeded, and 0 is no limit. */
static void set_budget(struct four *f, uint64_t bytes)
{
    for (int n = 0; n < NODES; n++) {
        four_node(f, n)->opt.held_bytes_max = bytes;
    }
}

/* Lets every node of a new cluster publish a message, and then exceeds the budget. */
static struct four *overload(struct four *f)
{
    four_run(f, SETTLE_MS);
    four_ask(f, 0, 0, "QUEUE.CREATE q PARTITIONS 1");
    for (int n = 0; n < NODES; n++) {
        assert_non_null(strstr(four_ask(f, n, 0, "QUEUE.PUBLISH q first"), "q:0:"));
    }
    set_budget(f, 1);
    return f;
}

static void test_publishes_wait_in_order_for_a_short_overload(void **state)
{
    (void)state;
    for (int n = 0; n < NODES; n++) {
        struct four *f = overload(four_start_raft());
        four_send(f, n, 0, "QUEUE.PUBLISH q a");
        four_run(f, four_node(f, n)->opt.request_timeout_ms / 4);
        assert_string_equal(four_take(f, n, 0), "");
        set_budget(f, 0);
        four_send(f, n, 0, "QUEUE.PUBLISH q b");
        four_run(f, 200);
        assert_string_equal(four_take(f, n, 0), "$5\r\nq:0:4\r\n$5\r\nq:0:5\r\n");
        four_stop(f);
    }
}

static void test_a_lasting_overload_is_a_refusal_and_not_an_unknown_outcome(void **state)
{
    (void)state;
    for (int n = 0; n < NODES; n++) {
        struct four *f = overload(four_start_raft());
        four_send(f, n, 0, "QUEUE.PUBLISH q a");
        four_run(f, four_node(f, n)->opt.request_timeout_ms * 3 / 4);
        assert_non_null(strstr(four_take(f, n, 0), "-BUSY too many bytes wait"));
        set_budget(f, 0);
        assert_string_equal(four_ask(f, n, 0, "QUEUE.PUBLISH q b"), "$5\r\nq:0:4\r\n");
        four_stop(f);
    }
}

/* If each round ended only the first of a node's requests, the others of a large burst would time out. */
static void test_a_lasting_overload_refuses_a_whole_burst_in_one_round(void **state)
{
    (void)state;
    for (int n = 0; n < NODES; n++) {
        struct four *f = overload(four_start_raft());
        for (int conn = 0; conn < CONNECTIONS; conn++) {
            four_send(f, n, conn, "QUEUE.PUBLISH q a");
            four_run(f, 1);
        }
        four_run(f, four_node(f, n)->opt.request_timeout_ms / 2 + ROUND_MS);
        for (int conn = 0; conn < CONNECTIONS; conn++) {
            assert_non_null(strstr(four_take(f, n, conn), "-BUSY too many bytes wait"));
        }
        four_stop(f);
    }
}

/* A node sends one batch at a time to a topic that it has not written to, so most of this pipeline is never sent. */
static void test_a_lasting_overload_is_named_to_writes_that_were_never_sent(void **state)
{
    enum { MESSAGES = 50, MESSAGE_BYTES = 50 * 1000 };
    static char command[MESSAGE_BYTES + 100];
    (void)state;
    snprintf(command, sizeof command, "*3\r\n$13\r\nQUEUE.PUBLISH\r\n$5\r\nother\r\n$%d\r\n%0*d", MESSAGE_BYTES,
             MESSAGE_BYTES, 0);
    for (int n = 0; n < NODES; n++) {
        struct four *f = overload(four_start_raft());
        set_budget(f, 0);
        assert_string_equal(four_ask(f, 0, 0, "QUEUE.CREATE other PARTITIONS 1"), "+OK\r\n");
        assert_int_equal(four_ask(f, n, 0, "QUEUE.INFO other")[0], '*');
        set_budget(f, 1);
        for (int i = 0; i < MESSAGES; i++) {
            four_send(f, n, 0, command);
        }
        four_run(f, 2 * four_node(f, n)->opt.request_timeout_ms);
        int refused = 0;
        for (const char *at = four_take(f, n, 0); (at = strstr(at, "-BUSY too many bytes wait")) != NULL; at++) {
            refused++;
        }
        assert_int_equal(refused, MESSAGES);
        four_stop(f);
    }
}

/* --- How much is sent */

/* Heartbeats and other messages of an idle node add up to less than IDLE_BYTES during one trial. */
enum { IDLE_BYTES = 32 * 1024, TRIAL_MS = 6000, LARGE_BYTES = 900 * 1000 };

/* What the three followers have received from their clients, and what they have sent to other nodes. */
struct traffic {
    struct four *f;
    int leader;
    uint64_t asked[NODES], sent[NODES];
};

static void count_sent(void *arg, int n, const struct effect *effect)
{
    ((struct traffic *)arg)->sent[n] += effect->type == EF_LINK_SEND ? effect->data.len : 0;
}

static void begin_counting(struct traffic *t, struct four *f)
{
    *t = (struct traffic){.f = f, .leader = (int)four_node(f, 0)->groups[0].leader - 1};
    four_observe(f, count_sent, t);
}

/* Sends a command whose last argument has `bytes` bytes. `head` has the other arguments, separated by spaces. */
static void send_write(struct traffic *t, int n, int conn, const char *head, int bytes)
{
    struct buf arguments = {0}, command = {0};
    int count = 1;
    for (const char *at = head; *at != 0; count++) {
        int length = (int)strcspn(at, " ");
        buf_printf(&arguments, "$%d\r\n%.*s\r\n", length, length, at);
        at += length + (at[length] == ' ');
    }
    buf_printf(&command, "*%d\r\n%.*s$%d\r\n", count, (int)arguments.len, (const char *)arguments.ptr, bytes);
    memset(buf_reserve(&command, (size_t)bytes), 'v', (size_t)bytes);
    command.len += (size_t)bytes;
    t->asked[n] += command.len;
    buf_put_u8(&command, 0);
    four_send(t->f, n, conn, (const char *)command.ptr);
    buf_fini(&arguments);
    buf_fini(&command);
}

static void send_from_followers(struct traffic *t, const char *head, int bytes, int count)
{
    for (int i = 0; i < count * NODES; i++) {
        if (i % NODES != t->leader) {
            send_write(t, i % NODES, i / NODES % CONNECTIONS, head, bytes);
        }
    }
}

static void check_sent_at_most_twice(const struct traffic *t)
{
    for (int n = 0; n < NODES; n++) {
        if (n != t->leader) {
            assert_in_range(t->sent[n], 0, 2 * t->asked[n] + IDLE_BYTES);
        }
    }
}

static const char *const APPENDS[] = {"QUEUE.PUBLISH q", "XADD s * f",
                                      "EVAL return(redis.call('XADD',KEYS[1],'*','f',ARGV[1])) 1 s"};

static void test_no_write_is_repeated_while_memory_stays_full(void **state)
{
    (void)state;
    static const struct {
        int bytes, count;
    } LOADS[] = {{100, 400}, {100 * 1000, 1}, {LARGE_BYTES, 4}};
    struct four *f = overload(four_start_raft());
    for (size_t i = 0; i < sizeof APPENDS / sizeof *APPENDS * (sizeof LOADS / sizeof *LOADS); i++) {
        struct traffic t;
        begin_counting(&t, f);
        send_from_followers(&t, APPENDS[i % 3], LOADS[i / 3].bytes, LOADS[i / 3].count);
        four_run(f, TRIAL_MS);
        check_sent_at_most_twice(&t);
        assert_memory_equal(four_take(f, (t.leader + 1) % NODES, 0), "-BUSY too many bytes wait", 25);
        four_observe(f, NULL, NULL);
    }
    four_stop(f);
}

/* The leader seems to have room whenever it is asked, and has none when the write arrives. */
static void refuse_long_frames(void *arg, int n, const struct effect *effect)
{
    struct traffic *t = arg;
    count_sent(arg, n, effect);
    if (effect->type == EF_LINK_SEND && effect->data.len > IDLE_BYTES && n != t->leader) {
        set_budget(t->f, 1);
    } else if (effect->type == EF_LINK_SEND && n == t->leader) {
        set_budget(t->f, 0);
    }
}

static void test_a_sender_that_always_loses_the_room_to_others_stops_resending(void **state)
{
    (void)state;
    struct traffic t;
    begin_counting(&t, overload(four_start_raft()));
    four_observe(t.f, refuse_long_frames, &t);
    send_write(&t, (t.leader + 1) % NODES, 0, APPENDS[0], LARGE_BYTES);
    four_run(t.f, TRIAL_MS);
    check_sent_at_most_twice(&t);
    assert_memory_equal(four_take(t.f, (t.leader + 1) % NODES, 0), "-BUSY", 5);
    four_stop(t.f);
}

/* Sends twice as much as the leader accepts at a time, while either its disk or those of the others are slow. */
static void check_slow_disks(bool of_leader, const char *head)
{
    struct traffic t;
    begin_counting(&t, overload(four_start_raft()));
    set_budget(t.f, 0);
    for (int n = 0; n < NODES; n++) {
        four_slow_log(t.f, n, (n == t.leader) == of_leader ? 150 : 0);
    }
    for (int i = 0; i < 6; i++) {
        send_from_followers(&t, head, LARGE_BYTES, CONNECTIONS);
        four_run(t.f, 1);
    }
    four_run(t.f, TRIAL_MS);
    check_sent_at_most_twice(&t);
    for (int i = 0; i < NODES * CONNECTIONS; i++) {
        const char *replies = four_take(t.f, i % NODES, i / NODES);
        assert_true(i % NODES == t.leader || (replies[0] != 0 && strchr(replies, '-') == NULL));
    }
    four_stop(t.f);
}

static void test_writes_wait_for_slow_disks_without_being_repeated(void **state)
{
    (void)state;
    check_slow_disks(false, "QUEUE.PUBLISH q");
    check_slow_disks(true, "SET k");
}

static void test_writes_are_not_repeated_while_a_new_leader_is_not_ready(void **state)
{
    (void)state;
    struct traffic t;
    begin_counting(&t, overload(four_start_raft()));
    set_budget(t.f, 0);
    for (int n = 0; n < NODES; n++) {
        four_slow_log(t.f, n, 100);
    }
    int survivor = (t.leader + 1) % NODES;
    four_kill(t.f, t.leader);
    four_run(t.f, 1);
    send_from_followers(&t, "QUEUE.PUBLISH q", LARGE_BYTES, 1);
    four_run(t.f, TRIAL_MS);
    assert_non_null(strstr(four_take(t.f, survivor, 0), "q:0:"));
    t.leader = (int)four_node(t.f, survivor)->groups[0].leader - 1;
    check_sent_at_most_twice(&t);
    four_stop(t.f);
}

/* Pipelines publishes, and stream entries with ascending IDs, while the leader's memory fills up again and again. */
static void check_order_through_overloads(struct four *f, bool at_leader)
{
    enum { WRITES = 40 };
    struct traffic t = {.f = f};
    int sender = (int)(four_node(f, 0)->groups[0].leader - at_leader) % NODES;
    char text[64];
    for (int i = 1; i <= WRITES; i++) {
        set_budget(f, i % 8 < 5);
        send_write(&t, sender, 0, "QUEUE.PUBLISH q", i % 3 == 0 ? LARGE_BYTES / 3 : 10);
        snprintf(text, sizeof text, "XADD s %d-1 f", i);
        send_write(&t, sender, 1, text, i % 3 == 1 ? LARGE_BYTES / 3 : 10);
        four_run(f, 7);
    }
    set_budget(f, 0);
    four_run(f, 1000);
    const char *at = four_take(f, sender, 0);
    for (int i = 0; i < WRITES; i++) {
        snprintf(text, sizeof text, "\nq:0:%d\r", NODES + i);
        assert_non_null(at = strstr(at, text));
    }
    assert_null(strstr(four_take(f, sender, 1), "\n-"));
    assert_string_equal(four_ask(f, sender, 1, "XLEN s"), ":40\r\n");
    assert_string_equal(four_ask(f, sender, 0, "QUEUE.PUBLISH q last"), "$6\r\nq:0:44\r\n");
    four_stop(f);
}

static void test_each_write_runs_once_and_in_order(void **state)
{
    (void)state;
    check_order_through_overloads(overload(four_start_raft()), true);
    check_order_through_overloads(overload(four_start_raft()), false);
}

static void stay_at_version_12(int n, struct node_options *options)
{
    (void)n;
    options->version_max = 12;
}

static void test_each_write_runs_once_and_in_order_if_the_leader_cannot_report_its_room(void **state)
{
    (void)state;
    check_order_through_overloads(overload(four_start_raft_with(stay_at_version_12)), false);
}

/* Consumers must be able to work off a backlog, and locks to be renewed, while producers wait. */
static void test_waiting_publishes_delay_no_other_writes(void **state)
{
    (void)state;
    struct traffic t;
    begin_counting(&t, overload(four_start_raft()));
    int sender = (t.leader + 1) % NODES;
    set_budget(t.f, 0); /* Followers without memory would accept no entries. */
    four_node(t.f, t.leader)->opt.held_bytes_max = 1;
    send_write(&t, sender, 0, APPENDS[0], LARGE_BYTES);
    four_run(t.f, 100);
    assert_string_equal(four_ask(t.f, sender, 1, "SET k v"), "+OK\r\n");
    assert_int_equal(four_ask(t.f, sender, 1, "LOCK.ACQUIRE l EXCLUSIVE")[0], '*');
    assert_non_null(strstr(four_ask(t.f, sender, 1, "QUEUE.CONSUME q GROUP g CONSUMER c"), "first"));
    assert_string_equal(four_take(t.f, sender, 0), "");
    four_stop(t.f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_publishes_wait_in_order_for_a_short_overload),
        cmocka_unit_test(test_a_lasting_overload_is_a_refusal_and_not_an_unknown_outcome),
        cmocka_unit_test(test_a_lasting_overload_refuses_a_whole_burst_in_one_round),
        cmocka_unit_test(test_a_lasting_overload_is_named_to_writes_that_were_never_sent),
        cmocka_unit_test(test_no_write_is_repeated_while_memory_stays_full),
        cmocka_unit_test(test_a_sender_that_always_loses_the_room_to_others_stops_resending),
        cmocka_unit_test(test_writes_wait_for_slow_disks_without_being_repeated),
        cmocka_unit_test(test_writes_are_not_repeated_while_a_new_leader_is_not_ready),
        cmocka_unit_test(test_each_write_runs_once_and_in_order),
        cmocka_unit_test(test_each_write_runs_once_and_in_order_if_the_leader_cannot_report_its_room),
        cmocka_unit_test(test_waiting_publishes_delay_no_other_writes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
