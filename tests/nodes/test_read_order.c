/* Tests that a read does not overtake an earlier read of its pipeline that waits for a copy or is deferred. */
#include "four_nodes.h"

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
static void race_with_deferred_get(const char *read, const char *after)
{
    struct four *f = four_start_raft();
    four_run(f, 10000);
    int leader = (int)four_node(f, 0)->groups[0].leader - 1, reader = (leader + 1) % FOUR, cut = (leader + 2) % FOUR;
    char pipeline[64], expected[64];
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
    race_with_deferred_get("STRLEN big", ":3\r\n");
}

/* An MGET of one key is split like an MGET of keys in several groups. */
static void test_split_read_does_not_overtake_a_deferred_get(void **state)
{
    (void)state;
    race_with_deferred_get("MGET big", "*1\r\n$3\r\nnew\r\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_mget_does_not_overtake_a_miss),
                                       cmocka_unit_test(test_exists_does_not_overtake_a_miss),
                                       cmocka_unit_test(test_small_read_does_not_overtake_a_deferred_get),
                                       cmocka_unit_test(test_split_read_does_not_overtake_a_deferred_get)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
