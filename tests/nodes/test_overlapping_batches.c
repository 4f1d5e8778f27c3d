/* Tests that a connection's commands leave while earlier ones are in flight, and still keep their order. */
#include "four_nodes.h"

#include "nodes/node_state.h"
#include "nodes/replicated/cluster_features.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { SETTLE_MS = 100, ELECTION_MS = 4000, STEP_MS = 5 };

static struct four *f;
static int leader, client, other;

/* The leader executes only one unit of a client in each batch. */
static void use_short_batches(int n, struct node_options *options)
{
    static struct bounds bounds;
    (void)n;
    bounds = BOUNDS_DEFAULT;
    bounds.max[BOUND_CLIENT_REPLY_BYTES] = 6;
    options->bounds = &bounds;
}

static void start(struct four *started)
{
    f = started;
    four_run(f, 10000); /* The first leader hands over to the preferred one. */
    leader = (int)four_node(f, 0)->groups[0].leader - 1;
    client = (leader + 1) % FOUR;
    other = (leader + 2) % FOUR;
    assert_string_equal(four_ask(f, other, 0, "HSET h a old b old"), ":2\r\n");
}

static int stop(void **state)
{
    (void)state;
    four_stop(f);
    return 0;
}

/* Sends commands, and lets them reach the leader. No reply reaches the client's node until expect(). */
static void send_ahead(const char *commands)
{
    four_hold(f, leader, client, true);
    four_send(f, client, 0, commands);
    four_run(f, STEP_MS);
}

static void expect(const char *replies)
{
    four_hold(f, leader, client, false);
    four_run(f, SETTLE_MS);
    assert_string_equal(four_take(f, client, 0), replies);
    assert_int_equal(four_node(f, client)->pending_work, 0);
}

static void push_three(const char *length_before_replies)
{
    send_ahead("RPUSH l a");
    send_ahead("RPUSH l b");
    send_ahead("RPUSH l c");
    assert_string_equal(four_ask(f, other, 0, "LLEN l"), length_before_replies);
    expect(":1\r\n:2\r\n:3\r\n");
}

static void test_writes_do_not_wait_for_replies(void **state)
{
    (void)state;
    start(four_start_raft());
    push_three(":3\r\n");
}

static void test_reads_do_not_wait_for_replies(void **state)
{
    (void)state;
    start(four_start_raft());
    send_ahead("HGET h a");
    send_ahead("HGET h a");
    four_ask(f, other, 0, "HSET h a new");
    expect("$3\r\nold\r\n$3\r\nold\r\n");
}

static void test_a_write_does_not_overtake_a_deferred_one(void **state)
{
    (void)state;
    start(four_start_raft_with(use_short_batches));
    send_ahead("RPUSH l a\r\nRPUSH l b");
    send_ahead("RPUSH l c");
    send_ahead("RPUSH l d");
    expect(":1\r\n:2\r\n:3\r\n:4\r\n");
}

/* Pipelines enough large values to fill three batches. */
static void push_large_values(const char *length_before_replies)
{
    enum { VALUES = 40, VALUE_BYTES = 32000 };
    struct buf commands = {0}, replies = {0};
    for (int i = 1; i <= VALUES; i++) {
        buf_printf(&commands, "*3\r\n$5\r\nRPUSH\r\n$1\r\nl\r\n$%d\r\n%0*d\r\n", VALUE_BYTES, VALUE_BYTES, i);
        buf_printf(&replies, ":%d\r\n", i);
    }
    buf_put_u8(&commands, 0);
    buf_put_u8(&replies, 0);
    send_ahead((const char *)commands.ptr);
    four_run(f, SETTLE_MS);
    assert_string_equal(four_ask(f, other, 0, "LLEN l"), length_before_replies);
    four_hold(f, leader, client, false);
    four_run(f, VALUES * STEP_MS);
    expect((const char *)replies.ptr);
    buf_fini(&commands);
    buf_fini(&replies);
}

static void test_full_batches_do_not_wait_for_replies(void **state)
{
    (void)state;
    start(four_start_raft());
    push_large_values(":40\r\n");
}

static void test_a_full_batch_does_not_overtake_a_deferred_write(void **state)
{
    (void)state;
    start(four_start_raft_with(use_short_batches));
    push_large_values(":1\r\n");
}

static void test_a_read_does_not_overtake_a_deferred_one(void **state)
{
    (void)state;
    start(four_start_raft_with(use_short_batches));
    send_ahead("HGET h a\r\nHGET h b");
    send_ahead("HGET h b");
    four_ask(f, other, 0, "HSET h b new");
    expect("$3\r\nold\r\n$3\r\nnew\r\n$3\r\nnew\r\n");
}

static void test_a_deferred_read_does_not_see_a_later_write(void **state)
{
    (void)state;
    start(four_start_raft_with(use_short_batches));
    send_ahead("HGET h a\r\nHGET h b");
    send_ahead("HSET h b new");
    expect("$3\r\nold\r\n$3\r\nold\r\n:0\r\n");
}

static void test_writes_keep_their_order_when_the_leader_fails(void **state)
{
    (void)state;
    start(four_start_raft());
    send_ahead("RPUSH l a");
    four_hold(f, client, leader, true);
    send_ahead("RPUSH l b");
    send_ahead("RPUSH l c");
    four_cut(f, leader, true);
    send_ahead("RPUSH l d");
    four_run(f, ELECTION_MS);
    expect(":1\r\n:2\r\n:3\r\n:4\r\n");
}

/* Acquires the lock `r`, and returns a pipeline that releases it after these commands. */
static const char *then_release(const char *commands)
{
    static char pipeline[200];
    static int calls;
    char id[64];
    const char *field = strstr(four_ask(f, client, 0, "LOCK.ACQUIRE r EXCLUSIVE TTL 60000"), "lock_id");
    assert_true(field != NULL && sscanf(field, "lock_id %*s %63s", id) == 1);
    snprintf(pipeline, sizeof pipeline, "%s\r\nLOCK.RELEASE r %s IDEM id%d", commands, id, calls++);
    return pipeline;
}

static void test_a_release_shares_the_entry_of_a_write(void **state)
{
    (void)state;
    start(four_start_raft());
    const char *pipeline = then_release("SET k v");
    uint64_t before = four_node(f, leader)->groups[0].applied;
    send_ahead(pipeline);
    assert_int_equal(four_node(f, leader)->groups[0].applied - before, 1);
    assert_non_null(strstr(four_ask(f, other, 0, "LOCK.INFO r"), "FREE"));
    expect("+OK\r\n:1\r\n");
    assert_string_equal(four_ask(f, other, 0, strstr(pipeline, "LOCK.RELEASE")), ":1\r\n");
}

static void test_a_release_does_not_overtake_a_deferred_write(void **state)
{
    (void)state;
    start(four_start_raft_with(use_short_batches));
    send_ahead(then_release("SET k old\r\nSET k new"));
    assert_null(strstr(four_ask(f, other, 0, "LOCK.INFO r"), "FREE"));
    expect("+OK\r\n+OK\r\n:1\r\n");
}

static void test_the_next_holder_finds_no_old_copy(void **state)
{
    (void)state;
    start(four_start_raft());
    const char *release = then_release("PING");
    assert_string_equal(four_ask(f, other, 0, "GET k"), "$-1\r\n");
    four_send(f, leader, 0, "LOCK.ACQUIRE r EXCLUSIVE WAIT 10000");
    four_run(f, STEP_MS);
    four_hold(f, leader, other, true);
    four_send(f, client, 0, "SET k new");
    four_run(f, STEP_MS);
    four_send(f, client, 0, release);
    four_run(f, 4 * STEP_MS);
    assert_string_equal(four_take(f, leader, 0), "");
    four_hold(f, leader, other, false);
    expect("+OK\r\n+PONG\r\n:1\r\n");
    assert_non_null(strstr(four_take(f, leader, 0), "lock_id"));
}

/* Returns true if these commands and a release, which must get these replies, make other locks wait for caches. */
static bool release_raises_barrier(const char *commands, const char *replies)
{
    const char *pipeline = then_release(commands);
    uint64_t before = four_node(f, leader)->groups[0].settled.barrier;
    send_ahead(pipeline);
    expect(replies);
    return four_node(f, leader)->groups[0].settled.barrier > before;
}

static void test_only_a_release_behind_an_unanswered_write_raises_the_barrier(void **state)
{
    (void)state;
    start(four_start_raft());
    assert_true(release_raises_barrier("SET k v", "+OK\r\n:1\r\n"));
    assert_false(release_raises_barrier("HLEN h", ":2\r\n:1\r\n"));
    assert_true(release_raises_barrier("SET k v\r\nHLEN h", "+OK\r\n:2\r\n:1\r\n"));
    assert_false(release_raises_barrier("RPOP absent", "$-1\r\n:1\r\n"));
}

static void test_a_deferred_release_leaves_the_barrier_alone(void **state)
{
    (void)state;
    start(four_start_raft_with(use_short_batches));
    assert_false(release_raises_barrier("SET k v", "+OK\r\n:1\r\n"));
}

static void test_a_failed_release_has_the_same_reply_behind_a_write(void **state)
{
    (void)state;
    char replies[300];
    start(four_start_raft());
    snprintf(replies, sizeof replies, "+OK\r\n%s", four_ask(f, client, 0, "LOCK.RELEASE r 7"));
    send_ahead("SET k v\r\nLOCK.RELEASE r 7");
    expect(replies);
}

static void test_a_release_follows_a_write_that_full_disks_refuse(void **state)
{
    (void)state;
    start(four_start_raft());
    const char *pipeline = then_release("SET k v");
    for (int n = 0; n < FOUR; n++) {
        four_set_space(f, n, 1);
    }
    four_run(f, 2 * SETTLE_MS);
    four_send(f, client, 0, pipeline);
    four_run(f, SETTLE_MS);
    const char *replies = four_take(f, client, 0);
    assert_memory_equal(replies, "-FULL ", strlen("-FULL "));
    assert_string_equal(strchr(replies, '\r'), "\r\n:1\r\n");
}

#define TEST(name) cmocka_unit_test_teardown(name, stop)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_writes_do_not_wait_for_replies),
        TEST(test_reads_do_not_wait_for_replies),
        TEST(test_a_write_does_not_overtake_a_deferred_one),
        TEST(test_full_batches_do_not_wait_for_replies),
        TEST(test_a_full_batch_does_not_overtake_a_deferred_write),
        TEST(test_a_read_does_not_overtake_a_deferred_one),
        TEST(test_a_deferred_read_does_not_see_a_later_write),
        TEST(test_writes_keep_their_order_when_the_leader_fails),
        TEST(test_a_release_shares_the_entry_of_a_write),
        TEST(test_a_release_does_not_overtake_a_deferred_write),
        TEST(test_the_next_holder_finds_no_old_copy),
        TEST(test_only_a_release_behind_an_unanswered_write_raises_the_barrier),
        TEST(test_a_deferred_release_leaves_the_barrier_alone),
        TEST(test_a_release_follows_a_write_that_full_disks_refuse),
        TEST(test_a_failed_release_has_the_same_reply_behind_a_write),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
