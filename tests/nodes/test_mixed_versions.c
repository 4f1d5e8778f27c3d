/* Tests a cluster in the middle of a rolling upgrade, in which some nodes support only cluster version 1.
 *
 * The leader's reply to a forwarded cache write begins with the low byte of its term. A version 1 node treats every
 * reply that begins with '-' (45) as a RESP error and passes it to the client, so the leader must avoid that byte. */
#include "four_nodes.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/door.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

/* Two nodes speak version 1, so at least one of them has to forward its writes, whichever node leads. */
static void configure(int n, struct node_options *options)
{
    options->version_max = n < 2 ? CLUSTER_VERSION_FIRST : CLUSTER_VERSION_NEWEST;
    options->first_term = '-' - 1; /* The first election raises the term by one. */
}

static void test_forwarded_writes_succeed_in_term_45(void **state)
{
    (void)state;
    struct four *f = four_start_raft_with(configure);
    for (int n = 0; n < FOUR; n++) {
        char count[16];
        snprintf(count, sizeof count, ":%d\r\n", n + 1);
        assert_string_equal(four_ask(f, n, 0, "INCR counter"), count);
        assert_int_equal(four_node(f, n)->groups[0].term, '-');
    }
    for (int n = 0; n < FOUR; n++) {
        assert_string_equal(four_ask(f, n, 0, "GET counter"), "$1\r\n4\r\n");
    }
    four_stop(f);
}

static void record_log(void *arg, int n, const struct effect *effect)
{
    if (n == 0 && effect->type == EF_LOGLINE) {
        buf_printf(arg, "%.*s\n", (int)effect->data.len, (const char *)effect->data.ptr);
    }
}

/* A node that has missed a peer's version report takes the peer for a version 1 program, and never asks for its wall
 * clock. It must replace that link, because a new leader serves nothing until it knows another clock. */
static void test_link_without_a_version_report_is_replaced(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    four_run(f, 1000);
    struct node *n = four_node(f, 0);
    struct node_peer *peer = node_peer_of(n, 2);
    assert_int_equal(n->cluster_version, CLUSTER_VERSION_NEWEST);
    struct buf log = {0};
    four_observe(f, record_log, &log);
    peer->version_max = CLUSTER_VERSION_FIRST;
    four_run(f, 2000);
    assert_true(peer_linked(peer));
    assert_int_equal(peer->version_max, CLUSTER_VERSION_NEWEST);
    buf_put_u8(&log, 0);
    assert_non_null(strstr((const char *)log.ptr, "no valid version report has arrived"));
    four_stop(f);
    buf_fini(&log);
}

static void use_write_back(int n, struct node_options *options)
{
    (void)n;
    options->cache_back = true;
}

/* Sends `command` to a follower that learns of the upgrade to the engine only a little later. */
static const char *ask_before_upgrade_is_known(struct four *f, const char *command)
{
    int follower = (int)four_node(f, 0)->groups[0].leader % FOUR;
    struct node *n = four_node(f, follower);
    n->cluster_version = FEATURE_ENGINE - 1;
    commands_choose(n, n->doors);
    four_send(f, follower, 0, command);
    four_run(f, 100);
    cluster_version_raise(n, CLUSTER_VERSION_NEWEST);
    four_run(f, 200);
    return four_take(f, follower, 0);
}

static void test_node_that_missed_the_upgrade_finds_streams(void **state)
{
    (void)state;
    for (int write_back = 0; write_back < 2; write_back++) {
        struct four *f = write_back ? four_start_raft_with(use_write_back) : four_start_raft();
        four_run(f, 10000); /* The first leader hands over to the preferred one. */
        assert_string_equal(four_ask(f, 0, 0, "XADD s 1-1 f v"), "$3\r\n1-1\r\n");
        assert_string_equal(four_ask(f, 0, 0, "EXPIRE s 1000"), ":1\r\n");
        assert_string_equal(ask_before_upgrade_is_known(f, "EXISTS s"), ":1\r\n");
        assert_string_equal(ask_before_upgrade_is_known(f, "TYPE s"), "+stream\r\n");
        assert_string_equal(ask_before_upgrade_is_known(f, "XLEN s"), ":1\r\n");
        assert_string_equal(ask_before_upgrade_is_known(f, "XADD s 2-1 f v"), "$3\r\n2-1\r\n");
        if (write_back) { /* With write-through, the leader refuses it with BUSY. */
            assert_string_equal(ask_before_upgrade_is_known(f, "PERSIST s"), ":1\r\n");
        }
        assert_string_equal(ask_before_upgrade_is_known(f, "DEL s"), ":1\r\n");
        four_stop(f);
    }
}

static void test_node_that_missed_the_upgrade_scans_by_type(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    four_run(f, 10000);
    assert_string_equal(four_ask(f, 0, 0, "XADD s 1-1 f v"), "$3\r\n1-1\r\n");
    assert_string_equal(ask_before_upgrade_is_known(f, "SCAN 0 TYPE stream"), "*2\r\n$1\r\n0\r\n*1\r\n$1\r\ns\r\n");
    assert_string_equal(ask_before_upgrade_is_known(f, "SCAN 0 TYPE string"), "*2\r\n$1\r\n0\r\n*0\r\n");
    four_stop(f);
}

static void stay_below_engine(int n, struct node_options *options)
{
    (void)n;
    options->version_max = FEATURE_ENGINE - 1;
}

/* Starts a cluster that has the stream `s`, and is ready for the upgrade to the engine. */
static struct four *start_before_upgrade(void)
{
    struct four *f = four_start_raft_with(stay_below_engine);
    four_run(f, 10000);
    assert_string_equal(four_ask(f, 0, 0, "XADD s 1-1 f v"), "$3\r\n1-1\r\n");
    for (int i = 0; i < FOUR; i++) {
        struct node *n = four_node(f, i);
        n->opt.version_max = FEATURE_ENGINE;
        for (uint32_t k = 0; k < n->n_peers; k++) {
            n->peers[k].version_max = FEATURE_ENGINE;
        }
    }
    return f;
}

/* Upgrades the cluster, and sends each command on a connection of its own at a follower, whose number it returns. The
 * commands are sent `lead_ms` before the upgrade, which may be negative. If the follower `lags`, it learns of the
 * upgrade only after they have been answered. */
static int race_with_upgrade(struct four *f, const char *const *commands, int lead_ms, bool lags)
{
    int leader = (int)four_node(f, 0)->groups[0].leader - 1, follower = (leader + 1) % FOUR;
    struct node *n = four_node(f, follower);
    for (int ms = -10; ms < 100; ms++) {
        for (int i = 0; ms == -lead_ms && commands[i] != NULL; i++) {
            four_send(f, follower, i, commands[i]);
        }
        if (ms == 0) {
            four_send(f, leader, 1, "CLUSTER.UPGRADE");
        }
        four_run(f, 1);
        if (lags) {
            n->cluster_version = FEATURE_ENGINE - 1;
            commands_choose(n, n->doors);
        }
    }
    cluster_version_raise(n, FEATURE_ENGINE);
    four_run(f, 100);
    assert_int_equal(four_node(f, leader)->cluster_version, FEATURE_ENGINE);
    return follower;
}

/* The older commands ask for strings first and for streams afterwards. A stream may become a key in between. */
static void test_listings_see_a_stream_once_during_the_upgrade(void **state)
{
    (void)state;
    for (int i = 0; i < 12; i++) {
        struct four *f = start_before_upgrade();
        assert_string_equal(four_ask(f, 0, 0, "SET k v"), "+OK\r\n");
        int follower = race_with_upgrade(f, (const char *[]){"DBSIZE", "KEYS s", "KEYS k", NULL}, i / 2 - 3, i % 2);
        assert_string_equal(four_take(f, follower, 0), ":2\r\n");
        assert_string_equal(four_take(f, follower, 1), "*1\r\n$1\r\ns\r\n");
        assert_string_equal(four_take(f, follower, 2), "*1\r\n$1\r\nk\r\n");
        four_stop(f);
    }
}

static void test_flushall_during_the_upgrade_succeeds_only_if_no_key_is_left(void **state)
{
    (void)state;
    for (int lead_ms = -3; lead_ms < 3; lead_ms++) {
        struct four *f = start_before_upgrade();
        int follower = race_with_upgrade(f, (const char *[]){"FLUSHALL", NULL}, lead_ms, true);
        const char *reply = four_take(f, follower, 0);
        if (strcmp(reply, "+OK\r\n") == 0) {
            assert_string_equal(four_ask(f, follower, 0, "EXISTS s"), ":0\r\n");
        } else {
            assert_memory_equal(reply, "-UNCERTAIN", strlen("-UNCERTAIN"));
        }
        four_stop(f);
    }
}

/* The second page of the older SCAN is the one with the streams. */
static void test_scan_that_has_reached_the_streams_finds_them_after_the_upgrade(void **state)
{
    (void)state;
    struct four *f = start_before_upgrade();
    assert_string_equal(four_ask(f, 0, 0, "SCAN 0"), "*2\r\n$13\r\n1099511627776\r\n*0\r\n");
    race_with_upgrade(f, (const char *[]){NULL}, 0, false);
    assert_string_equal(four_ask(f, 0, 0, "SCAN 1099511627776"), "*2\r\n$1\r\n0\r\n*1\r\n$1\r\ns\r\n");
    four_stop(f);
}

/* With several groups, a client's node may learn of the upgrade before the leader of one of them. */
static void test_listing_waits_for_a_leader_that_missed_the_upgrade(void **state)
{
    (void)state;
    struct four *f = start_before_upgrade();
    int follower = (int)four_node(f, 0)->groups[0].leader % FOUR;
    struct node *n = four_node(f, follower);
    n->cluster_version = FEATURE_ENGINE;
    commands_choose(n, n->doors);
    four_send(f, follower, 0, "DBSIZE");
    race_with_upgrade(f, (const char *[]){NULL}, 0, false);
    assert_string_equal(four_take(f, follower, 0), ":1\r\n");
    four_stop(f);
}

static void stay_at_first_version(int n, struct node_options *options)
{
    (void)n;
    options->version_max = CLUSTER_VERSION_FIRST;
}

/* A leader that has missed the upgrade logs a script as an entry of version 1. A replica that was restored from a
 * snapshot ignores that entry, so one that has run since the group was created must ignore it too. */
static void test_script_runs_only_once_its_group_has_left_the_first_version(void **state)
{
    (void)state;
    struct four *f = four_start_raft_with(stay_at_first_version);
    four_run(f, 10000);
    int leader = (int)four_node(f, 0)->groups[0].leader - 1, follower = (leader + 1) % FOUR;
    for (int i = 0; i < FOUR; i++) {
        struct node *n = four_node(f, i);
        n->opt.version_max = FEATURE_SCRIPTS;
        for (uint32_t k = 0; k < n->n_peers; k++) {
            n->peers[k].version_max = FEATURE_SCRIPTS;
        }
    }
    struct node *n = four_node(f, follower);
    n->cluster_version = FEATURE_SCRIPTS;
    commands_choose(n, n->doors);
    const char *script = "EVAL \"return redis.call('INCR',KEYS[1])\" 1 k";
    four_send(f, follower, 0, script);
    four_run(f, 100);
    assert_int_equal(n->groups[0].cluster_version, CLUSTER_VERSION_FIRST);
    assert_string_equal(four_take(f, follower, 0), "");
    assert_string_equal(four_ask(f, leader, 0, "GET k"), "$-1\r\n");

    assert_string_equal(four_ask(f, leader, 0, "CLUSTER.UPGRADE"), "+OK\r\n");
    assert_string_equal(four_ask(f, follower, 1, script), ":1\r\n");
    four_stop(f);
}

/* Runs the paused node n for a millisecond. */
static void step_paused(struct four *f, int n)
{
    four_pause(f, n, false);
    four_run(f, 1);
    four_pause(f, n, true);
}

/* Steps the paused follower until its FLUSHALL has deleted the stream `s`, and then writes that stream again. The
 * FLUSHALL must keep the new stream and delete all others. */
static void write_again_during_flushall(struct four *f, int leader, int follower)
{
    for (int steps = 0; strcmp(four_ask(f, leader, 0, "EXISTS s"), ":0\r\n") != 0; steps++) {
        assert_true(steps < 100);
        step_paused(f, follower);
    }
    assert_string_equal(four_ask(f, leader, 0, "XADD s 2-1 f v"), "$3\r\n2-1\r\n");
    four_pause(f, follower, false);
    four_run(f, 100);
    assert_string_equal(four_take(f, follower, 0), "+OK\r\n");
    assert_string_equal(four_ask(f, leader, 0, "XLEN s"), ":1\r\n");
    assert_string_equal(four_ask(f, leader, 0, "DBSIZE"), ":1\r\n");
}

/* Without the engine, FLUSHALL lists the streams again if one was renamed before it could be deleted. */
static void test_older_flushall_deletes_a_name_once_despite_a_rename(void **state)
{
    (void)state;
    struct four *f = start_before_upgrade();
    int leader = (int)four_node(f, 0)->groups[0].leader - 1, follower = (leader + 1) % FOUR;
    assert_string_equal(four_ask(f, leader, 0, "XADD a 1-1 f v"), "$3\r\n1-1\r\n");
    four_send(f, follower, 0, "FLUSHALL");
    step_paused(f, follower);
    four_run(f, 10); /* The leader lists the streams. */
    assert_string_equal(four_ask(f, leader, 0, "RENAME a b"), "+OK\r\n");
    write_again_during_flushall(f, leader, follower);
    four_stop(f);
}

/* Without the engine, FLUSHALL deletes streams in pages of 1,000, and a new stream is listed in the last one. */
static void test_older_flushall_deletes_a_name_once_over_several_pages(void **state)
{
    (void)state;
    struct four *f = start_before_upgrade();
    int leader = (int)four_node(f, 0)->groups[0].leader - 1, follower = (leader + 1) % FOUR;
    for (int i = 0; i < 1000; i++) {
        char add[32];
        snprintf(add, sizeof add, "XADD s%d 1-1 f v", i);
        assert_string_equal(four_ask(f, leader, 0, add), "$3\r\n1-1\r\n");
    }
    four_send(f, follower, 0, "FLUSHALL");
    step_paused(f, follower);
    write_again_during_flushall(f, leader, follower);
    four_stop(f);
}

static void note_applied(void *arg, uint32_t group, uint64_t index, uint64_t term, slice_t payload, uint64_t digest)
{
    (void)group, (void)term, (void)payload, (void)digest;
    *(uint64_t *)arg = index;
}

/* Node 0 reports the newer version but does not support it, like a node that is rolled back after its report. */
static void test_pbft_node_stops_before_the_entry_that_raises_the_version_too_far(void **state)
{
    (void)state;
    struct four *f = four_start_with(stay_below_engine);
    struct node *old = four_node(f, 0);
    uint64_t observed = 0;
    four_run(f, 200);
    node_observe(old, &(struct node_observer){.arg = &observed, .applied = note_applied});
    uint64_t before_last_report = 0;
    for (int i = 0; i < FOUR; i++) {
        const uint8_t report[] = {SERVICE_META, META_VERSION_MAX, FEATURE_ENGINE, 0, 0, 0};
        four_node(f, i)->opt.version_max = i == 0 ? FEATURE_ENGINE - 1 : FEATURE_ENGINE;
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
    assert_int_equal(four_node(f, 1)->cluster_version, FEATURE_ENGINE);
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_forwarded_writes_succeed_in_term_45),
        cmocka_unit_test(test_link_without_a_version_report_is_replaced),
        cmocka_unit_test(test_node_that_missed_the_upgrade_finds_streams),
        cmocka_unit_test(test_node_that_missed_the_upgrade_scans_by_type),
        cmocka_unit_test(test_listings_see_a_stream_once_during_the_upgrade),
        cmocka_unit_test(test_flushall_during_the_upgrade_succeeds_only_if_no_key_is_left),
        cmocka_unit_test(test_scan_that_has_reached_the_streams_finds_them_after_the_upgrade),
        cmocka_unit_test(test_listing_waits_for_a_leader_that_missed_the_upgrade),
        cmocka_unit_test(test_script_runs_only_once_its_group_has_left_the_first_version),
        cmocka_unit_test(test_older_flushall_deletes_a_name_once_despite_a_rename),
        cmocka_unit_test(test_older_flushall_deletes_a_name_once_over_several_pages),
        cmocka_unit_test(test_pbft_node_stops_before_the_entry_that_raises_the_version_too_far),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
