/* A PBFT primary that answers slowly, but always within the view change timeout (docs/internals/pbft.md, "A slow
 * primary"). Node 0 is the first primary, and only node 2 has a client. */
#include "four_nodes.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { CLIENT = 2 };

static node_id_t primary(struct four *f)
{
    struct consensus_status status;
    consensus_status(node_consensus(four_node(f, CLIENT), 0), &status);
    return status.leader;
}

/* Sends writes, each of which finds node `slow` stopped for `delay_ms`. */
static void write_with_delays(struct four *f, int slow, int count, uint64_t delay_ms)
{
    for (int i = 0; i < count; i++) {
        four_pause(f, slow, true);
        four_send(f, CLIENT, 0, "SET key value");
        four_run(f, delay_ms);
        four_pause(f, slow, false);
        four_run(f, 15);
        four_take(f, CLIENT, 0);
    }
}

static int start(void **state)
{
    *state = four_start();
    four_run(*state, 500);
    return 0;
}

static int stop(void **state)
{
    four_stop(*state);
    return 0;
}

static void a_slow_primary_is_replaced_within_five_seconds(void **state)
{
    struct four *f = *state;
    node_id_t first = primary(f);
    write_with_delays(f, 0, 40, 100);
    assert_int_not_equal(primary(f), first);
    assert_string_equal(four_ask(f, CLIENT, 1, "GET key"), "$5\r\nvalue\r\n");
}

static void occasional_delays_do_not_add_up(void **state)
{
    struct four *f = *state;
    node_id_t first = primary(f);
    for (int i = 0; i < 8; i++) {
        write_with_delays(f, 0, 1, 400);
        four_run(f, 2500);
    }
    assert_int_equal(primary(f), first);
}

static void a_slow_backup_changes_no_view(void **state)
{
    struct four *f = *state;
    node_id_t first = primary(f);
    write_with_delays(f, 1, 40, 100);
    assert_int_equal(primary(f), first);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_slow_primary_is_replaced_within_five_seconds, start, stop),
        cmocka_unit_test_setup_teardown(occasional_delays_do_not_add_up, start, stop),
        cmocka_unit_test_setup_teardown(a_slow_backup_changes_no_view, start, stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
