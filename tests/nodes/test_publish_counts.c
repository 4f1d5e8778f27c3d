/* Tests the counts of subscribers that PUBLISH and PUBSUB return. */
#include "four_nodes.h"

#include "nodes/keyspace/pubsub/pubsub_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

/* Sends a pipeline of `count` publications that alternate between two channels, and checks the number of censuses. */
static void check_censuses(struct four *f, int count, uint64_t censuses)
{
    struct buf pipeline = {0}, replies = {0};
    uint64_t before = pubsub_of(four_node(f, 0))->censuses.last_id;
    for (int i = 0; i < count; i++) {
        buf_printf(&pipeline, "%sPUBLISH %s m", i > 0 ? "\r\n" : "", i % 2 == 0 ? "news" : "none");
        buf_append_str(&replies, i % 2 == 0 ? ":3\r\n" : ":1\r\n");
    }
    buf_put_u8(&pipeline, 0);
    buf_put_u8(&replies, 0);
    four_send(f, 0, 0, (const char *)pipeline.ptr);
    four_run(f, 50);
    assert_string_equal(four_take(f, 0, 0), (const char *)replies.ptr);
    assert_int_equal(pubsub_of(four_node(f, 0))->censuses.last_id, before + censuses);
    buf_fini(&pipeline);
    buf_fini(&replies);
}

static void check_counts(struct four *f)
{
    four_run(f, 10000);
    assert_non_null(strstr(four_ask(f, 0, 1, "SUBSCRIBE news"), "subscribe"));
    assert_non_null(strstr(four_ask(f, 1, 1, "SUBSCRIBE news"), "subscribe"));
    assert_non_null(strstr(four_ask(f, 2, 1, "PSUBSCRIBE n*"), "subscribe"));
    assert_non_null(strstr(four_ask(f, 3, 1, "SSUBSCRIBE other"), "subscribe"));
    four_send(f, 0, 0, "PUBLISH news m\r\nPUBLISH news m\r\nSPUBLISH other m\r\nPUBLISH other m\r\nPUBLISH none m");
    four_run(f, 50);
    assert_string_equal(four_take(f, 0, 0), ":3\r\n:3\r\n:1\r\n:0\r\n:1\r\n");
    check_censuses(f, 256, 1);
    check_censuses(f, 257, 2);
    four_stop(f);
}

static void test_a_batch_shares_one_census(void **state)
{
    (void)state;
    check_counts(four_start_raft());
    check_counts(four_start());
}

/* Keeps the feed of node 0 from becoming ready, while it still delivers, as if an unrelated group did not answer. */
static const char *ask_while_starting(struct four *f, int n, int conn, const char *command)
{
    struct feed *feed = &pubsub_of(four_node(f, 0))->feed;
    uint64_t connected_ms = four_node(f, 0)->now_ms - 1600;
    feed->connected_ms = connected_ms;
    four_send(f, n, conn, command);
    feed->connected_ms = connected_ms;
    four_run(f, 8);
    return four_take(f, n, conn);
}

/* Returns a cluster in which node 0 has just checked its feed, which it next does in 100 ms. */
static struct four *start_with_feed(void)
{
    struct four *f = four_start_raft();
    four_run(f, 10000);
    four_ask(f, 0, 3, "SUBSCRIBE other");
    four_ask(f, 1, 0, "PUBLISH other m");
    const struct feed *feed = &pubsub_of(four_node(f, 0))->feed;
    for (uint64_t before = feed->connected_ms; feed->connected_ms == before;) {
        four_run(f, 1);
    }
    return f;
}

static void test_a_subscription_counts_before_it_is_confirmed(void **state)
{
    (void)state;
    struct four *f = start_with_feed();
    assert_string_equal(ask_while_starting(f, 0, 1, "SUBSCRIBE a a\r\nPSUBSCRIBE b*"), "");
    assert_string_equal(ask_while_starting(f, 0, 1, "SSUBSCRIBE c"), "");
    assert_string_equal(ask_while_starting(f, 0, 0, "PUBSUB NUMSUB a"), "*2\r\n$1\r\na\r\n:1\r\n");
    assert_string_equal(ask_while_starting(f, 1, 0, "PUBSUB SHARDNUMSUB c"), "*2\r\n$1\r\nc\r\n:1\r\n");
    assert_string_equal(ask_while_starting(f, 1, 0, "PUBSUB NUMPAT"), ":1\r\n");
    assert_string_equal(ask_while_starting(f, 1, 0, "PUBSUB CHANNELS a"), "*1\r\n$1\r\na\r\n");
    assert_string_equal(ask_while_starting(f, 1, 0, "PUBLISH a m"), ":1\r\n");
    assert_string_equal(ask_while_starting(f, 1, 0, "EVAL \"return redis.call('spublish', 'c', 'n')\" 0"), ":1\r\n");
    assert_string_equal(four_take(f, 0, 1), "");
    four_run(f, 200);
    assert_string_equal(four_take(f, 0, 1), "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n"
                                            "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n"
                                            "*3\r\n$10\r\npsubscribe\r\n$2\r\nb*\r\n:2\r\n"
                                            "*3\r\n$10\r\nssubscribe\r\n$1\r\nc\r\n:1\r\n"
                                            "*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nm\r\n"
                                            "*3\r\n$8\r\nsmessage\r\n$1\r\nc\r\n$1\r\nn\r\n");
    assert_string_equal(four_ask(f, 0, 0, "PUBSUB NUMSUB a"), "*2\r\n$1\r\na\r\n:1\r\n");
    four_stop(f);
}

static void test_a_closed_or_refused_subscription_no_longer_counts(void **state)
{
    (void)state;
    struct four *f = start_with_feed();
    ask_while_starting(f, 0, 1, "SUBSCRIBE a");
    ask_while_starting(f, 0, 2, "SUBSCRIBE a");
    four_close(f, 0, 2);
    assert_string_equal(ask_while_starting(f, 1, 0, "PUBLISH a secret"), ":1\r\n");
    ask_while_starting(f, 0, 0, "ACL SETUSER default resetchannels &other");
    four_run(f, 500);
    const char *output = four_take(f, 0, 1);
    assert_non_null(strstr(output, "-NOPERM"));
    assert_null(strstr(output, "secret"));
    assert_string_equal(four_ask(f, 1, 0, "PUBSUB NUMSUB a"), "*2\r\n$1\r\na\r\n:0\r\n");
    four_stop(f);
}

static void test_a_subscription_counts_while_earlier_commands_run(void **state)
{
    (void)state;
    struct four *f = start_with_feed();
    four_send(f, 0, 1, "PUBLISH a m\r\nSUBSCRIBE a");
    four_send(f, 0, 2, "BLPOP l 0\r\nSUBSCRIBE a");
    assert_string_equal(four_ask(f, 0, 0, "PUBSUB NUMSUB a"), "*2\r\n$1\r\na\r\n:1\r\n");
    four_run(f, 50);
    assert_string_equal(four_take(f, 0, 1), ":0\r\n*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n");
    four_stop(f);
}

/* --- Scripts */

/* Checks what a script at each node gets for a channel whose name it builds. */
static void check_script(struct four *f, const char *call, const char *name, const char *reply)
{
    char command[200];
    snprintf(command, sizeof command, "EVAL \"local c = 'user:' .. ARGV[1] return %s\" 0 %s", call, name);
    for (int n = 0; n < FOUR; n++) {
        if (four_node(f, n) != NULL) {
            assert_string_equal(four_ask(f, n, 0, command), reply);
        }
    }
}

#define PUBLISH "redis.call('INCR', 'sent') and redis.call('PUBLISH', c, 'm')"
#define NUMSUB "redis.call('PUBSUB', 'NUMSUB', c)[2]"

/* Sends a command such as SUBSCRIBE for the channels user:0 to user:count-1 on connection 1 of node n. */
static void for_channels(struct four *f, int n, const char *command, int count)
{
    for (int first = 0; first < count; first += 250) {
        struct buf line = {0};
        buf_append_str(&line, command);
        for (int i = first; i < first + 250 && i < count; i++) {
            buf_printf(&line, " user:%d", i);
        }
        buf_put_u8(&line, 0);
        four_take(f, n, 1);
        assert_non_null(strstr(four_ask(f, n, 1, (const char *)line.ptr), "subscribe"));
        buf_fini(&line);
    }
    four_run(f, 10);
}

static void check_scripts(struct four *f)
{
    four_run(f, 10000);
    check_script(f, PUBLISH, "7", ":0\r\n");
    for_channels(f, 1, "SUBSCRIBE", 100);
    for_channels(f, 2, "SUBSCRIBE", 10);
    for_channels(f, 3, "SSUBSCRIBE", 200);
    assert_non_null(strstr(four_ask(f, 0, 1, "PSUBSCRIBE user:7* *:70"), "subscribe"));
    four_run(f, 10);
    check_script(f, PUBLISH, "7", ":3\r\n");
    check_script(f, PUBLISH, "70", ":3\r\n");
    check_script(f, PUBLISH, "700", ":1\r\n");
    check_script(f, PUBLISH, "100", ":0\r\n");
    check_script(f, "redis.call('PUB' .. 'LISH', c, 'm')", "100", ":0\r\n");
    check_script(f, "redis.call('SPUBLISH', c, 'm')", "170", ":1\r\n");
    check_script(f, "redis.call('SPUBLISH', c, 'm')", "700", ":0\r\n");
    check_script(f, NUMSUB, "7", ":2\r\n");
    check_script(f, NUMSUB, "700", ":0\r\n");
    check_script(f, "redis.call('INCR', 'asked') and " NUMSUB, "7", ":2\r\n");
    for_channels(f, 2, "UNSUBSCRIBE", 10);
    check_script(f, PUBLISH, "7", ":2\r\n");

    /* Each node fails in turn, so one of them is the leader. The subscribers of a node end with it. */
    static const char *const AFTER[FOUR] = {":1\r\n", ":0\r\n", ":0\r\n", ":0\r\n"};
    for (int n = 0; n < FOUR; n++) {
        four_kill(f, n);
        four_run(f, 3000);
        check_script(f, PUBLISH, "7", AFTER[n]);
        four_restart(f, n);
        four_run(f, 3000);
        check_script(f, PUBLISH, "7", AFTER[n]);
    }
    four_stop(f);
}

static void test_a_script_counts_any_channel(void **state)
{
    (void)state;
    check_scripts(four_start_raft());
    check_scripts(four_start());
}

static void test_a_script_counts_a_subscription_of_its_own_pipeline(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    four_run(f, 10000);
    for (int n = 0; n < FOUR; n++) {
        four_ask(f, n, 0, "HELLO 3");
        four_ask(f, n, 0, "SUBSCRIBE c");
        four_send(f, n, 0, "UNSUBSCRIBE c\r\nEVAL \"return 100 + redis.call('PUBLISH', 'c', 'm')\" 0");
        four_run(f, 50);
        assert_non_null(strstr(four_take(f, n, 0), ":100\r\n"));
    }
    four_stop(f);
}

static void count_logged_bytes(void *bytes, int n, const struct effect *e)
{
    *(size_t *)bytes += n == 0 && e->type == EF_LOG ? e->data.len : 0;
}

/* The channels are more than the journal holds, and take several entries. */
static void test_the_log_gets_each_channel_once(void **state)
{
    (void)state;
    enum { CHANNELS = 100000 };
    struct four *f = four_start_raft();
    size_t bytes = 0;
    four_run(f, 10000);
    check_script(f, PUBLISH, "7", ":0\r\n");
    four_observe(f, count_logged_bytes, &bytes);
    for_channels(f, 1, "SUBSCRIBE", CHANNELS);
    assert_in_range(bytes, 0, 1000);
    check_script(f, PUBLISH, "99999", ":1\r\n");
    assert_in_range(bytes, CHANNELS, 20 * CHANNELS);
    bytes = 0;
    for_channels(f, 2, "SUBSCRIBE", 1);
    check_script(f, PUBLISH, "0", ":2\r\n");
    check_script(f, PUBLISH, "100000", ":0\r\n");
    assert_in_range(bytes, 1, 4000);
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_batch_shares_one_census),
        cmocka_unit_test(test_a_script_counts_any_channel),
        cmocka_unit_test(test_a_script_counts_a_subscription_of_its_own_pipeline),
        cmocka_unit_test(test_the_log_gets_each_channel_once),
        cmocka_unit_test(test_a_subscription_counts_before_it_is_confirmed),
        cmocka_unit_test(test_a_closed_or_refused_subscription_no_longer_counts),
        cmocka_unit_test(test_a_subscription_counts_while_earlier_commands_run),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
