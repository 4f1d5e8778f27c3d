/* Tests queue and stream consumers on one node, in virtual time: how many log entries blocked consumers cause, and what
 * happens to consumers that stop polling. */
#include "one_node.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { ADMIN = 1, HANGS = 2, WORKS = 3, FIRST_WORKER = 10, WORKERS = 100, MEMBER_TTL_MS = 10000 };

static int begin(void **state)
{
    static struct one_node o;
    one_start(&o, 1);
    for (conn_id_t id = ADMIN; id <= WORKS; id++) {
        one_open(&o, id, DOOR_RESP);
    }
    one_run(&o, 1000);
    *state = &o;
    return 0;
}

static int end(void **state)
{
    one_stop(*state);
    return 0;
}

static uint64_t log_entries(const struct one_node *o)
{
    return node_applied(o->node, 0) + node_applied(o->node, 1);
}

/* Blocks `count` workers in the command "<before><number><after>", where the number is taken modulo `names`. */
static void block_workers(struct one_node *o, uint32_t count, uint32_t names, const char *before, const char *after)
{
    char command[160];
    for (uint32_t i = 0; i < count; i++) {
        snprintf(command, sizeof command, "%s%u%s\r\n", before, i % names, after);
        one_open(o, FIRST_WORKER + i, DOOR_RESP);
        one_send(o, FIRST_WORKER + i, command);
    }
    one_run(o, 100);
}

/* Returns how many workers have received a reply that contains the text since the last call. */
static uint32_t workers_with(struct one_node *o, const char *text)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < WORKERS; i++) {
        count += strstr(one_take(o, FIRST_WORKER + i), text) != NULL;
    }
    return count;
}

/* Returns the number of log entries that a command and its consequences write. */
static uint64_t entries_of(struct one_node *o, const char *command)
{
    uint64_t before = log_entries(o);
    one_ask(o, ADMIN, command);
    return log_entries(o) - before;
}

/* One entry adds the member, and one recreates the position in case XGROUP DESTROY has deleted it. */
static void a_further_member_of_a_topic_with_one_partition_joins_in_two_entries(void **state)
{
    struct one_node *o = *state;
    one_ask(o, ADMIN, "QUEUE.CREATE q PARTITIONS 1");
    one_ask(o, ADMIN, "QUEUE.JOIN q GROUP g CONSUMER first SHARED");
    assert_int_equal(entries_of(o, "QUEUE.JOIN q GROUP g CONSUMER second SHARED"), 2);
}

static void an_xadd_wakes_the_worker_that_has_waited_longest(void **state)
{
    struct one_node *o = *state;
    one_ask(o, ADMIN, "XGROUP CREATE s g $ MKSTREAM");
    block_workers(o, WORKERS, WORKERS, "XREADGROUP GROUP g c", " BLOCK 0 STREAMS s >");
    for (uint32_t i = 0; i < 5; i++) {
        assert_int_equal(entries_of(o, "XADD s * f job"), 2);
        assert_non_null(strstr(one_take(o, FIRST_WORKER + i), "job"));
        assert_int_equal(workers_with(o, "job"), 0);
    }
}

static void a_publish_wakes_one_connection_of_a_consumer(void **state)
{
    struct one_node *o = *state;
    one_ask(o, ADMIN, "QUEUE.CREATE q PARTITIONS 3");
    block_workers(o, WORKERS, 1, "QUEUE.CONSUME q GROUP g CONSUMER c", " BLOCK 0");
    assert_int_equal(entries_of(o, "QUEUE.PUBLISH q job"), 2);
    assert_int_equal(workers_with(o, "job"), 1);
}

static void every_consumer_group_gets_the_message(void **state)
{
    struct one_node *o = *state;
    one_ask(o, ADMIN, "XGROUP CREATE s g0 $ MKSTREAM");
    one_ask(o, ADMIN, "XGROUP CREATE s g1 $");
    block_workers(o, WORKERS, 2, "XREADGROUP GROUP g", " c BLOCK 0 STREAMS s >");
    assert_int_equal(entries_of(o, "XADD s * f job"), 3);
    assert_int_equal(workers_with(o, "job"), 2);
}

/* Seven messages need three workers that take three each, however the messages become available. */
static void a_burst_wakes_as_many_workers_as_it_needs(void **state)
{
    struct one_node *o = *state;
    one_ask(o, ADMIN, "QUEUE.CREATE q PARTITIONS 1");
    block_workers(o, WORKERS, 1, "QUEUE.CONSUME q GROUP g CONSUMER c", " COUNT 3 BLOCK 0");
    assert_int_equal(entries_of(o, "QUEUE.PUBLISHBATCH q 7 job job job job job job job"), 1 + 3);
    assert_int_equal(workers_with(o, "job"), 3);

    uint64_t before = log_entries(o);
    one_ask(o, ADMIN, "QUEUE.PUBLISHBATCH q 7 late late late late late late late DELAY 200");
    one_run(o, 500);
    assert_int_equal(workers_with(o, "late"), 3);
    assert_in_range(log_entries(o) - before, 1, 10);
}

static void a_transaction_wakes_one_worker(void **state)
{
    struct one_node *o = *state;
    one_ask(o, ADMIN, "XGROUP CREATE s g $ MKSTREAM");
    block_workers(o, WORKERS, WORKERS, "XREADGROUP GROUP g c", " BLOCK 0 STREAMS s >");
    assert_int_equal(entries_of(o, "MULTI\r\nXADD s * f job\r\nEXEC"), 2);
    assert_int_equal(workers_with(o, "job"), 1);
}

static void the_next_worker_gets_the_message_of_one_that_disconnects(void **state)
{
    struct one_node *o = *state;
    one_ask(o, ADMIN, "XGROUP CREATE s g $ MKSTREAM");
    block_workers(o, 3, 3, "XREADGROUP GROUP g c", " BLOCK 0 STREAMS s >");
    o->slow_disk = true;
    one_ask(o, ADMIN, "XADD s * f job");
    one_close(o, FIRST_WORKER); /* Its claim is in the log already. */
    one_disk_catches_up(o);
    one_run(o, 100);
    assert_non_null(strstr(one_take(o, FIRST_WORKER + 1), "job"));
}

static void all_workers_learn_that_their_group_is_gone(void **state)
{
    struct one_node *o = *state;
    one_ask(o, ADMIN, "XGROUP CREATE s g $ MKSTREAM");
    block_workers(o, WORKERS, WORKERS, "XREADGROUP GROUP g c", " BLOCK 0 STREAMS s >");
    one_ask(o, ADMIN, "XGROUP DESTROY s g");
    assert_int_equal(workers_with(o, "-NOGROUP"), WORKERS);
}

static bool is_member(struct one_node *o, const char *consumer)
{
    return strstr(one_ask(o, ADMIN, "QUEUE.GROUPS q MEMBERS g"), consumer) != NULL;
}

static void a_consumer_that_hangs_loses_its_partition(void **state)
{
    struct one_node *o = *state;
    one_ask(o, ADMIN, "QUEUE.CREATE q PARTITIONS 1 VISIBILITY 1000");
    one_ask(o, ADMIN, "QUEUE.PUBLISH q job");
    assert_non_null(strstr(one_ask(o, HANGS, "QUEUE.CONSUME q GROUP g CONSUMER hangs"), "job"));
    one_send(o, WORKS, "QUEUE.CONSUME q GROUP g CONSUMER works BLOCK 0\r\n");
    one_run(o, 19000);
    assert_string_equal(one_take(o, WORKS), "");
    one_run(o, 2000 + MEMBER_TTL_MS);
    assert_non_null(strstr(one_take(o, WORKS), "job"));
    assert_false(is_member(o, "hangs"));

    assert_string_equal(one_ask(o, HANGS, "QUEUE.CONSUME q GROUP g CONSUMER hangs"), "*0\r\n");
    assert_true(is_member(o, "hangs"));
}

static void a_consumer_has_its_whole_visibility_time(void **state)
{
    struct one_node *o = *state;
    one_ask(o, HANGS, "QUEUE.CONSUME q GROUP g CONSUMER slow VISIBILITY 90000");
    one_run(o, 89000);
    assert_true(is_member(o, "slow"));
    one_run(o, 2000 + MEMBER_TTL_MS);
    assert_false(is_member(o, "slow"));
}

static void maxpoll_sets_the_bound(void **state)
{
    struct one_node *o = *state;
    one_ask(o, HANGS, "QUEUE.JOIN q GROUP g CONSUMER quick TTL 300 MAXPOLL 1000");
    one_ask(o, WORKS, "QUEUE.CONSUME q GROUP g CONSUMER patient MAXPOLL 60000");
    one_run(o, 900);
    assert_true(is_member(o, "quick"));
    one_run(o, 600);
    assert_false(is_member(o, "quick"));
    one_run(o, 55000);
    assert_true(is_member(o, "patient"));
    assert_memory_equal(one_ask(o, HANGS, "QUEUE.CONSUME q GROUP g CONSUMER c MAXPOLL 0"), "-ERR", 4);
}

/* The time between polls begins when a poll ends, and a receipt outlives the membership. */
static void waiting_in_a_poll_does_not_count(void **state)
{
    struct one_node *o = *state;
    one_ask(o, ADMIN, "QUEUE.CREATE q PARTITIONS 1 VISIBILITY 60000");
    one_ask(o, HANGS, "QUEUE.JOIN q GROUP g CONSUMER waits TTL 300 MAXPOLL 1000");
    one_send(o, HANGS, "QUEUE.CONSUME q GROUP g CONSUMER waits BLOCK 0\r\n");
    one_run(o, 5000);
    one_ask(o, ADMIN, "QUEUE.PUBLISH q job");
    const char *receipt = strstr(one_take(o, HANGS), "\n0-");
    assert_non_null(receipt);
    char ack[96];
    snprintf(ack, sizeof ack, "QUEUE.ACK q GROUP g %.*s", (int)strcspn(receipt + 1, "\r"), receipt + 1);
    one_run(o, 900);
    assert_true(is_member(o, "waits"));
    one_run(o, 600);
    assert_false(is_member(o, "waits"));
    assert_string_equal(one_ask(o, HANGS, ack), ":1\r\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_further_member_of_a_topic_with_one_partition_joins_in_two_entries, begin,
                                        end),
        cmocka_unit_test_setup_teardown(an_xadd_wakes_the_worker_that_has_waited_longest, begin, end),
        cmocka_unit_test_setup_teardown(a_publish_wakes_one_connection_of_a_consumer, begin, end),
        cmocka_unit_test_setup_teardown(every_consumer_group_gets_the_message, begin, end),
        cmocka_unit_test_setup_teardown(a_burst_wakes_as_many_workers_as_it_needs, begin, end),
        cmocka_unit_test_setup_teardown(a_transaction_wakes_one_worker, begin, end),
        cmocka_unit_test_setup_teardown(the_next_worker_gets_the_message_of_one_that_disconnects, begin, end),
        cmocka_unit_test_setup_teardown(all_workers_learn_that_their_group_is_gone, begin, end),
        cmocka_unit_test_setup_teardown(a_consumer_that_hangs_loses_its_partition, begin, end),
        cmocka_unit_test_setup_teardown(a_consumer_has_its_whole_visibility_time, begin, end),
        cmocka_unit_test_setup_teardown(maxpoll_sets_the_bound, begin, end),
        cmocka_unit_test_setup_teardown(waiting_in_a_poll_does_not_count, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
