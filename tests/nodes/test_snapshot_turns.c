/* Tests that the groups of a node write their due snapshots one after another, so that other disk work waits behind the
 * pieces of only one of them. */
#include "one_node.h"

#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

static void test_a_due_snapshot_waits_for_that_of_another_group(void **state)
{
    (void)state;
    static struct one_node o;
    one_start(&o, 1);
    one_run(&o, 1000);
    const struct node_group *first = &o.node->groups[0], *second = &o.node->groups[1];
    assert_true(first->applied > 0 && second->applied > 0);

    o.disk_stands = true;
    o.node->disk.log_min = 1; /* Both groups now need a snapshot. */
    one_run(&o, 1000);
    assert_true(space_wants_snapshot(o.node, first) && space_wants_snapshot(o.node, second));
    assert_int_equal(first->snap.making + second->snap.making, 1);

    one_disk_goes_on(&o);
    while (!first->snap.written && !second->snap.written) {
        one_run(&o, 1);
    }
    assert_true(first->snap.attempt > 0 && second->snap.attempt > 0); /* The second has begun without a delay. */
    one_run(&o, 1000);
    assert_true(first->snapshot_index > 0 && second->snapshot_index > 0);
    one_stop(&o);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_due_snapshot_waits_for_that_of_another_group)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
