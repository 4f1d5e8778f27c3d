/* Tests that groups record each database's levels through failures, and that under PBFT one node's false reports
 * neither cause nor prevent a refusal. */
#include "../utils/test.h"
#include "four_nodes.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_budget.h"

#include <stdio.h>

enum { ROOMY_BYTES = 16 * 1024 * 1024, TINY_BYTES = 64, HONEST = 1 };

static void set_memory(struct node_options *options, uint64_t bytes)
{
    options->cache_memory_bytes = options->queue_memory_bytes = options->lock_memory_bytes = bytes;
}

static void configure(int n, struct node_options *options)
{
    (void)n;
    set_memory(options, ROOMY_BYTES);
}

static struct node_group *group_at(struct four *f, int n)
{
    return &four_node(f, n)->groups[0];
}

static int leader_of(struct four *f)
{
    int n = 0;
    while (four_node(f, n) == NULL || !group_is_primary(group_at(f, n))) {
        n++;
        assert_true(n < FOUR);
    }
    return n;
}

/* Sends a write that needs more of the resource. */
static void send_write(struct four *f, int n, enum tenant_resource resource)
{
    static const char *const COMMANDS[][2] = {{"SET k", " v"},
                                              {"QUEUE.PUBLISH jobs m", ""},
                                              {"LOCK.ACQUIRE l", " EXCLUSIVE OWNER ann TTL 600000"},
                                              {"QUEUE.PUBLISH jobs m", ""}};
    static unsigned number;
    char command[96];
    snprintf(command, sizeof command, "%s%u%s", COMMANDS[resource][0], number++, COMMANDS[resource][1]);
    four_send(f, n, 0, command);
}

static void assert_reply(const char *reply, const char *error)
{
    if (error != NULL ? strncmp(reply, error, strlen(error)) != 0 : reply[0] == '-' || reply[0] == '\0') {
        fail_msg("expected %s, but received %s", error != NULL ? error : "success", reply);
    }
}

static void assert_write(struct four *f, int n, enum tenant_resource resource, const char *error)
{
    send_write(f, n, resource);
    four_run(f, 100);
    assert_reply(four_take(f, n, 0), error);
}

static struct four *with_data(struct four *f)
{
    four_run(f, 2000);
    for (int i = 0; i < 2 * RESOURCE_COUNT; i++) {
        assert_write(f, HONEST, i % RESOURCE_COUNT, NULL);
    }
    return f;
}

/* Sends every kind of report with which a node could claim that everything is full, or that nothing is. */
static void lie(struct four *f, int liar, bool claims_full)
{
    struct node *n = four_node(f, liar);
    uint8_t report[2 + sizeof(struct tenant_levels)] = {SERVICE_ADMIN, SERVICE_LEVELS};
    memset(report + 2, claims_full ? LEVEL_EXHAUSTED : LEVEL_AMPLE, sizeof report - 2);
    four_forge(f, liar, slice_of(report + 1, sizeof report - 1));
    report[1] = ADMIN_LEVELS;

    struct buf op = {0};
    buf_put_u8(&op, SERVICE_QUEUE);
    queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_MEMORY, .wall_ms = n->wall_ms});
    buf_put_u8(&op, claims_full ? LEVEL_FULL : LEVEL_AMPLE);
    four_forge(f, liar, buf_slice(&op));
    buf_fini(&op);

    uint64_t bound = claims_full ? TINY_BYTES : ROOMY_BYTES;
    cache_propose_number(group_cache(n->groups), &(struct leader_entry){0}, CACHE_ENTRY_VOTE, bound);
    cache_propose_number(group_cache(n->groups), &(struct leader_entry){0}, CACHE_ENTRY_BOUND, bound);
    struct cache_msg usage = {.kind = CACHE_MSG_USAGE, .version = claims_full ? ROOMY_BYTES : 0, .seq = bound};
    uint8_t condition[] = {SERVICE_ADMIN, ADMIN_CONDITION, claims_full ? CONDITION_DISK_FULL | CONDITION_LOG_ENDS : 0};
    for (struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        admin_notify(n, p, 0, slice_of(report, sizeof report));
        admin_notify(n, p, 0, slice_of(condition, sizeof condition));
        cache_send(n, p->member.id, &usage);
    }
}

/* The liar's own code corrects its votes, so it repeats the lies in every millisecond. */
static void assert_write_despite_lies(struct four *f, int liar, enum tenant_resource resource, const char *error)
{
    const struct level_machine *m = group_at(f, HONEST)->machine[SERVICE_LEVELS];
    struct tenant_levels truth = m->levels;
    bool has_voted = false;
    for (int ms = 0; ms < 40; ms++) {
        lie(f, liar, error == NULL);
        if (ms == 15) {
            send_write(f, HONEST, resource);
        }
        four_run(f, 1);
        assert_memory_equal(&m->levels, &truth, sizeof truth);
        has_voted |= levels_are_ample(&m->votes[liar]) == (error != NULL);
    }
    assert_true(has_voted);
    four_run(f, 100);
    assert_reply(four_take(f, HONEST, 0), error);
}

static void check_liar(int liar)
{
    struct four *f = with_data(four_start_with(configure));
    assert_int_equal(leader_of(f), 0);
    set_memory(&four_node(f, liar)->opt, TINY_BYTES);
    four_run(f, 300);
    for (int resource = 0; resource < RESOURCE_COUNT; resource++) {
        assert_write_despite_lies(f, liar, resource, NULL);
    }
    assert_reply(four_ask(f, HONEST, 0, "CONFIG SET disk-db0 1b"), NULL);
    four_run(f, 500);
    assert_write_despite_lies(f, liar, RESOURCE_DISK, "-FULL");
    assert_reply(four_ask(f, HONEST, 0, "CONFIG SET disk-db0 0"), NULL);
    for (int n = 0; n < FOUR; n++) {
        set_memory(&four_node(f, n)->opt, n == liar ? ROOMY_BYTES : TINY_BYTES);
    }
    four_run(f, 500);
    for (int resource = 0; resource < RESOURCE_DISK; resource++) {
        assert_write_despite_lies(f, liar, resource, "-OOM");
    }
    four_stop(f);
}

static void test_a_lying_primary_changes_no_refusal(void **state)
{
    (void)state;
    check_liar(0);
}

static void test_a_lying_backup_changes_no_refusal(void **state)
{
    (void)state;
    check_liar(3);
}

static void test_two_votes_decide_and_malformed_ones_do_not_count(void **state)
{
    (void)state;
    struct four *f = with_data(four_start_with(configure));
    four_node(f, 2)->opt.lock_memory_bytes = TINY_BYTES;
    uint8_t vote[2 + sizeof(struct tenant_levels)] = {SERVICE_LEVELS};
    for (size_t len = 1; len <= sizeof vote; len++) {
        memset(vote + 1, len == sizeof vote - 1 ? LEVEL_EXHAUSTED + 1 : LEVEL_FULL, sizeof vote - 1);
        four_forge(f, 3, slice_of(vote, len));
        for (int ms = 0; ms < 10; ms++) {
            four_run(f, 1);
            assert_true(levels_are_ample(recorded_levels(group_at(f, HONEST))));
        }
    }
    four_node(f, 3)->opt.lock_memory_bytes = TINY_BYTES;
    four_run(f, 300);
    assert_write(f, HONEST, RESOURCE_LOCKS, "-OOM");
    four_stop(f);
}

static void test_a_full_follower_counts_until_it_is_gone(void **state)
{
    (void)state;
    struct four *f = with_data(four_start_raft_with(configure));
    int leader = leader_of(f), full = (leader + 1) % FOUR, other = (leader + 2) % FOUR;
    four_node(f, full)->opt.queue_memory_bytes = TINY_BYTES;
    four_run(f, 300);
    assert_write(f, other, RESOURCE_QUEUES, "-OOM");
    four_kill(f, leader);
    for (int ms = 0; ms < 4000; ms++) {
        four_run(f, 1);
        assert_int_equal(recorded_levels(group_at(f, other))->queues[0], LEVEL_FULL);
    }
    four_restart(f, leader);
    four_kill(f, full);
    four_run(f, 4000);
    assert_write(f, other, RESOURCE_QUEUES, NULL);
    four_stop(f);
}

static void test_a_snapshot_keeps_the_levels(void **state)
{
    (void)state;
    struct four *f = with_data(four_start_raft_with(configure));
    int leader = leader_of(f), follower = (leader + 1) % FOUR;
    four_set_disk(f, follower, FOUR_DISK_WORKS);
    set_memory(&four_node(f, leader)->opt, TINY_BYTES);
    four_run(f, 500);
    uint64_t index = group_at(f, follower)->applied;
    group_at(f, follower)->space.replay_work = UINT64_MAX / 2; /* This makes a snapshot due. */
    assert_write(f, follower, RESOURCE_LOCKS, "-OOM");
    four_run(f, 1000);
    assert_true(group_at(f, follower)->snapshot_index >= index);
    four_kill(f, follower);
    four_restart(f, follower);
    four_run(f, 1000);
    assert_write(f, follower, RESOURCE_QUEUES, "-OOM");
    assert_write(f, follower, RESOURCE_LOCKS, "-OOM");
    four_run(f, 500);
    assert_int_equal(node_state_hash(four_node(f, follower), 0), node_state_hash(four_node(f, leader), 0));
    four_stop(f);
}

/* The client would fill the budget several times between two periodic measurements. */
static void check_overshoot(struct four *f)
{
    enum { BUDGET_BYTES = 256 * 1024, META_BYTES = 900 };
    for (int n = 0; n < FOUR; n++) {
        four_node(f, n)->opt.lock_memory_bytes = BUDGET_BYTES;
    }
    four_run(f, 200);
    enum { PER_MS = 8, ROUND_TRIP_MS = 10 };
    for (int i = 0; i < 100 * PER_MS; i++) {
        char command[META_BYTES + 100];
        snprintf(command, sizeof command, "LOCK.ACQUIRE p%d EXCLUSIVE OWNER ann TTL 600000 META %0*d", i, META_BYTES,
                 0);
        four_send(f, HONEST, 0, command);
        four_run(f, i % PER_MS == 0);
    }
    four_run(f, 500);
    assert_in_range(four_node(f, HONEST)->tenants.of[RESOURCE_LOCKS][0].used, BUDGET_BYTES / 32 * 31,
                    BUDGET_BYTES + ROUND_TRIP_MS * PER_MS * (META_BYTES + 400));
    four_stop(f);
}

static void test_a_fast_client_overshoots_by_one_round_trip(void **state)
{
    (void)state;
    check_overshoot(with_data(four_start_raft_with(configure)));
    check_overshoot(with_data(four_start_with(configure)));
}

static void test_a_pipeline_that_waited_for_its_topic_is_stopped_too(void **state)
{
    (void)state;
    enum { BATCHES = 50, MESSAGES = 1000 };
    struct four *f = with_data(four_start_raft_with(configure));
    struct buf command = {0};
    buf_printf(&command, "QUEUE.PUBLISHBATCH new %d", MESSAGES);
    for (int i = 0; i < MESSAGES; i++) {
        buf_append_str(&command, " x");
    }
    buf_printf(&command, " DELAY 3600000%c", '\0');
    for (int n = 0; n < FOUR; n++) {
        four_node(f, n)->opt.queue_memory_bytes = 256 * 1024;
        four_node(f, n)->opt.sim_checks = false;
        four_slow_log(f, n, 2 * BATCHES);
    }
    for (int i = 0; i < BATCHES; i++) {
        four_send(f, HONEST, 0, (const char *)command.ptr);
        four_run(f, 1);
    }
    four_run(f, 3000);
    struct queue_sm_stats stats;
    queue_sm_stats(queue_machine(group_at(f, HONEST))->sm, &stats);
    assert_in_range(stats.messages, MESSAGES, BATCHES * MESSAGES / 2);
    buf_fini(&command);
    four_stop(f);
}

static void test_only_the_disk_can_be_overdrawn(void **state)
{
    (void)state;
    for (size_t at = 0; at < sizeof(struct tenant_levels); at++) {
        struct tenant_levels levels = {0}, out;
        uint8_t *level = (uint8_t *)&levels + at;
        slice_t bytes = slice_of(&levels, sizeof levels);
        *level = LEVEL_OVERDRAWN;
        assert_false(levels_decode(bytes, FEATURE_OVERDRAFT - 1, &out));
        assert_int_equal(levels_decode(bytes, FEATURE_OVERDRAFT, &out), memchr(levels.disk, *level, DATABASES) != NULL);
        *level = LEVEL_OVERDRAWN + 1;
        assert_false(levels_decode(bytes, FEATURE_OVERDRAFT, &out));
    }
}

enum { WORKER = 1 }; /* a connection */

static void log_in_worker(struct four *f)
{
    assert_reply(four_ask(f, HONEST, 0, "ACL SETUSER w on nopass worker ~* +@all"), NULL);
    assert_reply(four_ask(f, HONEST, 0, "RPUSH work a b c d"), NULL);
    assert_reply(four_ask(f, HONEST, WORKER, "AUTH w any"), NULL);
}

/* Locks count against a disk quota, but no level of the disk refuses them. They can thus use up an overdraft. A worker
 * gets jobs only during its first half. */
static void check_disk_levels(struct four *f, enum tenant_level after_half, enum tenant_level after_all)
{
    enum { META_BYTES = 1000, OVERDRAFT_BYTES = 1024 * 1024, MARGIN_BYTES = 64 * 1024 };
    const struct tenant_usage *usage = &four_node(f, HONEST)->tenants.of[RESOURCE_DISK][0];
    bool has_worker = after_half == LEVEL_HALF_DRAWN;
    if (has_worker) {
        log_in_worker(f);
    }
    assert_reply(four_ask(f, HONEST, 0, "CONFIG SET disk-db0 1b"), NULL);
    four_run(f, 500);
    const struct {
        uint64_t drawn;
        enum tenant_level level;
    } steps[] = {{OVERDRAFT_BYTES / 2 - MARGIN_BYTES, LEVEL_FULL},
                 {OVERDRAFT_BYTES / 2 + MARGIN_BYTES, after_half},
                 {OVERDRAFT_BYTES - MARGIN_BYTES, after_half},
                 {OVERDRAFT_BYTES + MARGIN_BYTES, after_all}};
    uint64_t full_bytes = usage->used;
    for (unsigned step = 0, locks = 0; step < sizeof steps / sizeof *steps; step++) {
        while (usage->used < full_bytes + steps[step].drawn) {
            for (int i = 0; i < 32; i++) {
                char command[META_BYTES + 100];
                snprintf(command, sizeof command, "LOCK.ACQUIRE p%u EXCLUSIVE OWNER ann TTL 600000 META %0*d", locks++,
                         META_BYTES, 0);
                four_send(f, HONEST, 0, command);
            }
            four_run(f, 20);
            assert_reply(four_take(f, HONEST, 0), NULL);
        }
        four_run(f, 300);
        for (int n = 0; n < FOUR; n++) {
            assert_int_equal(recorded_levels(group_at(f, n))->disk[0], steps[step].level);
        }
        if (has_worker) {
            const char *expected = steps[step].level == LEVEL_FULL ? "$1\r\na\r\n" : "$-1\r\n";
            assert_string_equal(four_ask(f, HONEST, WORKER, "LPOP work"), expected);
        }
    }
    assert_write(f, HONEST, RESOURCE_DISK, "-FULL");
    assert_reply(four_ask(f, HONEST, 0, "CONFIG SET disk-db0 0"), NULL);
    four_run(f, 500);
    assert_write(f, HONEST, RESOURCE_DISK, NULL);
    four_stop(f);
}

static void configure_unchecked(int n, struct node_options *options)
{
    configure(n, options);
    options->sim_checks = false;
}

static void test_the_disk_records_each_half_of_the_overdraft(void **state)
{
    (void)state;
    check_disk_levels(with_data(four_start_raft_with(configure_unchecked)), LEVEL_HALF_DRAWN, LEVEL_OVERDRAWN);
    check_disk_levels(with_data(four_start_with(configure_unchecked)), LEVEL_HALF_DRAWN, LEVEL_OVERDRAWN);
}

/* One command of delayed messages takes its database past the setting and the whole reserve. */
static void test_an_overshoot_stops_no_neighbour(void **state)
{
    (void)state;
    enum { BUDGET_BYTES = 128 * 1024, MESSAGES = 1000, GREEDY = 1 };
    struct four *f = with_data(four_start_raft_with(configure_unchecked));
    const struct tenant_usage *usage = four_node(f, HONEST)->tenants.of[RESOURCE_QUEUES];
    for (int n = 0; n < FOUR; n++) {
        four_node(f, n)->opt.queue_memory_bytes = BUDGET_BYTES;
    }
    assert_reply(four_ask(f, HONEST, GREEDY, "SELECT 1"), NULL);
    struct buf command = {0};
    buf_printf(&command, "QUEUE.PUBLISHBATCH hooks %d", MESSAGES);
    for (int i = 0; i < MESSAGES; i++) {
        buf_append_str(&command, " x");
    }
    buf_printf(&command, " DELAY 3600000%c", '\0');
    assert_reply(four_ask(f, HONEST, GREEDY, "QUEUE.CREATE hooks PARTITIONS 1"), NULL);
    for (int i = 0; i < 4; i++) {
        four_send(f, HONEST, GREEDY, (const char *)command.ptr);
    }
    four_run(f, 1500);
    four_take(f, HONEST, GREEDY);
    assert_true(usage[1].used > BUDGET_BYTES + BUDGET_BYTES / 16 && usage[0].used > BUDGET_BYTES / 256);
    assert_reply(four_ask(f, HONEST, GREEDY, "QUEUE.PUBLISH hooks x"), "-OOM");
    assert_write(f, HONEST, RESOURCE_QUEUES, NULL);
    buf_fini(&command);
    four_stop(f);
}

static void assert_limit(const struct growth_limit *limits, uint32_t needed, uint64_t pause_bytes, uint64_t unit_bytes)
{
    struct growth_limit limit = growth_limit_reached_by(limits, FOUR, needed);
    assert_int_equal(limit.pause_bytes, pause_bytes);
    assert_int_equal(limit.unit_bytes, unit_bytes);
}

static void test_one_vote_neither_sets_nor_lifts_a_growth_limit(void **state)
{
    (void)state;
    assert_limit((struct growth_limit[FOUR]){{1, 1}}, 2, 0, 0);
    assert_limit((struct growth_limit[FOUR]){{1, 1}}, 1, 1, 1);
    assert_limit((struct growth_limit[FOUR]){{1, 1}, {70, 20}, {50, 30}, {60, 40}}, 2, 50, 20);
    assert_limit((struct growth_limit[FOUR]){{0, 0}, {70, 20}, {50, 30}, {60, 40}}, 2, 60, 30);
    assert_limit((struct growth_limit[FOUR]){{UINT64_MAX, UINT64_MAX}, {50, 20}, {50, 20}}, 2, 50, 20);
}

static void test_a_snapshot_keeps_the_growth_limit(void **state)
{
    (void)state;
    struct level_machine saved = {.n_votes = FOUR, .limit_votes = {{0}, {70, 20}, {50, 30}}, .built_bytes = 9};
    struct level_machine loaded = {.n_votes = FOUR};
    struct buf bytes = {0};
    uint8_t id;
    LEVEL_MACHINE.snapshot_begin(&saved, NULL, NULL);
    assert_true(LEVEL_MACHINE.snapshot_step(&saved, SIZE_MAX, &bytes, &id));
    assert_true(LEVEL_MACHINE.restore_piece(&loaded, id, buf_slice(&bytes)) && LEVEL_MACHINE.restore_end(&loaded));
    assert_true(loaded.limit.pause_bytes == 70 && loaded.limit.unit_bytes == 30 && loaded.built_bytes == 9);
    assert_int_equal(LEVEL_MACHINE.digest(&loaded), LEVEL_MACHINE.digest(&saved));
    assert_true(LEVEL_MACHINE.restore_piece(&loaded, id, slice_of(bytes.ptr, bytes.len - 1)));
    assert_false(LEVEL_MACHINE.restore_end(&loaded));
    buf_fini(&bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_lying_primary_changes_no_refusal),
        cmocka_unit_test(test_a_lying_backup_changes_no_refusal),
        cmocka_unit_test(test_two_votes_decide_and_malformed_ones_do_not_count),
        cmocka_unit_test(test_a_full_follower_counts_until_it_is_gone),
        cmocka_unit_test(test_a_snapshot_keeps_the_levels),
        cmocka_unit_test(test_a_fast_client_overshoots_by_one_round_trip),
        cmocka_unit_test(test_a_pipeline_that_waited_for_its_topic_is_stopped_too),
        cmocka_unit_test(test_only_the_disk_can_be_overdrawn),
        cmocka_unit_test(test_the_disk_records_each_half_of_the_overdraft),
        cmocka_unit_test(test_an_overshoot_stops_no_neighbour),
        cmocka_unit_test(test_one_vote_neither_sets_nor_lifts_a_growth_limit),
        cmocka_unit_test(test_a_snapshot_keeps_the_growth_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
