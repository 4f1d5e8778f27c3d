/* Tests how the cluster version rises under PBFT (version_reports.h). A node whose version_max is the floor stands for
 * the previous release. */
#include "four_nodes.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { FLOOR = CLUSTER_VERSION_FLOOR, NEWEST = CLUSTER_VERSION_NEWEST, LAST = FOUR - 1 };
enum { SETTLE_MS = 1500, EXPIRY_MS = 6000, FOUNDING_MS = 8000 };

static void run_previous_release(int n, struct node_options *options)
{
    (void)n;
    options->version_max = FLOOR;
}

static void restart_as(struct four *f, int n, uint32_t version_max)
{
    if (four_node(f, n) != NULL) {
        four_kill(f, n);
    }
    four_options(f, n)->version_max = version_max;
    four_restart(f, n);
}

static void assert_version(struct four *f, uint32_t version)
{
    for (int i = 0; i < FOUR; i++) {
        if (four_node(f, i) != NULL) {
            assert_int_equal(four_node(f, i)->cluster_version, version);
            assert_int_equal(four_node(f, i)->groups[0].cluster_version, version);
        }
    }
}

/* Returns the report of node n as node 0 has applied it. */
static uint32_t report_of(struct four *f, int n)
{
    const struct history_member *m = history_member(&four_node(f, 0)->groups[0].checkpoints->history, (node_id_t)n + 1);
    return m != NULL ? m->version : 0;
}

static void forge(struct four *f, int n, uint8_t code, uint8_t version)
{
    const uint8_t op[] = {SERVICE_META, code, version, 0, 0, 0};
    four_forge(f, n, slice_of(op, sizeof op));
}

/* Starts a cluster with the previous release, and restarts each node with this one. */
static struct four *start_upgraded(void)
{
    struct four *f = four_start_with(run_previous_release);
    for (int i = 0; i < FOUR; i++) {
        restart_as(f, i, NEWEST);
        four_run(f, SETTLE_MS);
    }
    return f;
}

/* Leaves an upgrade half finished: the last node has died before it reported the new version. */
static struct four *start_half_raised(void)
{
    struct four *f = start_upgraded();
    four_pause(f, LAST, true);
    four_send(f, 0, 1, "CLUSTER.UPGRADE");
    four_run(f, 1);
    four_kill(f, LAST);
    four_pause(f, LAST, false);
    four_run(f, SETTLE_MS);
    for (int i = 0; i < FOUR; i++) {
        assert_int_equal(report_of(f, i), i == LAST ? FLOOR : NEWEST);
    }
    return f;
}

/* Creates a cluster whose last node dies between the bootstrap and its first report. */
static struct four *start_without_last_report(uint32_t last_version_max)
{
    struct four *f = four_start();
    for (int i = 0; i < FOUR; i++) {
        four_kill(f, i);
        four_wipe_disk(f, i);
        four_set_disk(f, i, FOUR_DISK_WORKS);
    }
    for (int i = 0; i < FOUR; i++) {
        restart_as(f, i, i == LAST ? last_version_max : NEWEST);
    }
    four_stall_log(f, LAST, true);
    four_run(f, SETTLE_MS);
    four_kill(f, LAST);
    four_stall_log(f, LAST, false);
    assert_int_equal(report_of(f, 0), NEWEST);
    assert_int_equal(report_of(f, LAST), 0);
    return f;
}

static void only_the_command_raises_the_version(void **state)
{
    (void)state;
    struct four *f = start_upgraded();
    assert_version(f, FLOOR);
    restart_as(f, LAST, FLOOR);
    four_run(f, SETTLE_MS);
    assert_string_equal(four_ask(f, LAST, 0, "SET k v"), "+OK\r\n");
    assert_non_null(strstr(four_ask(f, 1, 0, "CLUSTER.UPGRADE"), "-ERR n4 does not yet support"));
    four_kill(f, LAST);
    four_run(f, 100);
    assert_non_null(strstr(four_ask(f, 1, 0, "CLUSTER.UPGRADE"), "-BUSY n4 cannot be reached"));
    restart_as(f, LAST, NEWEST);
    four_run(f, SETTLE_MS);
    assert_version(f, FLOOR);
    assert_string_equal(four_ask(f, 1, 0, "CLUSTER.UPGRADE"), "+OK\r\n");
    four_run(f, SETTLE_MS);
    assert_version(f, NEWEST);
    four_stop(f);
}

static void an_upgrade_outlasts_a_quick_restart(void **state)
{
    (void)state;
    struct four *f = start_half_raised();
    restart_as(f, LAST, NEWEST);
    four_run(f, SETTLE_MS);
    assert_version(f, NEWEST);
    four_stop(f);
}

static void an_unfinished_upgrade_is_withdrawn(void **state)
{
    (void)state;
    struct four *f = start_half_raised();
    restart_as(f, LAST, FLOOR);
    four_run(f, EXPIRY_MS);
    assert_string_equal(four_ask(f, LAST, 0, "SET k v"), "+OK\r\n");
    for (int i = 0; i < FOUR; i++) {
        assert_int_equal(report_of(f, i), FLOOR);
    }
    for (int i = LAST; i >= 0; i--) { /* Each node replays the old request. */
        restart_as(f, i, NEWEST);
        four_run(f, SETTLE_MS);
    }
    assert_version(f, FLOOR);
    four_stop(f);
}

static void note_highest_report(struct four *f, uint32_t *highest)
{
    for (int ms = 0; ms < EXPIRY_MS; ms++) {
        four_run(f, 1);
        *highest = report_of(f, LAST) > *highest ? report_of(f, LAST) : *highest;
    }
}

static void an_empty_node_does_not_take_its_cluster_for_new(void **state)
{
    (void)state;
    struct four *f = start_upgraded();
    uint32_t highest = 0;
    four_kill(f, LAST);
    four_wipe_disk(f, LAST);
    four_restart(f, LAST);
    note_highest_report(f, &highest);
    assert_int_equal(highest, FLOOR);
    assert_string_equal(four_ask(f, LAST, 0, "CLUSTER.UPGRADE"), "+OK\r\n");
    four_stop(f);
}

static void a_liar_cannot_raise_the_version_past_a_member(void **state)
{
    (void)state;
    struct four *f = start_upgraded();
    restart_as(f, LAST, FLOOR);
    four_run(f, SETTLE_MS);
    forge(f, 1, META_UPGRADE, NEWEST);
    forge(f, 1, META_VERSION_MAX, NEWEST);
    forge(f, 1, META_VERSION_VOTE, NEWEST);
    four_run(f, SETTLE_MS);
    assert_int_equal(report_of(f, 2), NEWEST);
    assert_version(f, FLOOR);
    assert_string_equal(four_ask(f, LAST, 0, "SET k v"), "+OK\r\n");
    four_stop(f);
}

static void a_member_corrects_a_false_report_in_its_name(void **state)
{
    (void)state;
    struct four *f = start_upgraded();
    forge(f, 1, META_VERSION_MAX, FLOOR - 4);
    for (int ms = 0; ms < SETTLE_MS && report_of(f, 1) == FLOOR; ms++) {
        four_run(f, 1);
    }
    assert_int_equal(report_of(f, 1), FLOOR - 4);
    four_run(f, SETTLE_MS);
    assert_int_equal(report_of(f, 1), FLOOR);
    uint64_t applied = four_node(f, 0)->groups[0].applied;
    four_run(f, EXPIRY_MS);
    assert_int_equal(four_node(f, 0)->groups[0].applied, applied);
    four_stop(f);
}

/* The last node is linked, but its stalled disk keeps it from reporting. */
static void a_node_names_the_member_whose_report_is_missing(void **state)
{
    (void)state;
    struct four *f = start_without_last_report(NEWEST);
    four_restart(f, LAST);
    four_stall_log(f, LAST, true);
    for (int i = 0; i < LAST; i++) {
        restart_as(f, i, NEWEST);
    }
    four_run(f, 4000);
    assert_int_equal(report_of(f, LAST), 0);
    const char *problem = floor_problem(four_node(f, 0));
    assert_true(problem != NULL && strstr(problem, "still waits for n4: ") != NULL);
    four_stall_log(f, LAST, false);
    four_run(f, FOUNDING_MS);
    assert_string_equal(four_ask(f, 0, 0, "SET k v"), "+OK\r\n");
    four_stop(f);
}

static void the_others_continue_without_a_running_member_that_the_operator_names(void **state)
{
    (void)state;
    struct four *f = start_without_last_report(NEWEST);
    four_restart(f, LAST);
    four_stall_log(f, LAST, true);
    for (int i = 0; i < LAST; i++) {
        memcpy(four_options(f, i)->upgrade_without, "n4", sizeof "n4");
        restart_as(f, i, NEWEST);
    }
    four_run(f, 4000);
    assert_int_equal(report_of(f, LAST), 0);
    assert_null(floor_problem(four_node(f, 0)));
    assert_string_equal(four_ask(f, 0, 0, "SET k v"), "+OK\r\n");
    four_stop(f);
}

static void note_applied(void *arg, uint32_t group, uint64_t index, uint64_t term, slice_t payload, uint64_t digest)
{
    (void)group, (void)term, (void)payload, (void)digest;
    *(uint64_t *)arg = index;
}

/* The last node has reported the new version but does not support it, as if it had been put back just then. */
static void the_previous_release_stops_before_the_entry_that_raises_the_version(void **state)
{
    (void)state;
    struct four *f = start_upgraded();
    restart_as(f, LAST, FLOOR);
    four_run(f, SETTLE_MS);
    struct node *old = four_node(f, LAST);
    uint64_t observed = 0;
    node_observe(old, &(struct node_observer){.arg = &observed, .applied = note_applied});
    forge(f, 0, META_UPGRADE, NEWEST);
    four_run(f, SETTLE_MS);
    uint64_t before_last_report = old->groups[0].applied;
    forge(f, LAST, META_VERSION_MAX, NEWEST);
    for (int ms = 0; ms < SETTLE_MS && !old->version_too_old; ms++) {
        four_run(f, 1);
    }
    assert_true(old->version_too_old);
    assert_int_equal(old->groups[0].applied, before_last_report);
    assert_int_equal(observed, before_last_report);
    four_kill(f, LAST);
    assert_string_equal(four_ask(f, 1, 0, "SET k v"), "+OK\r\n");
    assert_version(f, NEWEST);
    four_stop(f);
}

static void a_new_cluster_serves_without_a_dead_member(void **state)
{
    (void)state;
    struct four *f = start_without_last_report(NEWEST);
    const struct node *n = four_node(f, 0);
    assert_false(n->groups[0].ready);
    for (int ms = 0; ms < FOUNDING_MS && !floor_covers_replica(&n->groups[0]); ms++) {
        four_run(f, 1);
    }
    uint64_t raised_at = n->groups[0].applied;
    assert_false(floor_is_reached(n));
    for (int ms = 0; ms < FOUNDING_MS && !floor_is_reached(n); ms++) {
        four_run(f, 1);
    }
    assert_true(n->groups[0].snapshot_index > raised_at);
    assert_string_equal(four_ask(f, 0, 0, "SET k v"), "+OK\r\n");
    assert_version(f, FLOOR);
    four_restart(f, LAST);
    four_run(f, EXPIRY_MS);
    assert_version(f, NEWEST);
    assert_string_equal(four_ask(f, LAST, 0, "GET k"), "$1\r\nv\r\n");
    four_stop(f);
}

static void a_dead_founder_may_return_with_the_previous_release(void **state)
{
    (void)state;
    struct four *f = start_without_last_report(FLOOR);
    four_run(f, FOUNDING_MS);
    assert_string_equal(four_ask(f, 0, 0, "SET k v"), "+OK\r\n");
    four_restart(f, LAST);
    four_run(f, EXPIRY_MS);
    assert_string_equal(four_ask(f, LAST, 0, "GET k"), "$1\r\nv\r\n");
    restart_as(f, LAST, NEWEST);
    four_run(f, SETTLE_MS);
    assert_version(f, FLOOR);
    four_stop(f);
}

/* The votes of fewer than a quorum change nothing, and a replica below the floor proposes no other operation. */
static void two_votes_do_not_raise_the_version(void **state)
{
    (void)state;
    struct four *f = start_without_last_report(NEWEST);
    struct node *n = four_node(f, 0);
    const uint8_t tick[] = {SERVICE_META, META_CLOCK};
    uint64_t before = n->groups[0].applied, ticket;
    assert_int_not_equal(group_propose(n, &n->groups[0], slice_of(tick, sizeof tick), &ticket), PROPOSE_OK);
    forge(f, 1, META_VERSION_VOTE, FLOOR);
    forge(f, 1, META_VERSION_VOTE, FLOOR);
    forge(f, 2, META_VERSION_VOTE, FLOOR);
    four_run(f, SETTLE_MS);
    assert_int_equal(n->groups[0].applied, before + 3);
    assert_version(f, FEATURE_BFT);
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_the_command_raises_the_version),
        cmocka_unit_test(an_upgrade_outlasts_a_quick_restart),
        cmocka_unit_test(an_unfinished_upgrade_is_withdrawn),
        cmocka_unit_test(an_empty_node_does_not_take_its_cluster_for_new),
        cmocka_unit_test(a_liar_cannot_raise_the_version_past_a_member),
        cmocka_unit_test(a_member_corrects_a_false_report_in_its_name),
        cmocka_unit_test(a_node_names_the_member_whose_report_is_missing),
        cmocka_unit_test(the_others_continue_without_a_running_member_that_the_operator_names),
        cmocka_unit_test(the_previous_release_stops_before_the_entry_that_raises_the_version),
        cmocka_unit_test(a_new_cluster_serves_without_a_dead_member),
        cmocka_unit_test(a_dead_founder_may_return_with_the_previous_release),
        cmocka_unit_test(two_votes_do_not_raise_the_version),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
