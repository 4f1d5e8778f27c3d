/* Tests which nodes may share a cluster, and which data directories they accept, when their processors differ
 * (base_node/membership/processors.h). The nodes only claim their processors; tests/arm64/ runs real ones. */
#include "four_nodes.h"

#include "consensus/pbft/pbft_replica.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define X86 PROCESSOR_X86_64
#define ARM PROCESSOR_ARM64

#define MIXED "where scripts have other results below cluster version 9"
#define MOVED "holds data of a cluster version below 9 from x86-64"

enum {
    LAST = FOUR - 1,
    BOUND_VERSION = FEATURE_PORTABLE_SCRIPTS - 1,
    PATIENCE_MS = 30000,
    RETRIES_MS = 5000 /* A refused peer tries twice in this time. */
};
enum disk { KEPT, WIPED };

static struct cluster {
    struct four *f;
    bool pbft;
    bool reports_bound;   /* Each node supports only BOUND_VERSION once the cluster has been created. */
    int count;            /* The value of the key `counter`. */
    struct buf log[FOUR]; /* What each node has logged since its last start. */
    uint64_t first_applied[FOUR];
} c;

#define RUN_UNTIL(condition)                                                                                           \
    for (int waited_ms = 0; !(condition); waited_ms += 10) {                                                           \
        assert_true(waited_ms < PATIENCE_MS);                                                                          \
        four_run(c.f, 10);                                                                                             \
    }

static struct node *node(int n)
{
    return four_node(c.f, n);
}

static struct node_group *group(int n)
{
    return &node(n)->groups[0];
}

static bool linked(int n, int other)
{
    return peer_linked(node_peer_of(node(n), (node_id_t)other + 1));
}

static void record_log(void *arg, int n, const struct effect *effect)
{
    (void)arg;
    if (c.reports_bound && node(n) != NULL && !node(n)->bootstrap.waiting) {
        node(n)->opt.version_max = BOUND_VERSION;
    }
    if (effect->type == EF_LOGLINE) {
        buf_append_slice(&c.log[n], buf_slice(&effect->data));
    }
}

static bool logged(int n, const char *text)
{
    return c.log[n].len > 0 && memmem(c.log[n].ptr, c.log[n].len, text, strlen(text)) != NULL;
}

static void record_first(void *arg, uint32_t id, uint64_t index, uint64_t term, slice_t payload, uint64_t digest)
{
    (void)id, (void)term, (void)payload, (void)digest;
    uint64_t *first = arg;
    *first = *first != 0 ? *first : index;
}

static void all_x86(int n, struct node_options *options)
{
    (void)n;
    options->processor = X86;
}

static void half_arm(int n, struct node_options *options)
{
    options->processor = n % 2 == 0 ? X86 : ARM;
}

/* Returns NULL, or the reason why the node refuses its disk. */
static const char *try_restart(int n, enum processor program, enum disk disk)
{
    if (node(n) != NULL) {
        four_kill(c.f, n);
    }
    if (disk == WIPED) {
        four_wipe_disk(c.f, n);
    }
    four_options(c.f, n)->processor = program;
    buf_clear(&c.log[n]);
    c.first_applied[n] = 0;
    const char *refusal = four_try_restart(c.f, n);
    if (refusal == NULL) {
        node_observe(node(n), &(struct node_observer){.arg = &c.first_applied[n], .applied = record_first});
    }
    return refusal;
}

static void restart(int n, enum processor program, enum disk disk)
{
    assert_null(try_restart(n, program, disk));
}

static const char *ask(int n, const char *command)
{
    const char *reply;
    four_send(c.f, n, 0, command);
    RUN_UNTIL((reply = four_take(c.f, n, 0))[0] != '\0');
    return reply;
}

/* Runs a script at node n, which must see every earlier write. */
static void write_at(int n)
{
    char expected[16];
    snprintf(expected, sizeof expected, ":%d\r\n", ++c.count);
    assert_string_equal(ask(n, "EVAL \"return redis.call('INCR',KEYS[1])\" 1 counter"), expected);
}

/* Writes enough for several PBFT checkpoints. */
static void write_many(void)
{
    for (int i = 0; i < 5 * REPLICA_CHECKPOINT_INTERVAL; i++) {
        write_at(0);
    }
}

static void expect_caught_up(int n)
{
    int other = n == 0 ? 1 : 0;
    write_at(other);
    uint64_t index = group(other)->applied;
    RUN_UNTIL(group(n)->hosted && group(n)->applied >= index);
    write_at(n);
}

static void replace(int n, enum processor program, enum disk disk)
{
    restart(n, program, disk);
    expect_caught_up(n);
}

static void start(void (*configure)(int n, struct node_options *options))
{
    c.f = c.pbft ? four_start_with(configure) : four_start_raft_with(configure);
    four_observe(c.f, record_log, NULL);
    four_close_links_gracefully(c.f); /* A node sends its own report before it refuses a peer. */
    for (int n = 0; n < FOUR; n++) {
        four_set_disk(c.f, n, FOUR_DISK_WORKS);
    }
    for (int n = 0; n < FOUR; n++) {
        RUN_UNTIL(node(n)->cluster_version == CLUSTER_VERSION_NEWEST);
        write_at(n);
    }
}

/* Makes the first leader of a new Raft cluster begin its log as an old release did. */
static void propose_bound_entry(void)
{
    for (int turn = 0;; turn++) {
        int n = turn % FOUR;
        assert_true(turn < FOUR * PATIENCE_MS);
        if (group(n)->hosted && group(n)->leads) {
            assert_true(cluster_version_propose(node(n), group(n), BOUND_VERSION));
            return;
        }
        four_run(c.f, n == LAST);
    }
}

/* Makes the members of a new PBFT cluster report a bound version through the log first. */
static void report_bound_version(void)
{
    c.reports_bound = true;
    for (int n = 0; n < FOUR; n++) {
        RUN_UNTIL(group(n)->cluster_version == BOUND_VERSION);
    }
    c.reports_bound = false;
    for (int n = 0; n < FOUR; n++) {
        restart(n, X86, KEPT);
    }
}

/* Starts an x86-64 cluster whose log has bound entries. Returns the index of the last one. */
static uint64_t start_upgraded(void)
{
    start(all_x86);
    for (int n = 0; n < FOUR; n++) {
        four_kill(c.f, n);
    }
    for (int n = 0; n < FOUR; n++) {
        restart(n, X86, WIPED);
    }
    c.count = 0;
    (c.pbft ? report_bound_version : propose_bound_entry)();
    for (int n = 0; n < FOUR; n++) {
        RUN_UNTIL(group(n)->cluster_version >= CLUSTER_VERSION_FLOOR && group(n)->bound_index > 0);
        write_at(n);
    }
    return group(0)->bound_index;
}

/* Checks that node n has logged `reason` and gets no entry, while the others go on. */
static void expect_refused(int n, const char *reason)
{
    RUN_UNTIL(logged(n, reason));
    write_at(0);
    four_run(c.f, RETRIES_MS);
    assert_int_equal(c.first_applied[n], 0);
    assert_int_equal(group(n)->applied, 0);
}

static void test_new_mixed_cluster_works(void **state)
{
    (void)state;
    start(half_arm);
    replace(1, ARM, WIPED);
    replace(2, X86, KEPT);
    for (int n = 0; n < FOUR; n++) {
        assert_false(logged(n, MIXED));
    }
}

static void test_other_kind_joins_by_snapshot_while_writes_continue(void **state)
{
    (void)state;
    uint64_t bound = start_upgraded();
    assert_int_equal(group(0)->snapshot_index, 0);
    restart(LAST, ARM, WIPED);
    for (int writes = 0; c.first_applied[LAST] == 0; writes++) {
        assert_true(writes < 300);
        write_at(writes % LAST);
        four_run(c.f, 50);
    }
    assert_true(logged(LAST, MIXED));
    assert_true(c.first_applied[LAST] > bound);
    expect_caught_up(LAST);
    RUN_UNTIL(linked(LAST, 0) && linked(LAST, 1) && linked(LAST, 2));
}

static void join_idle_cluster(int n)
{
    restart(n, ARM, WIPED);
    for (int other = 0; other < FOUR; other++) {
        RUN_UNTIL(other == n || (group(n)->applied > 0 && linked(n, other)));
    }
    expect_caught_up(n);
}

/* A node refuses its directory when it restores it, or else as soon as it has seen the end of its log. */
static void expect_directory_refused(int n)
{
    const char *refusal = try_restart(n, ARM, KEPT);
    if (refusal != NULL) {
        assert_non_null(strstr(refusal, MOVED));
        return;
    }
    RUN_UNTIL(logged(n, MOVED));
    assert_true(node(n)->version_too_old);
    assert_true(group(n)->cluster_version < FEATURE_PORTABLE_SCRIPTS);
}

static void test_moved_directory_is_refused_while_it_has_bound_entries(void **state)
{
    (void)state;
    start_upgraded();
    write_many();
    expect_directory_refused(0);
    replace(0, X86, KEPT);

    join_idle_cluster(LAST);
    replace(0, ARM, KEPT);
    RUN_UNTIL(node(0)->processors.directory == ARM);
}

static bool some_node_has_refused_its_directory(void)
{
    bool refused = false;
    for (int n = 0; n < FOUR; n++) {
        refused = refused || logged(n, MOVED);
        assert_true(logged(n, MOVED) || group(n)->bound_index == 0);
    }
    return refused;
}

/* The nodes apply nothing of so short a log before they have been linked. */
static void test_moved_directory_is_refused_if_its_bound_entries_are_not_applied_at_the_start(void **state)
{
    (void)state;
    start_upgraded();
    for (int n = 0; n < FOUR; n++) {
        restart(n, ARM, KEPT);
        four_cut(c.f, n, true);
    }
    four_run(c.f, 1000);
    assert_true(c.pbft || logged(0, MOVED));
    for (int n = 0; n < FOUR; n++) {
        four_cut(c.f, n, false);
    }
    RUN_UNTIL(some_node_has_refused_its_directory());
    for (int n = 0; n < FOUR; n++) {
        restart(n, X86, KEPT);
    }
    write_at(0);
}

static void test_other_second_fingerprint_is_refused(void **state)
{
    (void)state;
    start(half_arm);
    four_options(c.f, LAST)->portable_fingerprint = 1;
    restart(LAST, ARM, WIPED);
    expect_refused(LAST, "its script engine computes different results");
    four_options(c.f, LAST)->portable_fingerprint = 0;
    replace(LAST, ARM, WIPED);
}

static void take_pbft_snapshot(void)
{
    uint64_t previous = group(0)->snapshot_index;
    four_run(c.f, 1000);
    checkpoint_request_backup(node(0), group(0));
    write_many();
    assert_true(group(0)->snapshot_index > previous);
}

/* A state transfer makes a replica forget the checkpoints which show that its bound entries have been replaced. */
static void test_replica_keeps_its_mixed_links_during_a_state_transfer(void **state)
{
    (void)state;
    start_upgraded();
    take_pbft_snapshot();
    replace(LAST, ARM, KEPT);
    RUN_UNTIL(linked(LAST, 1));
    four_run(c.f, 1000);
    four_cut(c.f, 1, true);
    take_pbft_snapshot();
    four_cut(c.f, 1, false);
    buf_clear(&c.log[1]);
    for (int ms = 0; group(1)->applied <= group(0)->snapshot_index; ms++) {
        assert_true(ms < PATIENCE_MS);
        four_run(c.f, 1);
        processors_duty(node(1));
    }
    assert_false(logged(1, MIXED));
    expect_caught_up(1);
}

/* Makes node n, which keeps its data, report from now on that it is bound to arm64. */
static void claim_arm(int n)
{
    node(n)->opt.processor = node(n)->processors.directory = ARM;
    four_cut(c.f, n, false);
}

static void test_false_report_causes_no_endless_snapshots(void **state)
{
    (void)state;
    start_upgraded();
    claim_arm(LAST);
    group(LAST)->bound_index = UINT64_MAX;
    RUN_UNTIL(group(0)->snapshot_index > 0);
    write_many(); /* A second snapshot may have been requested before the first one was stable. */
    uint64_t snapshot = group(0)->snapshot_index;
    four_run(c.f, 3 * RETRIES_MS);
    write_many();
    assert_true(node(0)->now_ms < node(0)->processors.awaited_until_ms);
    assert_int_equal(group(0)->snapshot_index, snapshot);
}

static int use_raft(void **state)
{
    (void)state;
    c = (struct cluster){0};
    return 0;
}

static int use_pbft(void **state)
{
    (void)state;
    c = (struct cluster){.pbft = true};
    return 0;
}

static int stop(void **state)
{
    (void)state;
    if (c.f != NULL) {
        four_stop(c.f);
    }
    for (int n = 0; n < FOUR; n++) {
        buf_fini(&c.log[n]);
    }
    return 0;
}

#define UNDER(protocol, test)                                                                                          \
    {                                                                                                                  \
#test " (" #protocol ")", test, use_##protocol, stop, NULL                                                     \
    }
#define UNDER_BOTH(test) UNDER(raft, test), UNDER(pbft, test)

int main(void)
{
    const struct CMUnitTest tests[] = {
        UNDER_BOTH(test_new_mixed_cluster_works),
        UNDER_BOTH(test_other_kind_joins_by_snapshot_while_writes_continue),
        UNDER_BOTH(test_moved_directory_is_refused_while_it_has_bound_entries),
        UNDER_BOTH(test_moved_directory_is_refused_if_its_bound_entries_are_not_applied_at_the_start),
        UNDER_BOTH(test_other_second_fingerprint_is_refused),
        UNDER(pbft, test_replica_keeps_its_mixed_links_during_a_state_transfer),
        UNDER(pbft, test_false_report_causes_no_endless_snapshots),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
