/* Tests that a node does not resend a write after its group may have forgotten the reply to it, however long
 * REQUEST_TIMEOUT is (requests.c), and that a blocking request is executed only once however late it is resent. */
#include "four_nodes.h"

#include "nodes/node_state.h"
#include "utils/limits.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { SETTLE_MS = 10000, LONG_MS = LIMIT_IDEM_MS + SETTLE_MS, LONGEST_REQUEST_TIMEOUT_MS = 600000 };

struct cluster {
    struct four *f;
    int leader, follower;
};

static struct bounds bounds;

static int reset_bounds(void **state)
{
    (void)state;
    bounds = BOUNDS_DEFAULT;
    return 0;
}

static void configure(int n, struct node_options *options)
{
    (void)n;
    options->request_timeout_ms = LONGEST_REQUEST_TIMEOUT_MS;
    options->bounds = &bounds;
}

static struct cluster start(void)
{
    struct four *f = four_start_raft_with(configure);
    four_run(f, SETTLE_MS);
    int leader = (int)four_node(f, 0)->groups[0].leader - 1;
    return (struct cluster){f, leader, (leader + 1) % FOUR};
}

/* Sends a command through the follower, and isolates that node before it can learn the outcome. */
static void send_and_lose_reply(const struct cluster *c, const char *command)
{
    four_pause(c->f, c->leader, true);
    four_send(c->f, c->follower, 0, command);
    four_run(c->f, 5);
    four_pause(c->f, c->follower, true);
    four_pause(c->f, c->leader, false);
    four_run(c->f, 20);
    four_cut(c->f, c->follower, true);
    four_pause(c->f, c->follower, false);
}

/* Ends the follower's isolation after `ms`, and returns what its client has received. */
static const char *reconnect_after(const struct cluster *c, uint64_t ms)
{
    four_run(c->f, ms);
    four_cut(c->f, c->follower, false);
    four_run(c->f, SETTLE_MS);
    return four_take(c->f, c->follower, 0);
}

static void test_a_recent_write_gets_its_stored_reply(void **state)
{
    (void)state;
    struct cluster c = start();
    send_and_lose_reply(&c, "INCR k");
    assert_string_equal(reconnect_after(&c, LIMIT_IDEM_MS / 4), ":1\r\n");
    assert_string_equal(four_ask(c.f, c.leader, 0, "GET k"), "$1\r\n1\r\n");
    four_stop(c.f);
}

static void test_an_old_write_is_not_executed_again(void **state)
{
    (void)state;
    struct cluster c = start();
    send_and_lose_reply(&c, "INCR k");
    assert_string_equal(four_ask(c.f, c.leader, 0, "GET k"), "$1\r\n1\r\n");
    bool uncertain = strstr(reconnect_after(&c, LONG_MS), "-UNCERTAIN") != NULL;
    assert_string_equal(four_ask(c.f, c.leader, 0, "GET k"), "$1\r\n1\r\n");
    assert_true(uncertain);
    assert_string_equal(four_ask(c.f, c.follower, 0, "INCR k"), ":2\r\n");
    four_stop(c.f);
}

static void test_an_old_write_that_was_never_sent_keeps_waiting(void **state)
{
    (void)state;
    struct cluster c = start();
    four_cut(c.f, c.follower, true);
    four_send(c.f, c.follower, 0, "INCR k");
    assert_string_equal(reconnect_after(&c, LONG_MS), ":1\r\n");
    four_stop(c.f);
}

static void test_a_lock_is_not_granted_again_after_its_wait_has_ended(void **state)
{
    (void)state;
    struct cluster c = start();
    send_and_lose_reply(&c, "LOCK.ACQUIRE r EXCLUSIVE TTL 600000 WAIT 1000");
    assert_non_null(strstr(four_ask(c.f, c.leader, 0, "LOCK.INFO r"), "EXCLUSIVE"));
    assert_non_null(strstr(reconnect_after(&c, LONG_MS), "-UNCERTAIN"));
    assert_non_null(strstr(four_ask(c.f, c.leader, 0, "LOCK.INFO r"), "count\r\n:1\r\n"));
    four_stop(c.f);
}

static void test_a_long_wait_for_a_lock_survives_a_leader_change(void **state)
{
    (void)state;
    struct cluster c = start();
    assert_non_null(strstr(four_ask(c.f, c.follower, 1, "LOCK.ACQUIRE r EXCLUSIVE TTL 600000"), "token"));
    four_send(c.f, c.follower, 0, "LOCK.ACQUIRE r EXCLUSIVE WAIT 600000");
    four_run(c.f, LONG_MS);
    four_kill(c.f, c.leader);
    four_run(c.f, SETTLE_MS);
    assert_string_equal(four_take(c.f, c.follower, 0), "");
    four_ask(c.f, c.follower, 1, "LOCK.FORCE r REASON test");
    four_run(c.f, 100);
    assert_non_null(strstr(four_take(c.f, c.follower, 0), "token"));
    four_stop(c.f);
}

/* --- Blocking requests. Most of these tests remember replies for WINDOW_MS only, which keeps them short. */

enum { WINDOW_MS = 20000 };

static struct cluster start_with_short_window(void)
{
    bounds.max[BOUND_IDEM_MS] = WINDOW_MS;
    return start();
}

/* Runs `command` at the leader. The follower, whose client is waiting for that, is isolated before it learns of it. */
static void serve_and_lose_reply(const struct cluster *c, const char *command)
{
    four_pause(c->f, c->follower, true);
    assert_int_not_equal(four_ask(c->f, c->leader, 1, command)[0], '-');
    four_run(c->f, 20);
    four_cut(c->f, c->follower, true);
    four_pause(c->f, c->follower, false);
}

/* Runs `command` at the leader every second, so that the service forgets its old replies. */
static void keep_busy(const struct cluster *c, uint64_t ms, const char *command)
{
    for (; ms > 0; ms -= 1000) {
        four_run(c->f, 1000);
        assert_int_not_equal(four_ask(c->f, c->leader, 1, command)[0], '-');
    }
}

/* Reconnects the follower, which resends its requests before its replica has caught up and could reply by itself. */
static const char *reconnect_without_replica(const struct cluster *c)
{
    four_stall_log(c->f, c->follower, true);
    four_cut(c->f, c->follower, false);
    four_run(c->f, 2000);
    four_stall_log(c->f, c->follower, false);
    four_run(c->f, SETTLE_MS);
    return four_take(c->f, c->follower, 0);
}

static const char *const OTHER_LOCK = "LOCK.ACQUIRE other SHARED TTL 10";

static struct cluster start_waiting_for_lock(void)
{
    struct cluster c = start_with_short_window();
    assert_non_null(strstr(four_ask(c.f, c.leader, 0, "LOCK.ACQUIRE r EXCLUSIVE TTL 600000"), "token"));
    four_send(c.f, c.follower, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER waiter TTL 600000 WAIT FOREVER");
    four_run(c.f, 2 * WINDOW_MS);
    return c;
}

static void test_a_waiting_request_is_never_granted_twice(void **state)
{
    (void)state;
    struct cluster c = start_waiting_for_lock();
    serve_and_lose_reply(&c, "LOCK.FORCE r REASON test");
    keep_busy(&c, 2 * WINDOW_MS, OTHER_LOCK);
    assert_string_not_equal(reconnect_without_replica(&c), "");
    assert_non_null(strstr(four_ask(c.f, c.leader, 0, "LOCK.INFO r"), "count\r\n:1\r\n"));
    four_stop(c.f);
}

/* The leader's node has a long wait, so the group must remember the replies to all its later waits. */
static void test_a_busy_node_does_not_displace_the_grant_of_another(void **state)
{
    (void)state;
    bounds.max[BOUND_IDEM_ENTRIES] = 20;
    struct cluster c = start_with_short_window();
    assert_non_null(strstr(four_ask(c.f, c.leader, 0, "LOCK.ACQUIRE taken EXCLUSIVE TTL 600000"), "token"));
    four_send(c.f, c.leader, 2, "LOCK.ACQUIRE taken EXCLUSIVE WAIT FOREVER");
    send_and_lose_reply(&c, "LOCK.ACQUIRE r EXCLUSIVE OWNER waiter TTL 600000 WAIT FOREVER");
    for (int i = 0; i < 100; i++) {
        assert_non_null(strstr(four_ask(c.f, c.leader, 1, "LOCK.ACQUIRE other SHARED TTL 10 WAIT 100"), "token"));
    }
    assert_non_null(strstr(reconnect_without_replica(&c), "token"));
    assert_non_null(strstr(four_ask(c.f, c.leader, 0, "LOCK.INFO r"), "count\r\n:1\r\n"));
    four_stop(c.f);
}

static void test_an_old_waiter_that_was_removed_unserved_waits_again(void **state)
{
    (void)state;
    struct cluster c = start_waiting_for_lock();
    four_cut(c.f, c.follower, true);
    keep_busy(&c, WINDOW_MS / 2, OTHER_LOCK);
    assert_null(strstr(four_ask(c.f, c.leader, 0, "LOCK.WAITGRAPH"), "$6\r\nwaiter"));
    assert_string_equal(reconnect_without_replica(&c), "");
    four_ask(c.f, c.leader, 1, "LOCK.FORCE r REASON test");
    four_run(c.f, 100);
    assert_non_null(strstr(four_take(c.f, c.follower, 0), "token"));
    four_stop(c.f);
}

static struct cluster start_waiting_for_entry(uint64_t window_ms)
{
    bounds.max[BOUND_IDEM_MS] = window_ms;
    struct cluster c = start();
    assert_string_equal(four_ask(c.f, c.leader, 0, "XGROUP CREATE s g $ MKSTREAM"), "+OK\r\n");
    assert_string_equal(four_ask(c.f, c.leader, 0, "QUEUE.CREATE other"), "+OK\r\n");
    four_send(c.f, c.follower, 0, "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >");
    keep_busy(&c, window_ms + SETTLE_MS, "QUEUE.PUBLISH other x");
    return c;
}

static void test_a_waiting_consumer_never_takes_entries_twice(void **state)
{
    (void)state;
    struct cluster c = start_waiting_for_entry(WINDOW_MS);
    serve_and_lose_reply(&c, "XADD s 1-1 n first");
    four_ask(c.f, c.leader, 0, "XADD s 2-1 n second");
    keep_busy(&c, 2 * WINDOW_MS, "QUEUE.PUBLISH other x");
    assert_non_null(strstr(reconnect_without_replica(&c), "-UNCERTAIN"));
    assert_memory_equal(four_ask(c.f, c.leader, 0, "XPENDING s g"), "*4\r\n:1\r\n", 8);
    four_stop(c.f);
}

static void test_a_waiting_consumer_outlasts_a_leader_change_and_a_long_outage(void **state)
{
    (void)state;
    struct cluster c = start_waiting_for_entry(LIMIT_IDEM_MS);
    four_cut(c.f, c.leader, true);
    four_run(c.f, 2000);
    four_cut(c.f, (c.follower + 1) % FOUR, true);
    four_run(c.f, LONG_MS);
    four_cut(c.f, c.leader, false);
    four_run(c.f, SETTLE_MS);
    assert_string_equal(four_take(c.f, c.follower, 0), "");
    four_ask(c.f, c.follower, 1, "XADD s 1-1 n first");
    four_run(c.f, 100);
    assert_non_null(strstr(four_take(c.f, c.follower, 0), "first"));
    four_stop(c.f);
}

static void test_a_blocking_move_never_moves_two_elements(void **state)
{
    (void)state;
    struct cluster c = start_with_short_window();
    four_send(c.f, c.follower, 0, "BLMOVE jobs active LEFT RIGHT 0");
    four_run(c.f, 100);
    serve_and_lose_reply(&c, "RPUSH jobs first second");
    keep_busy(&c, 2 * WINDOW_MS, "INCR other");
    assert_non_null(strstr(reconnect_without_replica(&c), "-UNCERTAIN"));
    assert_string_equal(four_ask(c.f, c.leader, 0, "LLEN active"), ":1\r\n");
    assert_string_equal(four_ask(c.f, c.follower, 0, "BLMOVE jobs active LEFT RIGHT 0"), "$6\r\nsecond\r\n");
    four_stop(c.f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_a_recent_write_gets_its_stored_reply, reset_bounds),
        cmocka_unit_test_setup(test_an_old_write_is_not_executed_again, reset_bounds),
        cmocka_unit_test_setup(test_an_old_write_that_was_never_sent_keeps_waiting, reset_bounds),
        cmocka_unit_test_setup(test_a_lock_is_not_granted_again_after_its_wait_has_ended, reset_bounds),
        cmocka_unit_test_setup(test_a_long_wait_for_a_lock_survives_a_leader_change, reset_bounds),
        cmocka_unit_test_setup(test_a_waiting_request_is_never_granted_twice, reset_bounds),
        cmocka_unit_test_setup(test_a_busy_node_does_not_displace_the_grant_of_another, reset_bounds),
        cmocka_unit_test_setup(test_an_old_waiter_that_was_removed_unserved_waits_again, reset_bounds),
        cmocka_unit_test_setup(test_a_waiting_consumer_never_takes_entries_twice, reset_bounds),
        cmocka_unit_test_setup(test_a_waiting_consumer_outlasts_a_leader_change_and_a_long_outage, reset_bounds),
        cmocka_unit_test_setup(test_a_blocking_move_never_moves_two_elements, reset_bounds),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
