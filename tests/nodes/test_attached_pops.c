/* Tests that a waiting client is served in the entry that brings its element, and that the pops which the leader
 * attaches to entries for this purpose keep the order of the waiters and lose no element. */
#include "four_nodes.h"
#include "one_node.h"

#include "nodes/base_node/groups.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define POPPED(element) "*2\r\n$1\r\nq\r\n$1\r\n" element "\r\n"

static struct four *f;
static int leader, follower;

static int start(void **state)
{
    (void)state;
    f = four_start_raft();
    four_run(f, 10000); /* The first leader hands over to the preferred one. */
    for (leader = 0; !group_leads(&four_node(f, leader)->groups[0]);) {
        leader++;
    }
    follower = (leader + 1) % FOUR;
    return 0;
}

static int stop(void **state)
{
    (void)state;
    four_stop(f);
    return 0;
}

static void send_and_run(int n, int conn, const char *command)
{
    four_send(f, n, conn, command);
    four_run(f, 20);
}

static void stall_logs(bool stalled)
{
    for (int i = 0; i < FOUR; i++) {
        four_stall_log(f, i, stalled);
    }
    four_run(f, 20);
}

static uint64_t applied(void)
{
    return four_node(f, leader)->groups[0].applied;
}

/* Checks that the pipeline `push` takes one entry, and that `pop` gets `reply` although the pipeline ends with DEL. */
static void check_one_entry(const char *pop, const char *push, const char *reply)
{
    char pipeline[256];
    snprintf(pipeline, sizeof pipeline, "%s\r\nDEL q", push);
    for (int i = 0; i < 2; i++) {
        send_and_run(i == 0 ? leader : follower, 1, pop);
        four_run(f, 100); /* The command confirms the connection's previous pop. */
        uint64_t before = applied();
        send_and_run(i == 0 ? follower : leader, 0, pipeline);
        assert_string_equal(four_take(f, i == 0 ? leader : follower, 1), reply);
        assert_int_equal(applied(), before + 1);
        four_run(f, 2000);
    }
}

static void test_every_pop_is_served_in_the_entry_of_the_push(void **state)
{
    (void)state;
    const char *member = "*3\r\n$1\r\nq\r\n$1\r\na\r\n$1\r\n1\r\n";
    check_one_entry("BLPOP other q 0", "RPUSH q a b", POPPED("a"));
    check_one_entry("BRPOP q 0", "RPUSH q a b", POPPED("b"));
    check_one_entry("BLMPOP 0 1 q LEFT COUNT 5", "RPUSH q a b", "*2\r\n$1\r\nq\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n");
    check_one_entry("BLMOVE q to LEFT LEFT 0", "RPUSH q a b", "$1\r\na\r\n");
    check_one_entry("BRPOPLPUSH q to 0", "RPUSH q a b", "$1\r\nb\r\n");
    check_one_entry("BZPOPMIN q 0", "ZADD q 1 a 2 b", member);
    check_one_entry("BZPOPMAX q 0", "ZADD q 1 a 0 b", member);
    check_one_entry("BZMPOP 0 1 q MIN", "ZADD q 1 a", "*2\r\n$1\r\nq\r\n*1\r\n*2\r\n$1\r\na\r\n$1\r\n1\r\n");
}

static void test_every_push_serves_in_its_own_entry(void **state)
{
    (void)state;
    check_one_entry("BLPOP q 0", "RPUSH from a\r\nLMOVE from q LEFT LEFT", POPPED("a"));
    check_one_entry("BLPOP q 0", "RPUSH from a\r\nRENAME from q", POPPED("a"));
    check_one_entry("BLPOP q 0", "SADD set a\r\nSORT set ALPHA STORE q", POPPED("a"));
    check_one_entry("BLPOP q 0", "EVAL \"redis.call('RPUSH', KEYS[1], 'a')\" 1 q", POPPED("a"));
    check_one_entry("BLPOP q 0", "EVAL \"redis.call('RPUSH', 'q', 'a')\" 0", POPPED("a"));
    check_one_entry("BLPOP q 0", "SET q string\r\nDEL q\r\nZADD q 1 b\r\nDEL q\r\nRPUSH q a", POPPED("a"));
}

static void test_a_transaction_ends_before_its_waiter_is_served(void **state)
{
    (void)state;
    send_and_run(follower, 1, "BLPOP q 0");
    send_and_run(leader, 0, "MULTI\r\nRPUSH q a\r\nDEL q\r\nEXEC");
    assert_string_equal(four_take(f, follower, 1), "");
    uint64_t before = applied();
    send_and_run(leader, 0, "MULTI\r\nLPUSH q a\r\nLPUSH q b\r\nEXEC");
    assert_string_equal(four_take(f, follower, 1), POPPED("b"));
    assert_int_equal(applied(), before + 1);
}

static void test_a_move_serves_the_waiter_of_its_destination(void **state)
{
    (void)state;
    send_and_run(follower, 1, "BLPOP q 0");
    send_and_run(follower, 2, "BLMOVE from q LEFT LEFT 0");
    uint64_t before = applied();
    send_and_run(leader, 0, "RPUSH from a");
    assert_int_equal(applied(), before + 1);
    assert_string_equal(four_take(f, follower, 2), "$1\r\na\r\n");
    assert_string_equal(four_take(f, follower, 1), POPPED("a"));
}

/* The first entry names the key and adds nothing, so the waiters must be attached to the later ones as well. */
static void test_entries_in_flight_serve_the_waiters_in_order(void **state)
{
    (void)state;
    for (int conn = 0; conn < 3; conn++) {
        send_and_run(follower, conn, "BLPOP q 0");
    }
    uint64_t before = applied();
    stall_logs(true);
    send_and_run(leader, 0, "SET key 1\r\nLPUSHX q x");
    send_and_run((leader + 2) % FOUR, 0, "RPUSH q a");
    send_and_run((leader + 3) % FOUR, 0, "RPUSH q b");
    stall_logs(false);
    assert_string_equal(four_take(f, follower, 0), POPPED("a"));
    assert_string_equal(four_take(f, follower, 1), POPPED("b"));
    assert_string_equal(four_take(f, follower, 2), "");
    assert_int_equal(applied(), before + 3);
}

static void check_timeout_in_flight(const char *write, const char *reply)
{
    send_and_run(follower, 1, "BLPOP q 0.06");
    stall_logs(true);
    send_and_run(leader, 0, write);
    four_run(f, 40);
    assert_string_equal(four_take(f, follower, 1), "");
    stall_logs(false);
    assert_string_equal(four_take(f, follower, 1), reply);
}

static void test_a_timeout_waits_for_an_entry_that_may_serve_the_client(void **state)
{
    (void)state;
    check_timeout_in_flight("RPUSH q a", POPPED("a"));
    check_timeout_in_flight("SET key 1\r\nLPUSHX q a", "*-1\r\n");
}

static void test_an_element_goes_back_if_its_client_leaves_during_the_commit(void **state)
{
    (void)state;
    send_and_run(follower, 1, "BLPOP q 0");
    stall_logs(true);
    send_and_run(leader, 0, "RPUSH q a");
    four_close(f, follower, 1);
    four_run(f, 20);
    stall_logs(false);
    four_run(f, 100);
    assert_string_equal(four_ask(f, follower, 0, "LLEN q"), ":1\r\n");
}

/* The flush deletes the handover, by which the last entry would know that the waiter has been served. */
static void test_a_flush_between_two_pushes_moves_one_element(void **state)
{
    (void)state;
    send_and_run(follower, 1, "BLMOVE q to LEFT LEFT 0");
    /* The first push is durable on two followers, so the leader's own disk commits only that entry. */
    four_stall_log(f, leader, true);
    four_stall_log(f, follower, true);
    send_and_run(leader, 0, "RPUSH q a");
    stall_logs(true);
    send_and_run((leader + 2) % FOUR, 0, "FLUSHDB");
    send_and_run((leader + 3) % FOUR, 0, "RPUSH q b");
    four_stall_log(f, leader, false);
    four_run(f, 20);
    assert_string_equal(four_take(f, follower, 1), "$1\r\na\r\n");
    stall_logs(false);
    four_run(f, 100);
    assert_string_equal(four_ask(f, follower, 0, "LLEN q"), ":1\r\n");
    assert_string_equal(four_ask(f, follower, 0, "LLEN to"), ":0\r\n");
}

static void test_a_move_to_another_type_fails_and_leaves_the_element_to_the_next(void **state)
{
    (void)state;
    send_and_run(leader, 1, "SET to string");
    send_and_run(follower, 1, "BLMOVE q to LEFT LEFT 0");
    send_and_run(follower, 2, "BLPOP q 0");
    send_and_run(leader, 0, "RPUSH q a");
    four_run(f, 20);
    assert_memory_equal(four_take(f, follower, 1), "-WRONGTYPE", 10);
    assert_string_equal(four_take(f, follower, 2), POPPED("a"));
}

static void one_group(struct node_options *options)
{
    options->groups = 1;
    options->sim_checks = false; /* They would visit every connection after every event. */
}

/* `count` clients wait, all for the key q or each for its own. `push` then fills q with as many elements, or fills the
 * key `from`, which is renamed. Checks how many are `left` after its entry, and that all waiters of q are served in
 * their order in the end. */
static void check_left_over(int count, bool own_keys, const char *push, int left)
{
    static struct one_node o;
    const conn_id_t pusher = ONE_CONNS_MAX;
    struct buf text = {0};
    char line[128];
    one_options = one_group;
    one_start(&o, 1);
    one_run(&o, 1000);
    buf_append_str(&text, "MULTI");
    for (int i = 1; i <= count; i++) {
        snprintf(line, sizeof line, own_keys && i > 1 ? "BLPOP q%d 0\r\n" : "BLPOP q 0\r\n", i);
        one_open(&o, i, DOOR_RESP);
        one_send(&o, i, line);
        buf_printf(&text, "%s%s %d", i % 100 == 1 ? "\r\n" : "", i % 100 == 1 ? push : "", i);
    }
    one_run(&o, 10);
    buf_printf(&text, "\r\nEXEC\r\n%sLLEN q\r\n%c", strstr(push, "from") != NULL ? "RENAME from q\r\n" : "", 0);
    one_open(&o, pusher, DOOR_RESP);
    one_send(&o, pusher, (const char *)text.ptr);
    one_run(&o, 100);
    snprintf(line, sizeof line, ":%d\r\n", left);
    assert_string_equal(strrchr(one_take(&o, pusher), ':'), line);
    for (int i = 1; i <= (own_keys ? 1 : count); i++) {
        snprintf(line, sizeof line, "*2\r\n$1\r\nq\r\n$%d\r\n%d\r\n", snprintf(NULL, 0, "%d", i), i);
        assert_string_equal(one_take(&o, i), line);
    }
    buf_fini(&text);
    one_stop(&o);
}

static void test_waiters_beyond_the_bounds_are_served_by_later_entries(void **state)
{
    (void)state;
    const char *undeclared = "EVAL \"redis.call('RPUSH', 'q', 1)\" 0";
    check_left_over(1024, false, "RPUSH q", 0);
    check_left_over(1025, false, "RPUSH q", 1);
    check_left_over(16, false, "RPUSH from", 0);
    check_left_over(17, false, "RPUSH from", 1);
    check_left_over(16, true, undeclared, 0);
    check_left_over(17, true, undeclared, 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, start, stop)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_every_pop_is_served_in_the_entry_of_the_push),
        TEST(test_every_push_serves_in_its_own_entry),
        TEST(test_a_transaction_ends_before_its_waiter_is_served),
        TEST(test_a_move_serves_the_waiter_of_its_destination),
        TEST(test_entries_in_flight_serve_the_waiters_in_order),
        TEST(test_a_timeout_waits_for_an_entry_that_may_serve_the_client),
        TEST(test_an_element_goes_back_if_its_client_leaves_during_the_commit),
        TEST(test_a_flush_between_two_pushes_moves_one_element),
        TEST(test_a_move_to_another_type_fails_and_leaves_the_element_to_the_next),
        cmocka_unit_test(test_waiters_beyond_the_bounds_are_served_by_later_entries),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
