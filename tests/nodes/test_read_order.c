/* Tests that a read of several cached keys does not overtake an earlier read of its pipeline that waits for a copy. */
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

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_mget_does_not_overtake_a_miss),
                                       cmocka_unit_test(test_exists_does_not_overtake_a_miss)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
