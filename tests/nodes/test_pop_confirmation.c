/* Tests when a node confirms that a blocking pop was delivered, by cutting it off afterwards. The element goes back to
 * its list unless the pop was confirmed. It also goes back if its client must not get it any more.
 * Also tests when a pop that times out, or whose key has another type, may reply. */
#include "four_nodes.h"

#include "nodes/base_node/groups.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static int find_leader(struct four *f)
{
    int leader = 0;
    while (!group_leads(&four_node(f, leader)->groups[0])) {
        leader++;
    }
    return leader;
}

/* A worker at the leader pops an element and then sends `next_command`, if it is not NULL. After `wait_ms` the leader
 * is cut off for `cut_ms`. Checks the reply of LLEN at another node when everything has settled. */
static void check_length(const char *next_command, uint64_t wait_ms, uint64_t cut_ms, const char *length)
{
    struct four *f = four_start_raft();
    four_run(f, 10000); /* The first leader hands over to the preferred one. */
    int leader = find_leader(f);
    int other = (leader + 1) % FOUR;
    assert_string_equal(four_ask(f, other, 0, "LPUSH jobs a"), ":1\r\n");
    assert_string_equal(four_ask(f, leader, 1, "BRPOP jobs 0"), "*2\r\n$4\r\njobs\r\n$1\r\na\r\n");
    if (next_command != NULL) {
        four_send(f, leader, 1, next_command);
    }
    /* Another client's write must not carry the confirmation with it. */
    assert_string_equal(four_ask(f, leader, 0, "SET key value"), "+OK\r\n");
    four_run(f, wait_ms);
    four_cut(f, leader, true);
    four_run(f, cut_ms);
    four_cut(f, leader, false);
    four_run(f, 10000);
    assert_string_equal(four_ask(f, other, 0, "LLEN jobs"), length);
    four_stop(f);
}

static void test_an_element_goes_back_if_the_node_fails_just_after_the_reply(void **state)
{
    (void)state;
    check_length(NULL, 200, 10000, ":1\r\n");
}

static void test_the_next_command_confirms_the_pop(void **state)
{
    (void)state;
    check_length("BRPOP other 0", 200, 10000, ":0\r\n");
}

static void test_a_second_of_silence_confirms_the_pop(void **state)
{
    (void)state;
    check_length(NULL, 1200, 10000, ":0\r\n");
}

static void test_a_short_outage_repeats_nothing(void **state)
{
    (void)state;
    check_length(NULL, 200, 2000, ":0\r\n");
}

/* ioredis closes its side when it disconnects, and would pass an error reply on to the program. */
static void test_a_client_that_has_closed_its_side_gets_nil(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    four_run(f, 10000);
    assert_string_equal(four_ask(f, 1, 1, "BRPOP jobs 0"), "");
    four_half_close(f, 1, 1);
    assert_string_equal(four_ask(f, 0, 0, "LPUSH jobs a"), ":1\r\n");
    four_run(f, 200);
    assert_string_equal(four_take(f, 1, 1), "*-1\r\n");
    assert_string_equal(four_ask(f, 0, 0, "LLEN jobs"), ":1\r\n");
    four_stop(f);
}

/* Changes the rules of a user whose client waits in `command`, and pushes an element. Checks how the reply begins, and
 * the length of the list afterwards. */
static void check_rights(const char *command, const char *change, const char *reply, const char *length)
{
    struct four *f = four_start_raft();
    four_run(f, 10000);
    assert_string_equal(four_ask(f, 0, 0, "ACL SETUSER worker on nopass ~jobs ~doing +@all"), "+OK\r\n");
    assert_string_equal(four_ask(f, 1, 1, "AUTH worker any"), "+OK\r\n");
    assert_string_equal(four_ask(f, 0, 0, "SELECT 3"), "+OK\r\n");
    assert_string_equal(four_ask(f, 1, 1, "SELECT 3"), "+OK\r\n");
    assert_string_equal(four_ask(f, 1, 1, command), "");
    assert_string_equal(four_ask(f, 0, 0, change), "+OK\r\n");
    four_run(f, 20000); /* The node's lease on the access rules ends meanwhile. */
    assert_string_equal(four_ask(f, 0, 0, "LPUSH jobs a"), ":1\r\n");
    four_run(f, 200);
    assert_memory_equal(four_take(f, 1, 1), reply, strlen(reply));
    assert_string_equal(four_ask(f, 0, 0, "LLEN jobs"), length);
    assert_string_equal(four_ask(f, 0, 0, "LLEN doing"), ":0\r\n");
    four_stop(f);
}

static void test_rights_are_checked_again_before_delivery(void **state)
{
    (void)state;
    check_rights("BRPOP jobs 0", "ACL SETUSER worker resetkeys ~jobs", "*2\r\n$4\r\njobs\r\n", ":0\r\n");
    check_rights("BRPOP jobs 0", "ACL SETUSER worker resetkeys", "-NOPERM ", ":1\r\n");
    check_rights("BRPOP jobs 0", "ACL SETUSER worker -brpop", "-NOPERM ", ":1\r\n");
    check_rights("BRPOPLPUSH jobs doing 0", "ACL SETUSER worker resetkeys ~jobs", "-NOPERM ", ":1\r\n");
}

/* One command deletes the list and a key of which an unreachable node has a copy. A client that gets nil has seen
 * that command, so the nil must wait until the copy's lease has expired. */
static void test_a_timeout_waits_for_stale_copies(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    four_run(f, 10000);
    int leader = find_leader(f), reader = (leader + 1) % FOUR, worker = (leader + 2) % FOUR;
    assert_string_equal(four_ask(f, leader, 0, "LPUSH jobs a"), ":1\r\n");
    assert_string_equal(four_ask(f, leader, 0, "SET key old"), "+OK\r\n");
    assert_string_equal(four_ask(f, reader, 0, "GET key"), "$3\r\nold\r\n");
    four_cut(f, reader, true);
    four_send(f, leader, 0, "DEL jobs key");
    four_run(f, 20);
    four_send(f, worker, 0, "BRPOP jobs 0.01");
    four_run(f, 60);
    assert_string_equal(four_take(f, worker, 0), "");
    four_send(f, reader, 0, "GET key");
    four_run(f, 1);
    assert_string_equal(four_take(f, reader, 0), "$3\r\nold\r\n");
    four_run(f, 5000);
    assert_string_equal(four_take(f, leader, 0), ":2\r\n");
    assert_string_equal(four_take(f, worker, 0), "*-1\r\n");
    four_stop(f);
}

static void stall_logs(struct four *f, bool stalled)
{
    for (int i = 0; i < FOUR; i++) {
        four_stall_log(f, i, stalled);
    }
}

/* `create` makes a key, which gets a TTL of 20 ms. `write` is proposed before the key expires, but is committed only
 * after a later pop has timed out. Checks that `write` replies with 1, and that the pop's reply begins with `reply`. */
static void check_expiry_race(const char *create, const char *write, const char *reply)
{
    struct four *f = four_start_raft();
    four_run(f, 10000);
    int leader = find_leader(f), worker = (leader + 1) % FOUR;
    assert_int_not_equal(four_ask(f, leader, 0, create)[0], '-');
    assert_string_equal(four_ask(f, leader, 0, "PEXPIRE jobs 20"), ":1\r\n");
    stall_logs(f, true);
    four_send(f, leader, 0, write);
    four_run(f, 30);
    four_send(f, worker, 0, "BLPOP jobs 0.001");
    four_run(f, 30);
    assert_string_equal(four_take(f, leader, 0), "");
    stall_logs(f, false);
    four_run(f, 100);
    assert_string_equal(four_take(f, leader, 0), ":1\r\n");
    const char *actual = four_take(f, worker, 0);
    if (strncmp(actual, reply, strlen(reply)) != 0) {
        fail_msg("after %s and %s, the pop replied %s", create, write, actual);
    }
    four_stop(f);
}

static void test_a_pop_sees_no_expiry_that_a_write_in_flight_prevents(void **state)
{
    (void)state;
    check_expiry_race("LPUSH jobs a", "PEXPIRE jobs 60000", "*2\r\n$4\r\njobs\r\n$1\r\na\r\n");
    check_expiry_race("HSET jobs a 1", "PERSIST jobs", "-WRONGTYPE ");
}

static void test_a_pop_times_out_if_the_write_in_flight_prevents_no_expiry(void **state)
{
    (void)state;
    check_expiry_race("LPUSH jobs a", "LPUSH other a", "*-1\r\n");
    check_expiry_race("HSET jobs a 1", "LPUSH other a", "*-1\r\n");
}

/* Under PBFT, sends `command` to a node that has not yet applied the acknowledged `write`, and expects WRONGTYPE. */
static void check_lagging_node(const char *write, const char *command)
{
    enum { LAGGING = 2 };
    struct four *f = four_start();
    four_run(f, 1000);
    for (int n = 0; n < FOUR; n++) {
        four_hold(f, n, LAGGING, true);
    }
    assert_string_equal(four_ask(f, 0, 0, write), ":1\r\n");
    four_run(f, 1);
    four_send(f, LAGGING, 0, command);
    four_run(f, 50);
    for (int n = 0; n < FOUR; n++) {
        four_hold(f, n, LAGGING, false);
    }
    four_run(f, 1000);
    assert_memory_equal(four_take(f, LAGGING, 0), "-WRONGTYPE ", 11);
    four_stop(f);
}

static void test_a_lagging_pbft_node_reports_a_wrong_type(void **state)
{
    (void)state;
    check_lagging_node("SADD jobs a", "BLMOVE jobs done LEFT RIGHT 0");
    check_lagging_node("SETNX jobs a", "BLPOP other jobs 0");
    check_lagging_node("SADD jobs a", "BLPOP jobs 0.01");
    check_lagging_node("LPUSH jobs a", "BZPOPMIN jobs 0");
    check_lagging_node("SADD jobs a", "XREAD BLOCK 0 STREAMS jobs $");
    check_lagging_node("SADD jobs a", "XREAD BLOCK 0 STREAMS jobs 0");
    check_lagging_node("SADD jobs a", "XREADGROUP GROUP g c BLOCK 0 STREAMS jobs >");
}

static void test_a_later_write_of_another_type_ends_no_wait_under_pbft(void **state)
{
    (void)state;
    struct four *f = four_start();
    four_run(f, 1000);
    four_send(f, 2, 0, "BLPOP jobs 0");
    assert_string_equal(four_ask(f, 0, 0, "SADD jobs a"), ":1\r\n");
    four_run(f, 1000);
    assert_string_equal(four_take(f, 2, 0), "");
    four_stop(f);
}

/* The second of three waiters arrives while its node still sees a set, which a list is about to replace. */
static void check_order_after_a_wrong_type(int first_node)
{
    enum { NODE = 2, FIRST = 1, SECOND = 2, THIRD = 3 };
    struct four *f = four_start();
    four_run(f, 1000);
    four_send(f, first_node, FIRST, "BLPOP jobs 0");
    four_run(f, 50);
    assert_string_equal(four_ask(f, 0, 0, "SADD jobs a"), ":1\r\n");
    assert_string_equal(four_ask(f, 0, 0, "RPUSH next a"), ":1\r\n");
    four_run(f, 50);
    four_send(f, 0, 0, "RENAME next jobs");
    four_send(f, NODE, SECOND, "BLPOP jobs 0");
    four_run(f, 200);
    assert_string_equal(four_take(f, 0, 0), "+OK\r\n");
    assert_string_equal(four_take(f, NODE, SECOND), "");
    assert_string_equal(four_take(f, first_node, FIRST), "*2\r\n$4\r\njobs\r\n$1\r\na\r\n");
    four_send(f, NODE, THIRD, "BLPOP jobs 0");
    four_run(f, 50);
    assert_string_equal(four_ask(f, 0, 0, "RPUSH jobs b"), ":1\r\n");
    four_run(f, 200);
    assert_string_equal(four_take(f, NODE, SECOND), "*2\r\n$4\r\njobs\r\n$1\r\nb\r\n");
    assert_string_equal(four_take(f, NODE, THIRD), "");
    four_stop(f);
}

static void test_a_pop_that_saw_another_type_passes_no_older_waiter(void **state)
{
    (void)state;
    check_order_after_a_wrong_type(1);
    check_order_after_a_wrong_type(2);
}

static void hold_output_of(struct four *f, int node, bool held)
{
    for (int n = 0; n < FOUR; n++) {
        four_hold(f, node, n, held);
    }
}

/* The pop's own entry finds a list, but the key is a string before and after it. */
static void test_a_pop_does_not_wait_for_a_key_that_was_never_empty(void **state)
{
    (void)state;
    enum { NODE = 2 };
    struct four *f = four_start();
    four_run(f, 1000);
    four_send(f, NODE, 1, "BZPOPMIN jobs 0");
    four_run(f, 50);
    assert_string_equal(four_ask(f, 0, 0, "SET jobs x"), "+OK\r\n");
    assert_string_equal(four_ask(f, 0, 0, "RPUSH next a"), ":1\r\n");
    four_run(f, 50);
    four_send(f, 0, 0, "RENAME next jobs");
    four_send(f, NODE, 2, "BLPOP jobs 0");
    four_send(f, NODE, 3, "SET jobs y");
    four_run(f, 500);
    assert_memory_equal(four_take(f, NODE, 2), "-WRONGTYPE ", 11);
    four_stop(f);
}

static void test_a_type_check_in_flight_does_not_reorder_other_waiters(void **state)
{
    (void)state;
    enum { NODE = 2, FAILING = 1, OLDER = 2, YOUNGER = 3 };
    struct four *f = four_start();
    four_run(f, 1000);
    assert_string_equal(four_ask(f, 0, 0, "SADD set a"), ":1\r\n");
    four_run(f, 50);
    hold_output_of(f, NODE, true);
    four_send(f, NODE, FAILING, "BLPOP set high 0");
    four_send(f, NODE, OLDER, "BLPOP high 0");
    four_run(f, 20);
    four_send(f, NODE, YOUNGER, "BLPOP high low 0");
    assert_string_equal(four_ask(f, 0, 0, "RPUSH high a"), ":1\r\n");
    assert_string_equal(four_ask(f, 0, 0, "RPUSH low b"), ":1\r\n");
    four_run(f, 20);
    hold_output_of(f, NODE, false);
    four_run(f, 200);
    assert_memory_equal(four_take(f, NODE, FAILING), "-WRONGTYPE ", 11);
    assert_string_equal(four_take(f, NODE, OLDER), "*2\r\n$4\r\nhigh\r\n$1\r\na\r\n");
    assert_string_equal(four_take(f, NODE, YOUNGER), "*2\r\n$3\r\nlow\r\n$1\r\nb\r\n");
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_element_goes_back_if_the_node_fails_just_after_the_reply),
        cmocka_unit_test(test_the_next_command_confirms_the_pop),
        cmocka_unit_test(test_a_second_of_silence_confirms_the_pop),
        cmocka_unit_test(test_a_short_outage_repeats_nothing),
        cmocka_unit_test(test_a_client_that_has_closed_its_side_gets_nil),
        cmocka_unit_test(test_rights_are_checked_again_before_delivery),
        cmocka_unit_test(test_a_timeout_waits_for_stale_copies),
        cmocka_unit_test(test_a_pop_sees_no_expiry_that_a_write_in_flight_prevents),
        cmocka_unit_test(test_a_pop_times_out_if_the_write_in_flight_prevents_no_expiry),
        cmocka_unit_test(test_a_lagging_pbft_node_reports_a_wrong_type),
        cmocka_unit_test(test_a_later_write_of_another_type_ends_no_wait_under_pbft),
        cmocka_unit_test(test_a_pop_that_saw_another_type_passes_no_older_waiter),
        cmocka_unit_test(test_a_pop_does_not_wait_for_a_key_that_was_never_empty),
        cmocka_unit_test(test_a_type_check_in_flight_does_not_reorder_other_waiters),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
