/* Tests that a node whose data directory was rolled back is detected even while no leader is alive. */
#include "four_nodes.h"

#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

enum { WRITES = 20 };

/* No leader is alive when the copy starts, so only the block count that it had reported can give it away. */
static void test_an_old_copy_is_detected_without_a_leader(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    four_run(f, 10000); /* The first leader hands over to the preferred one. */
    int leader = (int)four_node(f, 0)->groups[0].leader - 1;
    int restored = (leader + 1) % FOUR, witness = (leader + 2) % FOUR, absent = (leader + 3) % FOUR;
    uint64_t disk_id = four_node(f, restored)->opt.node_uuid;

    struct files_mem *copy = four_copy_disk(f, restored);
    for (int i = 0; i < WRITES; i++) {
        assert_string_equal(four_ask(f, leader, 0, "SET key value"), "+OK\r\n");
    }
    four_run(f, 2000);
    four_kill(f, leader);
    four_kill(f, absent);
    four_kill(f, restored);
    four_replace_disk(f, restored, copy);
    four_restart(f, restored);
    four_run(f, 5000);
    assert_int_not_equal(four_node(f, restored)->opt.node_uuid, disk_id);

    four_restart(f, leader);
    four_restart(f, absent);
    four_run(f, 5000);
    assert_string_equal(four_ask(f, witness, 0, "GET key"), "$5\r\nvalue\r\n");
    assert_string_equal(four_ask(f, restored, 0, "GET key"), "$5\r\nvalue\r\n");
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_old_copy_is_detected_without_a_leader),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
