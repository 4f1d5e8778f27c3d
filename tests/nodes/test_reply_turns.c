/* Tests that the readers of one large message take turns, in virtual time (docs/internals/memory.md, "Replies"). */
#include "one_node.h"

#include "nodes/doors/connections/overload.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { MIB = 1 << 20, CLIENT_MEMORY = 4 * MIB, READERS = 100, WRITER = READERS + 1, MESSAGE_BYTES = 200000 };

/* `wait` is a format that may use the reader's number twice. `wake` lacks its last argument, the message. */
struct waiters {
    const char *prepare, *wait, *wake;
};

static struct waiters STREAM_READERS = {"XADD s * f v", "XREAD BLOCK 0 STREAMS s $\r\n",
                                        "*5\r\n$4\r\nXADD\r\n$1\r\ns\r\n$1\r\n*\r\n$1\r\nf\r\n"};
static struct waiters GROUP_READERS = {"XADD s * f v",
                                       "XGROUP CREATE s g%d $\r\nXREADGROUP GROUP g%d c BLOCK 0 STREAMS s >\r\n",
                                       "*5\r\n$4\r\nXADD\r\n$1\r\ns\r\n$1\r\n*\r\n$1\r\nf\r\n"};
static struct waiters CONSUMERS = {"QUEUE.CREATE t PARTITIONS 1",
                                   "QUEUE.CONSUME t GROUP g%d CONSUMER c BLOCK 60000\r\n",
                                   "*3\r\n$13\r\nQUEUE.PUBLISH\r\n$1\r\nt\r\n"};
static struct waiters FILL_WAITERS = {"CACHE.LEASE k FILL 60000", "CACHE.LEASE k WAIT 60000\r\n",
                                      "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n"};

static struct one_node o;

static void configure(struct node_options *options)
{
    options->client_memory_bytes = CLIENT_MEMORY;
    options->request_timeout_ms = 3000;
    options->sim_checks = false;
}

static int start(void **state)
{
    const struct waiters *w = *state;
    one_options = configure;
    one_start(&o, 1);
    one_open(&o, WRITER, DOOR_RESP);
    one_run(&o, 1000);
    assert_int_not_equal(one_ask(&o, WRITER, w->prepare)[0], '-');
    for (int reader = 1; reader <= READERS; reader++) {
        char command[200];
        snprintf(command, sizeof command, w->wait, reader, reader);
        one_open(&o, (conn_id_t)reader, DOOR_RESP);
        one_send(&o, (conn_id_t)reader, command);
    }
    one_run(&o, 200);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    one_stop(&o);
    return 0;
}

static void wake(const struct waiters *w)
{
    buf_printf(&o.conns[WRITER].in, "%s$%d\r\n%*s", w->wake, MESSAGE_BYTES, MESSAGE_BYTES, "");
    one_send(&o, WRITER, "\r\n");
}

static int count_served(void)
{
    int served = 0;
    for (int reader = 1; reader <= READERS; reader++) {
        served += o.conns[reader].out.len > MESSAGE_BYTES;
    }
    return served;
}

static uint64_t count_closed(void)
{
    return o.node->counters.total[COUNTER_EVICTED_CLIENTS];
}

static void every_reader_is_served_within_client_memory(void **state)
{
    wake(*state);
    one_run(&o, 100);
    assert_int_equal(count_served(), READERS);
    assert_int_equal(count_closed(), 0);
}

static void readers_get_a_second_to_read_and_are_then_closed(void **state)
{
    o.unread = true;
    wake(*state);
    one_run(&o, 900);
    assert_in_range(count_served(), 1, CLIENT_MEMORY / MESSAGE_BYTES);
    assert_int_equal(count_closed(), 0);
    one_run(&o, 1000);
    assert_in_range(count_closed(), READERS - CLIENT_MEMORY / MESSAGE_BYTES, READERS);
    assert_true(client_memory_used(o.node) <= CLIENT_MEMORY);
}

static void slow_readers_outlast_the_request_timeout(void **state)
{
    bool has_read[READERS + 1] = {false};
    o.unread = true;
    wake(*state);
    for (int round = 0; round < READERS; round++) {
        one_run(&o, 200);
        int reader = 1;
        while (reader < READERS && (has_read[reader] || o.conns[reader].out.len <= MESSAGE_BYTES)) {
            reader++;
        }
        has_read[reader] = true;
        o.stuck = (conn_id_t)reader;
        one_reads(&o);
    }
    assert_int_equal(count_served(), READERS);
    assert_int_equal(count_closed(), 0);
}

static void an_entry_that_is_deleted_before_its_turn_is_still_delivered(void **state)
{
    enum { CAPTURED = 40 }; /* A group captures 8 MiB for consumer groups. */
    o.unread = true;
    wake(*state);
    one_run(&o, 10);
    int served = count_served();
    one_send(&o, WRITER, "XTRIM s MAXLEN 0\r\n");
    one_run(&o, 100);
    o.unread = false;
    for (conn_id_t reader = 1; reader <= READERS; reader++) {
        o.stuck = reader;
        one_reads(&o);
    }
    one_run(&o, 100);
    assert_in_range(count_served(), served + CAPTURED, READERS);
}

static void a_short_message_does_not_wait_for_slow_readers(void **state)
{
    o.unread = true;
    wake(*state);
    one_run(&o, 10);
    one_send(&o, WRITER, "QUEUE.PUBLISH other short\r\nQUEUE.CONSUME other GROUP g CONSUMER c BLOCK 1000\r\n");
    one_run(&o, 100);
    assert_true(doors_are_crowded(o.node));
    assert_non_null(strstr(one_take(&o, WRITER), "short"));
}

/* The node is told that this turn has built far too many replies, so it closes the client instead of answering. */
static void an_element_whose_client_is_closed_instead_is_put_back(void **state)
{
    (void)state;
    one_open(&o, WRITER + 1, DOOR_RESP);
    one_send(&o, WRITER + 1, "BLPOP jobs 0\r\n");
    one_run(&o, 100);
    o.slow_disk = true;
    buf_printf(&o.conns[WRITER].in, "*3\r\n$5\r\nRPUSH\r\n$4\r\njobs\r\n$2000\r\n%2000s", "");
    one_send(&o, WRITER, "\r\n");
    one_run(&o, 10);
    o.node->doors->unflushed_bytes = UINT64_C(100) * MIB;
    one_disk_catches_up(&o);
    assert_int_equal(count_closed(), 1);
    assert_string_equal(one_take(&o, WRITER + 1), "");
    one_run(&o, 10000);
    one_take(&o, WRITER);
    assert_string_equal(one_ask(&o, WRITER, "LLEN jobs"), ":1\r\n");
}

#define FOR(waiters, test)                                                                                             \
    {                                                                                                                  \
#test " (" #waiters ")", test, start, stop, &(waiters)                                                         \
    }

int main(void)
{
    const struct CMUnitTest tests[] = {
        FOR(STREAM_READERS, every_reader_is_served_within_client_memory),
        FOR(GROUP_READERS, every_reader_is_served_within_client_memory),
        FOR(CONSUMERS, every_reader_is_served_within_client_memory),
        FOR(FILL_WAITERS, every_reader_is_served_within_client_memory),
        FOR(STREAM_READERS, readers_get_a_second_to_read_and_are_then_closed),
        FOR(CONSUMERS, readers_get_a_second_to_read_and_are_then_closed),
        FOR(FILL_WAITERS, readers_get_a_second_to_read_and_are_then_closed),
        FOR(STREAM_READERS, slow_readers_outlast_the_request_timeout),
        FOR(GROUP_READERS, slow_readers_outlast_the_request_timeout),
        FOR(STREAM_READERS, an_entry_that_is_deleted_before_its_turn_is_still_delivered),
        FOR(GROUP_READERS, an_entry_that_is_deleted_before_its_turn_is_still_delivered),
        FOR(CONSUMERS, a_short_message_does_not_wait_for_slow_readers),
        FOR(CONSUMERS, an_element_whose_client_is_closed_instead_is_put_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
