/* Tests cluster bootstrap under PBFT. A node accepts its peers' account of the initial members only when enough of them
 * agree, because one may be Byzantine. */
#include "four_nodes.h"

#include "nodes/base_node/membership/bootstrap.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { BEGUN = 2 };

/* Makes node `from` report the initial members' data directory IDs to node 0, with `last` as the last member. */
static void report_initial_members(struct four *f, int from, struct initial_member last)
{
    struct node *n = four_node(f, 0);
    struct buf b = {0};
    buf_put_u8(&b, BEGUN);
    buf_put_u64(&b, 0);
    buf_put_u64(&b, 0);
    buf_put_u32(&b, FOUR);
    buf_put_u32(&b, FOUR);
    for (int i = 0; i < FOUR; i++) {
        buf_put_u32(&b, i == FOUR - 1 ? last.node : (uint32_t)i + 1);
        buf_put_u64(&b, i == FOUR - 1 ? last.disk : four_node(f, i)->opt.node_uuid);
    }
    struct reader r = reader_of(buf_slice(&b));
    bootstrap_receive(n, node_peer_of(n, (node_id_t)from + 1), &r);
    buf_fini(&b);
}

static void initial_members_need_matching_reports(void **state)
{
    struct four *f = *state = four_start();
    struct node *n = four_node(f, 0);
    uint64_t disk = four_node(f, FOUR - 1)->opt.node_uuid;
    n->meta.n_initial_members = 0;
    n->bootstrap.waiting = true;
    report_initial_members(f, 1, (struct initial_member){.node = FOUR, .disk = disk});
    assert_true(n->bootstrap.waiting);
    report_initial_members(f, 2, (struct initial_member){.node = FOUR, .disk = disk + 1});
    assert_true(n->bootstrap.waiting);
    report_initial_members(f, 3, (struct initial_member){.node = FOUR, .disk = disk});
    assert_false(n->bootstrap.waiting);
    assert_int_equal(n->meta.initial_members[FOUR - 1].disk, disk);
    n->bootstrap.sealed_seq = 0; /* Undo the effect on a node that has in fact bootstrapped long ago. */
    four_stop(f);
}

static void invalid_member_ids_are_refused(void **state)
{
    struct four *f = *state = four_start();
    struct node *n = four_node(f, 0);
    uint64_t refused = metrics_get_at(&n->metrics, METRIC_REFUSED_TOTAL, REFUSED_PEER);
    report_initial_members(f, 1, (struct initial_member){.node = 2, .disk = 1});
    assert_int_equal(metrics_get_at(&n->metrics, METRIC_REFUSED_TOTAL, REFUSED_PEER), refused + 1);
    report_initial_members(f, 1, (struct initial_member){.node = 0, .disk = 1});
    assert_int_equal(metrics_get_at(&n->metrics, METRIC_REFUSED_TOTAL, REFUSED_PEER), refused + 2);
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(initial_members_need_matching_reports),
                                       cmocka_unit_test(invalid_member_ids_are_refused)};
    return cmocka_run_group_tests_name("bootstrap_bft", tests, NULL, NULL);
}
