/* Tests the cluster version with which a cluster is created, and that only an operator raises it later under Raft. */
#include "four_nodes.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { LAST = FOUR - 1, PREVIOUS = CLUSTER_VERSION_NEWEST - 1, ABSENCE_MS = 4000 };

static void assert_version(struct four *f, uint32_t version)
{
    for (int n = 0; n < FOUR; n++) {
        assert_int_equal(four_node(f, n)->cluster_version, version);
        assert_int_equal(four_node(f, n)->groups[0].cluster_version, version);
    }
}

static void start_over(struct four *f)
{
    for (int n = 0; n < FOUR; n++) {
        four_kill(f, n);
        four_wipe_disk(f, n);
    }
    for (int n = 0; n < FOUR; n++) {
        four_restart(f, n);
    }
}

/* Crashes a node in each of the milliseconds of the bootstrap, and once afterwards. */
static void check_restarts(struct four *f)
{
    bool created = false;
    for (uint64_t ms = 1; !created; ms++) {
        start_over(f);
        four_run(f, ms);
        created = four_node(f, LAST)->groups[0].hosted;
        four_kill(f, LAST);
        four_run(f, ABSENCE_MS);
        four_restart(f, LAST);
        four_run(f, 2000);
        assert_version(f, CLUSTER_VERSION_NEWEST);
    }
    four_stop(f);
}

static void shard(int n, struct node_options *options)
{
    (void)n;
    options->keyspace = KEYSPACE_SHARDED;
}

static void a_restart_does_not_lower_the_version(void **state)
{
    (void)state;
    check_restarts(four_start_raft());
    check_restarts(four_start_raft_with(shard));
    check_restarts(four_start());
}

static void one_older_node(int n, struct node_options *options)
{
    options->version_max = n == LAST ? PREVIOUS : CLUSTER_VERSION_NEWEST;
}

static void an_upgraded_cluster_waits_for_the_operator(void **state)
{
    (void)state;
    struct four *f = four_start_raft_with(one_older_node);
    four_run(f, ABSENCE_MS);
    assert_int_equal(cluster_version_supported(four_node(f, 0)), PREVIOUS);
    four_kill(f, LAST);
    four_options(f, LAST)->version_max = CLUSTER_VERSION_NEWEST;
    four_restart(f, LAST);
    four_run(f, 10000);
    assert_version(f, PREVIOUS);
    assert_int_equal(cluster_version_supported(four_node(f, 0)), CLUSTER_VERSION_NEWEST);
    assert_string_equal(four_ask(f, 0, 0, "CLUSTER.UPGRADE"), "+OK\r\n");
    four_run(f, 100);
    assert_version(f, CLUSTER_VERSION_NEWEST);
    four_stop(f);
}

static void all_older(int n, struct node_options *options)
{
    (void)n;
    options->version_max = PREVIOUS;
}

static void note_applied(void *arg, uint32_t group, uint64_t index, uint64_t term, slice_t payload, uint64_t digest)
{
    (void)group, (void)term, (void)payload, (void)digest;
    *(uint64_t *)arg = index;
}

/* Node 0 reports the newer version but does not support it, like a node that is rolled back after its report. */
static void a_pbft_node_stops_before_the_entry_that_raises_the_version_too_far(void **state)
{
    (void)state;
    struct four *f = four_start_with(all_older);
    struct node *old = four_node(f, 0);
    uint64_t observed = 0;
    four_run(f, 200);
    node_observe(old, &(struct node_observer){.arg = &observed, .applied = note_applied});
    uint64_t before_last_report = 0;
    for (int i = 0; i < FOUR; i++) {
        const uint8_t report[] = {SERVICE_META, META_VERSION_MAX, CLUSTER_VERSION_NEWEST, 0, 0, 0};
        four_node(f, i)->opt.version_max = i == 0 ? PREVIOUS : CLUSTER_VERSION_NEWEST;
        before_last_report = old->groups[0].applied;
        four_forge(f, i, slice_of(report, sizeof report));
        for (int ms = 0; ms < 200 && !old->version_too_old; ms++) {
            four_run(f, 1);
        }
    }
    assert_true(old->version_too_old);
    assert_int_equal(old->groups[0].applied, before_last_report);
    assert_int_equal(observed, before_last_report);
    four_kill(f, 0);
    assert_string_equal(four_ask(f, 1, 0, "SET k v"), "+OK\r\n");
    assert_int_equal(four_node(f, 1)->cluster_version, CLUSTER_VERSION_NEWEST);
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_restart_does_not_lower_the_version),
        cmocka_unit_test(an_upgraded_cluster_waits_for_the_operator),
        cmocka_unit_test(a_pbft_node_stops_before_the_entry_that_raises_the_version_too_far),
    };
    return cmocka_run_group_tests_name("new_cluster", tests, NULL, NULL);
}
