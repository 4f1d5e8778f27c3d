/* Tests that XREAD BLOCK keeps waiting when its node loses contact with the leader for a moment. */
#include "four_nodes.h"

#include "nodes/base_node/groups.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

/* The node waits by polling the leader, so the outage is tried at every point of a poll. */
static void test_a_blocked_xread_survives_a_short_outage(void **state)
{
    (void)state;
    for (uint64_t blocked_ms = 50; blocked_ms < 2500; blocked_ms += 400) {
        struct four *f = four_start_raft();
        four_run(f, 10000); /* The first leader hands over to the preferred one. */
        int leader = 0;
        while (!group_leads(&four_node(f, leader)->groups[0])) {
            leader++;
        }
        int reader = (leader + 1) % FOUR;
        assert_string_equal(four_ask(f, reader, 0, "XADD s 1-1 f v"), "$3\r\n1-1\r\n");
        four_send(f, reader, 1, "XREAD BLOCK 0 STREAMS s 1-1");
        four_run(f, blocked_ms);
        four_cut(f, reader, true);
        four_run(f, 1000);
        four_cut(f, reader, false);
        four_run(f, 10000);
        assert_string_equal(four_take(f, reader, 1), "");

        assert_string_equal(four_ask(f, reader, 0, "XADD s 2-1 f v"), "$3\r\n2-1\r\n");
        four_run(f, 100);
        assert_non_null(strstr(four_take(f, reader, 1), "2-1"));
        four_stop(f);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_blocked_xread_survives_a_short_outage)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
