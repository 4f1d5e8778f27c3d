/* Tests that edits of a long string, and reads of its parts between them, do not move the whole string around. */
#include "../utils/test.h"
#include "four_nodes.h"

#include "nodes/cache_node/group_cache.h"

#include <stdio.h>

static uint64_t cached_bytes(struct four *f, int n)
{
    struct cacher_stats stats;
    cacher_stats(cache_here(four_node(f, n))->cacher, &stats);
    return stats.bytes;
}

static void test_a_long_string_is_cached_only_while_nobody_edits_it(void **state)
{
    enum { BYTES = 100000 };
    (void)state;
    struct four *f = four_start_raft();
    four_run(f, 5000);
    assert_string_equal(four_ask(f, 0, 0, "SETRANGE k 99999 x"), ":100000\r\n");
    for (int writer = 0; writer < FOUR; writer++) {
        four_run(f, 1000);
        for (int n = 0; n < FOUR; n++) {
            assert_string_equal(four_ask(f, n, 0, "GETRANGE k -1 -1"), "$1\r\nx\r\n");
            assert_true(cached_bytes(f, n) > BYTES);
        }
        for (int i = 0; i < 2 * FOUR; i++) {
            char set[32], get[32];
            snprintf(set, sizeof set, "SETBIT k %d 1", writer * 100 + i);
            snprintf(get, sizeof get, "GETBIT k %d", writer * 100 + i);
            assert_string_equal(four_ask(f, writer, 0, set), ":0\r\n");
            four_run(f, 50);
            assert_string_equal(four_ask(f, i % FOUR, 1, get), ":1\r\n");
            assert_true(cached_bytes(f, i % FOUR) < BYTES);
        }
    }
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_long_string_is_cached_only_while_nobody_edits_it)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
