/* Tests that a node does not resend a write after its group may have forgotten the reply to it, however long
 * REQUEST_TIMEOUT is (requests.c). */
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

static void configure(int n, struct node_options *options)
{
    (void)n;
    options->request_timeout_ms = LONGEST_REQUEST_TIMEOUT_MS;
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_recent_write_gets_its_stored_reply),
        cmocka_unit_test(test_an_old_write_is_not_executed_again),
        cmocka_unit_test(test_an_old_write_that_was_never_sent_keeps_waiting),
        cmocka_unit_test(test_a_lock_is_not_granted_again_after_its_wait_has_ended),
        cmocka_unit_test(test_a_long_wait_for_a_lock_survives_a_leader_change),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
