/* Tests that identical blocking pops in a pipeline share a log entry, and still behave as if they ran one by one. */
#include "four_nodes.h"

#include "nodes/base_node/groups.h"
#include "nodes/keyspace/blocking/blocking.h"
#include "nodes/node_state.h"
#include "utils/prng.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define BULK(letter) "$1\r\n" letter "\r\n"
#define POPPED(letter) "*2\r\n" BULK("q") BULK(letter)
#define NIL "*-1\r\n"
#define MOVE "BLMOVE q to LEFT RIGHT 0"

enum { WORKER = 1 }; /* the connection that pops */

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
    four_ask(f, leader, 0, "RPUSH q a b c");
    return 0;
}

static int stop(void **state)
{
    (void)state;
    four_stop(f);
    return 0;
}

static void send_copies(int n, const char *command, int count)
{
    struct buf text = {0};
    for (int i = 0; i < count; i++) {
        buf_printf(&text, "%s\r\n", command);
    }
    text.ptr[text.len - 2] = '\0';
    four_send(f, n, WORKER, (const char *)text.ptr);
    buf_fini(&text);
}

static const char *replies_after(uint64_t ms)
{
    four_run(f, ms);
    return four_take(f, follower, WORKER);
}

static const char *ask(const char *command)
{
    return four_ask(f, follower, 0, command);
}

static void stall_logs(bool stalled)
{
    for (int i = 0; i < FOUR; i++) {
        four_stall_log(f, i, stalled);
    }
}

static int occurrences(const char *text, const char *part)
{
    int count = 0;
    for (; (text = strstr(text, part)) != NULL; text++) {
        count++;
    }
    return count;
}

static void test_a_long_pipeline_takes_few_entries(void **state)
{
    (void)state;
    uint64_t before = four_node(f, leader)->groups[0].applied;
    send_copies(follower, "BLMOVE q q LEFT RIGHT 0", 90);
    assert_int_equal(occurrences(replies_after(2000), BULK("a") BULK("b") BULK("c")), 30);
    assert_in_range(four_node(f, leader)->groups[0].applied - before, 3, 10);
    assert_int_equal(receipts_open_handovers(four_node(f, leader)), 0);
}

static void test_other_commands_keep_their_places(void **state)
{
    (void)state;
    four_send(f, follower, WORKER, "BLPOP q 0\r\nBLPOP q 0\r\nBLPOP r 1\r\nBLPOP r 1\r\nRPUSH r x\r\nBLPOP q 0");
    assert_string_equal(replies_after(900), POPPED("a") POPPED("b"));
    assert_string_equal(replies_after(1000), NIL);
    assert_non_null(strstr(ask("INFO clients"), "blocked_clients:1\r\ntotal_blocking_keys:1\r\n"));
    assert_string_equal(replies_after(1000), NIL ":1\r\n" POPPED("c"));
}

static void test_a_successor_does_not_overtake_a_waiter(void **state)
{
    (void)state;
    send_copies(follower, "BLPOP q 0", 5);
    assert_string_equal(replies_after(100), POPPED("a") POPPED("b") POPPED("c"));
    assert_string_equal(four_ask(f, follower, 2, "BLPOP q 0"), "");
    ask("RPUSH q d e f");
    assert_string_equal(replies_after(100), POPPED("d") POPPED("f"));
    assert_string_equal(four_take(f, follower, 2), POPPED("e"));
}

static void test_a_successor_gets_its_own_error(void **state)
{
    (void)state;
    ask("SET string x");
    send_copies(follower, "BLPOP q string 0", 5);
    const char *replies = replies_after(100);
    assert_ptr_equal(strstr(replies, POPPED("a") POPPED("b") POPPED("c")), replies);
    assert_int_equal(occurrences(replies, "-WRONGTYPE"), 2);
}

static void test_a_long_element_is_not_taken_ahead(void **state)
{
    (void)state;
    ask("EVAL \"redis.call('LSET', 'q', 2, string.rep('x', 70000))\" 0");
    four_hold(f, leader, follower, true);
    send_copies(follower, "BLPOP q 0", 3);
    four_run(f, 20);
    assert_string_equal(four_ask(f, leader, 0, "LLEN q"), ":1\r\n");
}

static void test_all_elements_go_back_if_the_client_leaves(void **state)
{
    (void)state;
    stall_logs(true);
    send_copies(follower, MOVE, 4);
    four_run(f, 20);
    four_close(f, follower, WORKER);
    stall_logs(false);
    four_run(f, 100);
    assert_string_equal(ask("LRANGE q 0 -1"), "*3\r\n" BULK("a") BULK("b") BULK("c"));
    assert_string_equal(ask("LLEN to"), ":0\r\n");
}

/* Returns the command that unblocks the worker. The caller frees it. */
static struct buf unblock_command(void)
{
    struct buf unblock = {0};
    const char *id = four_ask(f, follower, WORKER, "CLIENT ID") + 1;
    buf_printf(&unblock, "CLIENT UNBLOCK %.*s", (int)strlen(id) - 2, id);
    buf_put_u8(&unblock, '\0');
    return unblock;
}

static void test_unblocking_ends_only_the_first_pop(void **state)
{
    (void)state;
    struct buf unblock = unblock_command();
    stall_logs(true);
    send_copies(follower, MOVE, 3);
    four_run(f, 20);
    assert_string_equal(ask((const char *)unblock.ptr), ":1\r\n");
    stall_logs(false);
    assert_string_equal(replies_after(10000), NIL BULK("a") BULK("b"));
    assert_string_equal(ask("LRANGE to 0 -1"), "*2\r\n" BULK("a") BULK("b"));
    buf_fini(&unblock);
}

static void test_unblocking_undoes_moves_whose_result_is_lost(void **state)
{
    (void)state;
    follower = leader; /* The worker's node is about to lose its leadership, and must then build a new WAIT. */
    struct buf unblock = unblock_command();
    stall_logs(true);
    send_copies(follower, MOVE, 3);
    four_run(f, 20);
    assert_string_equal(ask((const char *)unblock.ptr), ":1\r\n");
    four_cut(f, leader, true);
    stall_logs(false);
    four_run(f, 1500);
    four_cut(f, leader, false);
    assert_string_equal(replies_after(10000), NIL BULK("a") BULK("b"));
    assert_string_equal(ask("LRANGE q 0 -1"), "*1\r\n" BULK("c"));
    buf_fini(&unblock);
}

/* Commits two moves, loses their result, and cuts the node `victim` off for `ms`. Returns the replies. */
static const char *lose_result(int victim, uint64_t ms)
{
    four_hold(f, leader, follower, true);
    send_copies(follower, MOVE, 2);
    assert_string_equal(replies_after(20), "");
    assert_string_equal(four_ask(f, leader, 0, "LLEN q"), ":1\r\n");
    four_cut(f, victim, true);
    four_hold(f, leader, follower, false);
    four_run(f, ms);
    four_cut(f, victim, false);
    four_run(f, 10000);
    assert_string_equal(ask("LRANGE q 0 -1"), "*1\r\n" BULK("c"));
    return replies_after(1);
}

static void test_the_next_leader_repeats_all_replies(void **state)
{
    (void)state;
    assert_string_equal(lose_result(leader, 10000), BULK("a") BULK("b"));
}

static void test_every_expired_move_is_uncertain(void **state)
{
    (void)state;
    assert_int_equal(occurrences(lose_result(follower, 8000), "-UNCERTAIN"), 2);
}

/* Short outages expire no handover, so each element must reach exactly one of the workers. */
static void test_outages_lose_and_repeat_nothing(void **state)
{
    (void)state;
    struct prng random;
    prng_init(&random, 1);
    ask("DEL q");
    for (int round = 0; round < 16; round++) {
        int victim = (int)prng_range(&random, 0, FOUR - 1);
        struct buf replies = {0};
        assert_string_equal(ask("RPUSH q a b c d e"), ":5\r\n");
        four_hold(f, victim, (victim + 1) % FOUR, true);
        for (int n = 0; n < FOUR; n++) {
            send_copies(n, round % 2 == 0 ? MOVE : "BLPOP q 0", 3);
            four_run(f, prng_range(&random, 0, 2));
        }
        four_cut(f, victim, true);
        four_hold(f, victim, (victim + 1) % FOUR, false);
        four_run(f, prng_range(&random, 1, 1000));
        four_cut(f, victim, false);
        four_run(f, 3000);
        assert_string_equal(ask("RPUSH q f g h i j k l"), ":7\r\n");
        four_run(f, 7000);
        for (int n = 0; n < FOUR; n++) {
            buf_append_str(&replies, four_take(f, n, WORKER));
        }
        buf_put_u8(&replies, '\0');
        for (char letter[] = "a"; letter[0] <= 'l'; letter[0]++) {
            assert_int_equal(occurrences((const char *)replies.ptr, letter), 1);
        }
        buf_fini(&replies);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, start, stop)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_a_long_pipeline_takes_few_entries),
        TEST(test_other_commands_keep_their_places),
        TEST(test_a_successor_does_not_overtake_a_waiter),
        TEST(test_a_successor_gets_its_own_error),
        TEST(test_a_long_element_is_not_taken_ahead),
        TEST(test_all_elements_go_back_if_the_client_leaves),
        TEST(test_unblocking_ends_only_the_first_pop),
        TEST(test_the_next_leader_repeats_all_replies),
        TEST(test_every_expired_move_is_uncertain),
        TEST(test_outages_lose_and_repeat_nothing),
        TEST(test_unblocking_undoes_moves_whose_result_is_lost),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
