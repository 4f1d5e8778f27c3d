/* Tests stream readers on one node, in virtual time, especially with commands that arrive while a read is being set
 * up. */
#include "one_node.h"

#include "nodes/base_node/requests.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_internal.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

static int begin(void **state)
{
    static struct one_node o;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    one_open(&o, 2, DOOR_RESP);
    one_run(&o, 1000);
    *state = &o;
    return 0;
}

static int end(void **state)
{
    one_stop(*state);
    return 0;
}

/* "$" means the end of the stream when the command arrives, not when the missing streams have been dealt with. */
static void a_reader_misses_nothing_while_streams_are_made_for_it(void **state)
{
    struct one_node *o = *state;
    assert_string_equal(one_ask(o, 2, "XADD b 1-1 f before"), "$3\r\n1-1\r\n");
    o->slow_disk = true;
    one_send(o, 1, "XREAD BLOCK 0 STREAMS a b c $ $ $\r\n");
    one_send(o, 2, "XADD b 2-1 f since\r\n");
    one_disk_catches_up(o);
    one_run(o, 100);
    const char *reply = one_take(o, 1);
    if (strstr(reply, "since") == NULL || strstr(reply, "before") != NULL) {
        fail_msg("the reader was told: %s", reply);
    }
}

/* The failed topic lookup of a read must not be reused for a write, which has to create the stream. */
static void a_write_creates_a_stream_that_a_read_just_missed(void **state)
{
    struct one_node *o = *state;
    one_send(o, 1, "XLEN s\r\nXADD s 1-1 f v\r\n"); /* Both commands arrive in the same turn. */
    one_run(o, 100);
    assert_string_equal(one_take(o, 1), ":0\r\n$3\r\n1-1\r\n");
}

/* A publish creates its topic, so running out of time to look the name up again must not be reported as NOTOPIC. */
static void a_publish_to_a_stale_id_that_runs_out_of_time_can_be_retried(void **state)
{
    struct one_node *o = *state;
    one_ask(o, 1, "XADD s 1-1 f v");
    assert_non_null(strstr(one_ask(o, 1, "QUEUE.PUBLISH s first"), "s:0:")); /* The node caches the stream's ID. */
    assert_string_equal(one_ask(o, 2, "DEL s"), ":1\r\n");
    one_ask(o, 2, "XADD s 1-1 f v");

    /* Two attempts each find that their stream is gone. Only together do they exceed the request timeout. */
    uint64_t attempt_ms = o->options.request_timeout_ms / 2 + 1;
    o->slow_disk = true;
    one_send(o, 1, "QUEUE.PUBLISH s second\r\n");
    one_run(o, attempt_ms);
    one_disk_catches_up(o);
    o->slow_disk = true;
    one_send(o, 2, "DEL s\r\n");
    one_run(o, attempt_ms);
    one_disk_catches_up(o);
    assert_string_equal(one_take(o, 2), ":1\r\n");
    one_run(o, 100); /* A write that was not executed fails when its next attempt is due. */
    const char *reply = one_take(o, 1);
    if (strncmp(reply, "-LOADING ", 9) != 0) {
        fail_msg("the publisher was told: %s", reply);
    }
    assert_string_equal(one_ask(o, 2, "EXISTS s"), ":0\r\n");
    one_send(o, 1, "QUEUE.PUBLISH s second\r\n");
    one_run(o, o->options.request_timeout_ms);
    assert_non_null(strstr(one_take(o, 1), "\r\ns:"));
}

static void a_transaction_with_a_stale_id_that_runs_out_of_time_can_be_retried(void **state)
{
    static const char transaction[] = "MULTI\r\nQUEUE.PUBLISH s second\r\nEXEC\r\n";
    struct one_node *o = *state;
    one_ask(o, 1, "XADD s 1-1 f v");
    assert_non_null(strstr(one_ask(o, 1, "QUEUE.PUBLISH s first"), "s:0:")); /* The node caches the stream's ID. */
    assert_string_equal(one_ask(o, 2, "DEL s"), ":1\r\n");
    one_ask(o, 2, "XADD s 1-1 f v");

    /* Two attempts each find that their stream is gone. Only together do they exceed the request timeout. */
    uint64_t attempt_ms = o->options.request_timeout_ms / 2 + 1;
    o->slow_disk = true;
    one_send(o, 1, transaction);
    one_run(o, attempt_ms);
    one_disk_catches_up(o);
    o->slow_disk = true;
    one_send(o, 2, "DEL s\r\n");
    one_run(o, attempt_ms);
    one_disk_catches_up(o);
    assert_string_equal(one_take(o, 2), ":1\r\n");
    const char *reply = one_take(o, 1);
    if (strstr(reply, "+QUEUED\r\n-LOADING ") == NULL) {
        fail_msg("the publisher was told: %s", reply);
    }
    assert_string_equal(one_ask(o, 2, "EXISTS s"), ":0\r\n");
    one_send(o, 1, transaction);
    one_run(o, o->options.request_timeout_ms);
    assert_non_null(strstr(one_take(o, 1), "\r\ns:"));
}

static void use_one_group(struct node_options *options)
{
    options->groups = 1; /* RENAMENX, COPY and MOVE need both names in one group. */
}

/* Creates a stream that has been used but has no key, as old data may contain it. */
static void create_unattached_stream(struct one_node *o, slice_t name)
{
    struct topic_row row = {
        .id = 1, .version = 1, .name = name, .config = {.partitions = 1, .stream = 1}, .groups = &(uint32_t){0}};
    struct request *r = request_new(o->node, 0, REQUEST_WRITE, false, request_done_ignore);
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_put_carried(&r->payload, &(struct queue_head){.kind = QUEUE_OP_OPEN, .req = request_id_of(o->node, r)}, &row,
                      0);
    request_submit(o->node, r);
    one_run(o, 100);
    topic_part(topic_live(queue_machine(&o->node->groups[0])->sm, row.id), 0)->last_id.ms = 1;
}

/* A stream that shared its name with a string in old data has no key, even after the string has been deleted. */
static void a_stream_without_a_key_keeps_its_name_unless_it_is_replaced(void **state)
{
    static struct one_node node;
    struct one_node *o = *state = &node;
    one_options = use_one_group;
    one_start(o, 1);
    one_options = NULL;
    one_open(o, 1, DOOR_RESP);
    one_run(o, 1000);
    assert_string_equal(one_ask(o, 1, "SET s text"), "+OK\r\n");
    create_unattached_stream(o, SLICE_LIT("s"));
    assert_string_equal(one_ask(o, 1, "QUEUE.PUBLISH s old"), "$5\r\ns:0:0\r\n");
    one_open(o, 2, DOOR_RESP);
    assert_non_null(strstr(one_ask(o, 2, "XLEN s"), "-WRONGTYPE"));
    assert_string_equal(one_ask(o, 2, "DEL s"), ":1\r\n");

    one_ask(o, 2, "XADD other 2-1 f new");
    assert_string_equal(one_ask(o, 2, "RENAMENX other s"), ":0\r\n");
    assert_string_equal(one_ask(o, 2, "COPY other s"), ":0\r\n");
    one_ask(o, 2, "SELECT 2");
    one_ask(o, 2, "XADD s 2-1 f new");
    assert_string_equal(one_ask(o, 2, "MOVE s 0"), ":0\r\n");
    one_ask(o, 2, "SELECT 0");
    assert_non_null(strstr(one_ask(o, 2, "XRANGE s - +"), "old"));

    assert_string_equal(one_ask(o, 2, "COPY other s REPLACE"), ":1\r\n");
    assert_non_null(strstr(one_ask(o, 2, "XRANGE s - +"), "new"));
}

static void a_pipeline_is_carried_out_in_its_order(void **state)
{
    struct one_node *o = *state;
    one_ask(o, 1, "XADD s 1-1 f v");
    one_send(o, 1,
             "XADD s 2-1 f v\r\nXADD s 3-1 f v\r\nXLEN s\r\nXDEL s 3-1\r\nXGROUP CREATE s g 0\r\nXREADGROUP GROUP g c "
             "STREAMS s >\r\nXACK s g 1-1 2-1\r\nXLEN s\r\n");
    one_run(o, 100);
    assert_string_equal(one_take(o, 1), "$3\r\n2-1\r\n$3\r\n3-1\r\n:3\r\n:1\r\n+OK\r\n*1\r\n*2\r\n$1\r\ns\r\n*2\r\n*"
                                        "2\r\n$3\r\n1-1\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n"
                                        "*2\r\n$3\r\n2-1\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n:2\r\n:2\r\n");
}

/* If a blocked read created its streams, readers could fill the topic directory and prevent any new stream. */
static void reads_create_no_stream(void **state)
{
    struct one_node *o = *state;
    one_send(o, 1, "XREAD BLOCK 1 STREAMS a b $ 0\r\nXREAD BLOCK 1 STREAMS c 0\r\n");
    one_run(o, 100);
    assert_string_equal(one_take(o, 1), "*-1\r\n*-1\r\n");
    assert_string_equal(one_ask(o, 2, "QUEUE.LIST"), "*0\r\n");
    one_send(o, 1, "XREAD BLOCK 0 STREAMS a b a $ 0 0\r\n");
    one_run(o, 60000);
    assert_string_equal(one_ask(o, 2, "XADD other 1-1 f v"), "$3\r\n1-1\r\n");
    assert_string_equal(one_take(o, 1), "");
    assert_string_equal(one_ask(o, 2, "XADD b 1-1 f v"), "$3\r\n1-1\r\n");
    assert_string_equal(one_take(o, 1), "*1\r\n*2\r\n$1\r\nb\r\n*1\r\n*2\r\n$3\r\n1-1\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n");
}

static void flushall_removes_an_empty_stream(void **state)
{
    struct one_node *o = *state;
    one_ask(o, 1, "XGROUP CREATE s g $ MKSTREAM");
    one_ask(o, 1, "XGROUP DESTROY s g");
    assert_string_equal(one_ask(o, 1, "EXISTS s"), ":1\r\n");
    assert_non_null(strstr(one_ask(o, 1, "QUEUE.LIST"), "stream"));
    one_send(o, 2, "XREAD BLOCK 0 STREAMS s $\r\n");
    one_run(o, 100);
    assert_string_equal(one_ask(o, 1, "FLUSHALL"), "+OK\r\n");
    assert_string_equal(one_ask(o, 1, "QUEUE.LIST"), "*0\r\n");
    one_ask(o, 1, "XADD s 1-1 f v");
    assert_non_null(strstr(one_take(o, 2), "1-1"));
}

/* Both reads belong to the same consumer, and replying to one of them cancels the other. */
static void a_consumer_that_waits_twice_at_a_stream_leaves(void **state)
{
    struct one_node *o = *state;
    one_ask(o, 1, "XGROUP CREATE s g $ MKSTREAM");
    one_send(o, 2, "XREADGROUP GROUP g c BLOCK 0 STREAMS s s > >\r\n");
    one_run(o, 1000);
    one_ask(o, 1, "QUEUE.LEAVE s GROUP g CONSUMER c");
    assert_string_equal(one_take(o, 2), "-UNBLOCKED the consumer left its group\r\n");
}

/* XTRIM does not remove messages that were delivered and have not been acknowledged. */
static void trimming_a_queue_keeps_pending_messages(void **state)
{
    struct one_node *o = *state;
    one_ask(o, 1, "QUEUE.CREATE q PARTITIONS 1");
    for (int i = 0; i < 10; i++) {
        one_ask(o, 1, "QUEUE.PUBLISH q x");
    }
    one_ask(o, 1, "QUEUE.CONSUME q GROUP g CONSUMER c COUNT 3");
    assert_string_equal(one_ask(o, 1, "XTRIM q MAXLEN 2"), ":5\r\n");
    assert_string_equal(one_ask(o, 1, "XLEN q"), ":5\r\n");
    assert_string_equal(one_ask(o, 1, "XTRIM q MAXLEN 2"), ":0\r\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_reader_misses_nothing_while_streams_are_made_for_it, begin, end),
        cmocka_unit_test_setup_teardown(a_write_creates_a_stream_that_a_read_just_missed, begin, end),
        cmocka_unit_test_setup_teardown(a_publish_to_a_stale_id_that_runs_out_of_time_can_be_retried, begin, end),
        cmocka_unit_test_setup_teardown(a_transaction_with_a_stale_id_that_runs_out_of_time_can_be_retried, begin, end),
        cmocka_unit_test_teardown(a_stream_without_a_key_keeps_its_name_unless_it_is_replaced, end),
        cmocka_unit_test_setup_teardown(a_pipeline_is_carried_out_in_its_order, begin, end),
        cmocka_unit_test_setup_teardown(reads_create_no_stream, begin, end),
        cmocka_unit_test_setup_teardown(flushall_removes_an_empty_stream, begin, end),
        cmocka_unit_test_setup_teardown(a_consumer_that_waits_twice_at_a_stream_leaves, begin, end),
        cmocka_unit_test_setup_teardown(trimming_a_queue_keeps_pending_messages, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
