/* Tests an empty node that finds its cluster already running under Raft. It may be an initial member that was cut off
 * during the bootstrap, and its groups may then need its replicas for a majority.
 *
 * The test plays node 2, which has sealed the set of initial members. */
#include "one_node.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/bootstrap.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { PEER = 2, MEMBERS = 3, CLUSTER_ID = 77, BOOTSTRAP_DONE = 2, JOIN_MS = 2000 };

static struct one_node o;

static void find_running_cluster(void)
{
    one_start(&o, MEMBERS);
    o.node->cluster_id = CLUSTER_ID;
    o.node->cluster_version = CLUSTER_VERSION_NEWEST;
}

/* Makes the peer reply with the sealed set, in which the node's data directory has the ID `disk`. */
static void reply_with_disk(uint64_t disk)
{
    struct buf reply = {0};
    buf_put_u8(&reply, BOOTSTRAP_DONE);
    buf_put_u64(&reply, 0);       /* The key of the bootstrap. */
    buf_put_u64(&reply, 0);       /* The hash of the set. */
    buf_put_u32(&reply, MEMBERS); /* The number of replicas in each group. */
    buf_put_u32(&reply, MEMBERS);
    for (node_id_t id = 1; id <= MEMBERS; id++) {
        buf_put_u32(&reply, id);
        buf_put_u64(&reply, id == o.options.self ? disk : id);
    }
    struct reader r = reader_of(buf_slice(&reply));
    struct peer_msg report = one_peer_report(&o, CLUSTER_VERSION_NEWEST, CLUSTER_VERSION_NEWEST);
    one_peer_greets(&o, PEER);
    one_peer_says(&o, &report);
    bootstrap_receive(o.node, node_peer_of(o.node, PEER), &r);
    buf_fini(&reply);
    one_run(&o, 100);
}

static uint32_t count_replicas(void)
{
    uint32_t count = 0;
    for (uint32_t group = 0; group < o.options.groups; group++) {
        count += node_consensus(o.node, group) != NULL;
    }
    return count;
}

static int stop(void **state)
{
    (void)state;
    one_stop(&o);
    return 0;
}

static void an_initial_member_creates_its_replicas_after_a_late_reply(void **state)
{
    (void)state;
    find_running_cluster();
    one_run(&o, (uint64_t)10 * JOIN_MS);
    assert_int_equal(count_replicas(), 0);
    reply_with_disk(o.options.node_uuid);
    assert_int_equal(count_replicas(), o.options.groups);
}

static void a_member_that_lost_its_disk_creates_no_replica(void **state)
{
    (void)state;
    find_running_cluster();
    reply_with_disk(o.options.node_uuid + 1);
    assert_false(o.node->bootstrap.waiting);
    assert_int_equal(count_replicas(), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(an_initial_member_creates_its_replicas_after_a_late_reply, stop),
        cmocka_unit_test_teardown(a_member_that_lost_its_disk_creates_no_replica, stop)};
    return cmocka_run_group_tests_name("bootstrap", tests, NULL, NULL);
}
