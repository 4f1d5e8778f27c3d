/* Tests that a command does not overtake an earlier read of its pipeline that waits for a copy, is deferred, or is
 * redirected to the leader. */
#include "four_nodes.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

/* One MSET sets `flag` and creates `a`, while a node that caches only `a` and `b` gets a pipeline of GET and `read`.
 * `after` is the reply to `read` once `a` exists. */
static void race_with_mset(const char *read, const char *after)
{
    static const char NEW_FLAG[] = "$3\r\nnew\r\n";
    struct four *f = four_start_raft();
    four_run(f, 10000); /* The first leader hands over to the preferred one. */
    int leader = (int)four_node(f, 0)->groups[0].leader - 1, reader = (leader + 1) % FOUR;
    char pipeline[64];
    snprintf(pipeline, sizeof pipeline, "GET flag\r\n%s", read);

    /* Another node has a copy of `flag`, so the home delays the reader's request until the MSET is applied. */
    assert_string_equal(four_ask(f, (leader + 2) % FOUR, 0, "GET flag"), "$-1\r\n");
    assert_string_equal(four_ask(f, reader, 0, "GET a"), "$-1\r\n");
    assert_string_equal(four_ask(f, reader, 0, "GET b"), "$-1\r\n");
    four_send(f, leader, 0, "MSET flag new a new");
    four_send(f, reader, 0, pipeline);
    four_run(f, 100);

    const char *replies = four_take(f, reader, 0);
    assert_memory_equal(replies, NEW_FLAG, strlen(NEW_FLAG));
    assert_string_equal(replies + strlen(NEW_FLAG), after);
    four_stop(f);
}

static void test_mget_does_not_overtake_a_miss(void **state)
{
    (void)state;
    race_with_mset("MGET a b", "*2\r\n$3\r\nnew\r\n$-1\r\n");
}

static void test_exists_does_not_overtake_a_miss(void **state)
{
    (void)state;
    race_with_mset("EXISTS a b", ":1\r\n");
}

/* Pipelines a GET of a big value and `read`, behind a slow read. The GET is deferred, and the value is replaced in the
 * meantime. `after` is the reply to `read` for the new value. */
static void race_with_deferred_get(struct four *f, const char *read, const char *after)
{
    four_run(f, 10000);
    int leader = (int)four_node(f, 0)->groups[0].leader - 1, reader = (leader + 1) % FOUR, cut = (leader + 2) % FOUR;
    char pipeline[64], expected[128];
    snprintf(pipeline, sizeof pipeline, "GET slow\r\nGET big\r\n%s", read);
    snprintf(expected, sizeof expected, "$3\r\nnew\r\n$3\r\nnew\r\n%s", after);
    assert_string_equal(four_ask(f, leader, 0, "SETRANGE big 20000 x"), ":20001\r\n");

    /* A node with a copy of `slow` is unreachable, so that key can be read only after the node's lease has expired. */
    assert_string_equal(four_ask(f, cut, 0, "GET slow"), "$-1\r\n");
    four_cut(f, cut, true);
    four_send(f, leader, 0, "SET slow new");
    four_run(f, 10);
    four_send(f, reader, 0, pipeline);
    four_run(f, 20);
    four_send(f, leader, 1, "SET big new");
    four_run(f, 3000);

    assert_string_equal(four_take(f, reader, 0), expected);
    four_stop(f);
}

static void test_small_read_does_not_overtake_a_deferred_get(void **state)
{
    (void)state;
    race_with_deferred_get(four_start_raft(), "STRLEN big", ":3\r\n");
}

/* An MGET of one key is split like an MGET of keys in several groups. */
static void test_split_read_does_not_overtake_a_deferred_get(void **state)
{
    (void)state;
    race_with_deferred_get(four_start_raft(), "MGET big", "*1\r\n$3\r\nnew\r\n");
}

/* The leader executes one unit of a client in each batch, so a pipeline takes many round trips. */
static void use_write_back_with_short_batches(int n, struct node_options *options)
{
    static struct bounds bounds;
    (void)n;
    bounds = BOUNDS_DEFAULT;
    bounds.max[BOUND_CLIENT_REPLY_BYTES] = 1;
    options->bounds = &bounds;
    options->cache_back = true;
}

/* A cached copy cannot answer TYPE for a list, so it redirects the reads to the leader. Another client deletes the list
 * at about that time, after which the SET could run on the copy. */
static void test_write_does_not_overtake_a_redirected_read(void **state)
{
    (void)state;
    struct four *f = four_start_raft_with(use_write_back_with_short_batches);
    four_run(f, 10000);
    int leader = (int)four_node(f, 0)->groups[0].leader - 1, reader = (leader + 1) % FOUR;
    for (int delay_ms = 0; delay_ms < 8; delay_ms++) {
        char command[96], key = (char)('a' + delay_ms);
        snprintf(command, sizeof command, "RPUSH %c x", key);
        assert_string_equal(four_ask(f, leader, 0, command), ":1\r\n");
        snprintf(command, sizeof command, "TYPE %c\r\nTYPE %c\r\nTYPE %c\r\nSET %c new", key, key, key, key);
        four_send(f, reader, 0, command);
        four_run(f, (uint64_t)delay_ms);
        snprintf(command, sizeof command, "LPOP %c", key);
        four_send(f, leader, 0, command);
        four_run(f, 200);

        const char *replies = four_take(f, reader, 0);
        assert_non_null(strstr(replies, "+OK"));
        assert_null(strstr(replies, "+string"));
        four_take(f, leader, 0);
    }
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_mget_does_not_overtake_a_miss),
        cmocka_unit_test(test_exists_does_not_overtake_a_miss),
        cmocka_unit_test(test_small_read_does_not_overtake_a_deferred_get),
        cmocka_unit_test(test_split_read_does_not_overtake_a_deferred_get),
        cmocka_unit_test(test_write_does_not_overtake_a_redirected_read),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
