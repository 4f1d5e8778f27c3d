/* Tests cluster bootstrap under PBFT. A node accepts its peers' account of the initial members only when enough of them
 * agree, because one may be Byzantine. */
#include "four_nodes.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/bootstrap.h"
#include "nodes/base_node/membership/cluster_meta.h"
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

/* Makes node 1 report `count` valid initial members, with as many replicas. Returns true if node 0 refuses that. */
static bool refuses_replicas(struct four *f, uint32_t count)
{
    struct node *n = four_node(f, 0);
    uint64_t refused = metrics_get_at(&n->metrics, METRIC_REFUSED_TOTAL, REFUSED_PEER);
    struct buf b = {0};
    buf_put_u8(&b, BEGUN);
    buf_put_u64(&b, 0);
    buf_put_u64(&b, 0);
    buf_put_u32(&b, count);
    buf_put_u32(&b, count);
    for (uint32_t id = 1; id <= count; id++) {
        buf_put_u32(&b, id);
        buf_put_u64(&b, id);
    }
    struct reader r = reader_of(buf_slice(&b));
    bootstrap_receive(n, node_peer_of(n, 2), &r);
    buf_fini(&b);
    return metrics_get_at(&n->metrics, METRIC_REFUSED_TOTAL, REFUSED_PEER) > refused;
}

static void too_many_replicas_are_refused(void **state)
{
    struct four *f = *state = four_start();
    assert_false(refuses_replicas(f, CONSENSUS_MEMBERS_MAX));
    assert_true(refuses_replicas(f, CONSENSUS_MEMBERS_MAX + 1));
    four_stop(f);
}

/* Returns true if `n` accepts stored metadata with two initial members, whose IDs are 1 and `second`. */
static bool loads_initial_members(struct node *n, uint32_t replicas, node_id_t second)
{
    struct buf meta = {0}, members = {0};
    buf_put_u16(&meta, 1); /* This is the first format, which has no node types. */
    buf_put_bytes(&meta, slice_str(n->opt.creation_settings));
    buf_put_u32(&meta, n->cluster_version);
    buf_put_u32(&meta, n->replication.current);
    buf_put_u64(&meta, n->replication.epoch);
    buf_put_u64(&meta, n->meta.disk);
    buf_put_u8(&meta, 1); /* The only flag says that the node has bootstrapped. */
    buf_put_u32(&meta, replicas);
    buf_put_u32(&meta, 2);
    for (int i = 0; i < 2; i++) {
        buf_put_u32(&meta, i == 0 ? 1 : second);
        buf_put_u64(&meta, 1);
    }
    members_snapshot(n, &members);
    buf_put_bytes(&meta, buf_slice(&members));
    bool loaded = cluster_meta_load(n, buf_slice(&meta));
    buf_fini(&members);
    buf_fini(&meta);
    return loaded;
}

static void invalid_stored_members_are_refused(void **state)
{
    struct four *f = *state = four_start();
    struct node *n = four_node(f, 0);
    assert_false(loads_initial_members(n, 2, 1));
    assert_false(loads_initial_members(n, 2, 0));
    assert_false(loads_initial_members(n, 0, 2));
    assert_false(loads_initial_members(n, 3, 2));
    assert_true(loads_initial_members(n, 2, 2));
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(initial_members_need_matching_reports), cmocka_unit_test(invalid_member_ids_are_refused),
        cmocka_unit_test(too_many_replicas_are_refused), cmocka_unit_test(invalid_stored_members_are_refused)};
    return cmocka_run_group_tests_name("bootstrap_bft", tests, NULL, NULL);
}
