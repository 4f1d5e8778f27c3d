/* Tests that publications which share a census get the counts of their own channels. */
#include "four_nodes.h"

#include "nodes/keyspace/pubsub/pubsub_state.h"

#include <setjmp.h>
#include <stdarg.h>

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

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_batch_shares_one_census)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
