/* Tests blocked readers of streams and topics whose node loses contact with the leader. */
#include "four_nodes.h"

#include "nodes/base_node/groups.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

static int leader_of(struct four *f)
{
    int leader = 0;
    while (!group_leads(&four_node(f, leader)->groups[0])) {
        leader++;
    }
    return leader;
}

/* The node waits by polling the leader, so the outage is tried at every point of a poll. */
static void test_a_blocked_xread_survives_a_short_outage(void **state)
{
    (void)state;
    for (uint64_t blocked_ms = 50; blocked_ms < 2500; blocked_ms += 400) {
        struct four *f = four_start_raft();
        four_run(f, 10000); /* The first leader hands over to the preferred one. */
        int reader = (leader_of(f) + 1) % FOUR;
        assert_string_equal(four_ask(f, reader, 0, "XADD s 1-1 f v"), "$3\r\n1-1\r\n");
        four_send(f, reader, 1, "XREAD BLOCK 0 STREAMS s 1-1");
        four_run(f, blocked_ms);
        four_cut(f, reader, true);
        four_run(f, 1000);
        four_cut(f, reader, false);
        four_run(f, 10000);
        assert_string_equal(four_take(f, reader, 1), "");

        assert_string_equal(four_ask(f, reader, 0, "XADD s 2-1 f v"), "$3\r\n2-1\r\n");
        four_run(f, 100);
        assert_non_null(strstr(four_take(f, reader, 1), "2-1"));
        four_stop(f);
    }
}

static void shorten_polls(int n, struct node_options *options)
{
    (void)n;
    options->request_timeout_ms = 200;
    options->sim_checks = false;
}

static void remove_entries_at_every_point_of_a_poll(struct four *f)
{
    four_run(f, 10000);
    int leader = leader_of(f), reader = (leader + 1) % FOUR;
    for (uint64_t blocked_ms = 40; blocked_ms < 200; blocked_ms++) {
        four_send(f, reader, 1, "XREAD BLOCK 0 STREAMS t s 0 0");
        four_run(f, blocked_ms);
        four_send(f, leader, 0, "XADD s 1-1 f v\r\nXADD t 2-2 f v\r\nDEL s t");
        four_run(f, 40);
        assert_non_null(strstr(four_take(f, reader, 1), "1-1"));
    }
    four_stop(f);
}

static void test_no_entry_is_missed_between_two_polls(void **state)
{
    (void)state;
    remove_entries_at_every_point_of_a_poll(four_start_raft_with(shorten_polls));
    remove_entries_at_every_point_of_a_poll(four_start_with(shorten_polls));
}

static void test_streams_that_are_created_together_are_read_together(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    four_send(f, 1, 1, "XREAD BLOCK 0 STREAMS t s $ $");
    four_run(f, 1000);
    four_send(f, 0, 0, "MULTI\r\nXADD s 1-1 f v\r\nXADD t 2-2 f v\r\nEXEC");
    four_run(f, 1000);
    assert_memory_equal(four_take(f, 1, 1), "*2\r\n", 4);
    four_stop(f);
}

/* Each reads the stream `s` or the topic `q` with a timeout. */
static const char *const POLLS[] = {"XREAD BLOCK 200 STREAMS s 0", "XREADGROUP GROUP g c BLOCK 200 STREAMS s >",
                                    "QUEUE.CONSUME q GROUP g CONSUMER c BLOCK 200"};
enum { N_POLLS = sizeof POLLS / sizeof POLLS[0] };

/* Cuts off a follower at which all POLLS have found nothing, publishes through the leader, and sends the POLLS again,
 * each on its own connection. Returns that follower once their BLOCK has expired. */
static int poll_at_a_node_that_is_cut_off(struct four *f)
{
    four_run(f, 10000);
    int leader = leader_of(f), reader = (leader + 1) % FOUR;
    assert_string_equal(four_ask(f, leader, 0, "XGROUP CREATE s g $ MKSTREAM"), "+OK\r\n");
    four_ask(f, leader, 0, "QUEUE.CREATE q PARTITIONS 1");
    for (int i = 0; i < N_POLLS; i++) {
        assert_string_equal(four_ask(f, reader, i, POLLS[i]), i < 2 ? "*-1\r\n" : "*0\r\n");
    }
    four_cut(f, reader, true);
    assert_string_equal(four_ask(f, leader, 0, "XADD s 1-1 f job"), "$3\r\n1-1\r\n");
    assert_non_null(strstr(four_ask(f, leader, 0, "QUEUE.PUBLISH q job"), "q:0:"));
    for (int i = 0; i < N_POLLS; i++) {
        four_send(f, reader, i, POLLS[i]);
    }
    four_run(f, 300);
    return reader;
}

static void expect_from_all_polls(struct four *f, int reader, const char *of_redis, const char *of_queue)
{
    int wrong = 0;
    for (int i = 0; i < N_POLLS; i++) {
        const char *reply = four_take(f, reader, i);
        if (strstr(reply, POLLS[i][0] == 'X' ? of_redis : of_queue) == NULL) {
            print_error("%s: %s\n", POLLS[i], reply);
            wrong++;
        }
    }
    assert_int_equal(wrong, 0);
}

static void test_a_poll_that_reaches_no_leader_fails(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    int reader = poll_at_a_node_that_is_cut_off(f);
    four_run(f, four_node(f, reader)->opt.request_timeout_ms);
    expect_from_all_polls(f, reader, "-NOREPLICAS ", "-NOQUORUM ");
    four_stop(f);
}

static void test_a_poll_that_expires_in_a_short_outage_gets_its_message(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    int reader = poll_at_a_node_that_is_cut_off(f);
    four_cut(f, reader, false);
    four_run(f, 3000);
    expect_from_all_polls(f, reader, "job", "job");
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_streams_that_are_created_together_are_read_together),
        cmocka_unit_test(test_no_entry_is_missed_between_two_polls),
        cmocka_unit_test(test_a_blocked_xread_survives_a_short_outage),
        cmocka_unit_test(test_a_poll_that_reaches_no_leader_fails),
        cmocka_unit_test(test_a_poll_that_expires_in_a_short_outage_gets_its_message),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
