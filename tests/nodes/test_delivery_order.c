/* Tests that claims take only what their replies hold, and that messages keep their order when they are given back. It
 * runs one node in virtual time. */
#include "one_node.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/queue_node/group_queue.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { ADMIN = 1, FIRST = 2, SECOND = 3, LARGE = 100000, N_LARGE = 30, N_SMALL = 60, REPLY_BYTES = 2200000 };

#define CONSUME "QUEUE.CONSUME t GROUP g CONSUMER c"
#define OTHER "QUEUE.CONSUME t GROUP g CONSUMER other"

static struct one_node o;

static void connect_all(void)
{
    for (conn_id_t id = ADMIN; id <= SECOND; id++) {
        one_open(&o, id, DOOR_RESP);
    }
    one_run(&o, 1000);
}

static void set_options(struct node_options *options)
{
    options->groups = 1;
}

static void start(void)
{
    one_options = set_options;
    one_start(&o, 1);
    connect_all();
    assert_string_equal(one_ask(&o, ADMIN, "QUEUE.CREATE t PARTITIONS 1 VISIBILITY 3600000 BACKOFF 0"), "+OK\r\n");
}

static int end(void **state)
{
    (void)state;
    one_stop(&o);
    return 0;
}

static void publish(int count, int bytes, const char *option, const char *value)
{
    struct buf b = {0};
    buf_printf(&b, "*5\r\n$13\r\nQUEUE.PUBLISH\r\n$1\r\nt\r\n$%d\r\n%*s\r\n$%zu\r\n%s\r\n$%zu\r\n%s\r\n", bytes, bytes,
               "", strlen(option), option, strlen(value), value);
    buf_put_u8(&b, 0);
    for (int i = 0; i < count; i++) {
        one_send(&o, ADMIN, (const char *)b.ptr);
        one_run(&o, 2);
        assert_int_equal(one_take(&o, ADMIN)[0], '$');
    }
    buf_fini(&b);
}

static void publish_mixed(const char *option, const char *value)
{
    for (int i = 0; i < N_LARGE; i++) {
        publish(N_SMALL / N_LARGE, 10, option, value);
        publish(1, LARGE, option, value);
    }
}

static struct queue_sm_stats stats(void)
{
    struct queue_sm_stats s;
    queue_sm_stats(queue_machine(&o.node->groups[0])->sm, &s);
    return s;
}

/* The messages of publish_mixed() need two replies, and none is given back. */
static void assert_two_replies(const char *consume)
{
    uint64_t before = stats().delivered;
    for (int i = 0; i < 2; i++) {
        one_send(&o, FIRST, consume);
        one_send(&o, FIRST, " COUNT 1000\r\n");
        one_run(&o, 20);
        assert_in_range(o.conns[FIRST].out.len, LARGE, REPLY_BYTES);
        buf_clear(&o.conns[FIRST].out);
    }
    assert_int_equal(stats().delivered - before, N_LARGE + N_SMALL);
    assert_int_equal(stats().nacked, 0);
}

static void small_redeliveries_share_a_reply(void **state)
{
    (void)state;
    start();
    publish(N_SMALL, 10, "KEY", "k");
    for (int i = 0; i < 2; i++) {
        assert_memory_equal(one_ask(&o, FIRST, CONSUME " COUNT 100 VISIBILITY 100"), "*60\r\n", 5);
        one_run(&o, 1000);
    }
}

static void every_kind_of_message_is_claimed_by_size(void **state)
{
    (void)state;
    start();
    publish_mixed("PRIORITY", "2");
    assert_two_replies(CONSUME " VISIBILITY 1000");
    one_run(&o, 2000);
    assert_two_replies(CONSUME);
    assert_two_replies("QUEUE.CONSUME t GROUP late CONSUMER c");
    publish_mixed("KEY", "k");
    assert_two_replies(CONSUME);
    publish_mixed("DELAY", "1000");
    assert_string_equal(one_ask(&o, FIRST, CONSUME), "*0\r\n");
    one_run(&o, 2000);
    assert_two_replies(CONSUME);
}

static void assert_delivery(const char *reply, int offset, int deliveries)
{
    char text[40];
    snprintf(text, sizeof text, "t:0:%d\r\n", offset);
    assert_non_null(strstr(reply, text));
    snprintf(text, sizeof text, "deliveries\r\n:%d\r\n", deliveries);
    assert_non_null(strstr(reply, text));
}

/* Leaves an uncommitted claim of FIRST for two of three messages. */
static void begin_claim(void)
{
    start();
    assert_string_equal(one_ask(&o, ADMIN, "QUEUE.ALTER t MAXDELIVER 1"), "+OK\r\n");
    assert_string_equal(one_ask(&o, FIRST, CONSUME " SHARED"), "*0\r\n");
    assert_string_equal(one_ask(&o, SECOND, OTHER " SHARED"), "*0\r\n");
    publish(3, 10, "KEY", "k");
    o.slow_disk = true;
    assert_string_equal(one_ask(&o, FIRST, CONSUME " SHARED COUNT 2 BLOCK 0"), "");
}

static const char *commit(void)
{
    one_disk_catches_up(&o);
    one_run(&o, 100);
    return one_take(&o, SECOND);
}

static void a_later_claim_waits_for_a_give_back(void **state)
{
    (void)state;
    begin_claim();
    one_close(&o, FIRST);
    assert_string_equal(one_ask(&o, SECOND, OTHER " SHARED"), "");
    assert_delivery(commit(), 0, 1);
    assert_delivery(one_ask(&o, SECOND, OTHER " SHARED"), 1, 1);
}

static void a_message_that_was_passed_is_redelivered_without_losing_an_attempt(void **state)
{
    (void)state;
    begin_claim();
    assert_string_equal(one_ask(&o, SECOND, OTHER " SHARED"), "");
    one_close(&o, FIRST);
    assert_delivery(commit(), 2, 1);
    assert_delivery(one_ask(&o, SECOND, OTHER " SHARED"), 0, 2);
    assert_delivery(one_ask(&o, SECOND, OTHER " SHARED VISIBILITY 100"), 1, 2);
    one_run(&o, 1000);
    assert_int_equal(stats().dead, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(small_redeliveries_share_a_reply, end),
        cmocka_unit_test_teardown(every_kind_of_message_is_claimed_by_size, end),
        cmocka_unit_test_teardown(a_later_claim_waits_for_a_give_back, end),
        cmocka_unit_test_teardown(a_message_that_was_passed_is_redelivered_without_losing_an_attempt, end),
    };
    return cmocka_run_group_tests_name("delivery_order", tests, NULL, NULL);
}
