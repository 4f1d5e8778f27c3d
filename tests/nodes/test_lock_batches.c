/* Tests that the lock commands of one turn share log entries (lock_manager/batcher.c), under Raft and PBFT. */
#include "four_nodes.h"

#include "nodes/lock_manager/lock_sim_probes.h"
#include "nodes/lock_manager/machine/lock_batch.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

static struct four *(*const STARTS[])(void) = {four_start_raft, four_start};

static struct lock_sm_stats stats(struct four *f)
{
    struct lock_sm_stats s;
    lock_sm_stats(node_locks(four_node(f, 0), 0), &s);
    return s;
}

/* Returns the token of the next grant in *replies, and moves *replies past it. */
static uint64_t next_token(const char **replies)
{
    const char *at = strstr(*replies, "token\r\n:");
    assert_non_null(at);
    *replies = at + strlen("token\r\n:");
    return strtoull(*replies, NULL, 10);
}

/* Locks on different resources have the same token exactly if one entry granted them. */
static void a_pipeline_fills_one_entry_after_another(struct four *f, int node)
{
    enum { COUNT = LOCK_BATCH_OPS_MAX + 2 };
    char line[96];
    for (int i = 0; i < COUNT; i++) {
        snprintf(line, sizeof line, "LOCK.ACQUIRE p%d.%d EXCLUSIVE %s i%d.%d", node, i, i % 2 ? "IDEM" : "META", node,
                 i);
        four_send(f, node, 0, line);
    }
    four_run(f, 200);
    const char *replies = four_take(f, node, 0);
    uint64_t first = 0;
    for (int i = 0; i < COUNT; i++) {
        snprintf(line, sizeof line, "\r\np%d.%d\r\n", node, i);
        replies = strstr(replies, line);
        assert_non_null(replies);
        uint64_t token = next_token(&replies);
        first = i == 0 ? token : first;
        assert_true(i < LOCK_BATCH_OPS_MAX ? token == first : token > first);
    }
}

static void a_request_does_not_overtake_a_batch(struct four *f, int node)
{
    char line[64];
    for (int i = 0; i < 3; i++) {
        snprintf(line, sizeof line, "LOCK.ACQUIRE o%d EXCLUSIVE %s 0123456789abcdef", node, i == 2 ? "KEY" : "META");
        four_send(f, node, 0, line);
    }
    four_run(f, 200);
    const char *replies = four_take(f, node, 0);
    assert_true(replies[0] == '*');
    replies = strstr(replies, "-LOCKED");
    assert_true(replies != NULL && strstr(replies + 1, "-LOCKED") != NULL);
}

static void only_the_grant_of_a_closed_connection_is_released(struct four *f, int node)
{
    struct lock_sm_stats before = stats(f);
    four_send(f, node, 1, "LOCK.ACQUIRE shared SHARED");
    four_send(f, node, 2, "LOCK.ACQUIRE shared SHARED");
    four_close(f, node, 1);
    four_run(f, 200);
    assert_non_null(strstr(four_take(f, node, 2), "lock_id"));
    assert_int_equal(stats(f).grants, before.grants + 2);
    assert_int_equal(stats(f).held_shared, before.held_shared + 1);
}

static void a_grant_with_an_idem_id_outlives_its_connection(struct four *f)
{
    four_send(f, 0, 3, "LOCK.ACQUIRE kept EXCLUSIVE IDEM kept\r\nLOCK.ACQUIRE other SHARED");
    four_close(f, 0, 3);
    four_run(f, 200);
    uint64_t grants = stats(f).grants;
    assert_non_null(strstr(four_ask(f, 1, 0, "LOCK.ACQUIRE kept EXCLUSIVE IDEM kept"), "token\r\n"));
    assert_int_equal(stats(f).grants, grants);
}

static void a_batched_repeat_takes_over_a_wait(struct four *f)
{
    four_ask(f, 0, 0, "LOCK.ACQUIRE busy EXCLUSIVE TTL 1000");
    four_send(f, 0, 0, "LOCK.ACQUIRE busy EXCLUSIVE IDEM waits WAIT 5000");
    four_run(f, 100);
    four_send(f, 1, 0, "LOCK.ACQUIRE other SHARED");
    four_send(f, 1, 2, "LOCK.ACQUIRE busy EXCLUSIVE IDEM waits");
    four_run(f, 100);
    assert_non_null(strstr(four_take(f, 0, 0), "-UNBLOCKED"));
    assert_string_equal(four_take(f, 1, 2), "");
    four_run(f, 3000);
    assert_non_null(strstr(four_take(f, 1, 2), "token\r\n"));
}

static void at_the_leader_and_at_followers(void **state)
{
    (void)state;
    for (int protocol = 0; protocol < 2; protocol++) {
        struct four *f = STARTS[protocol]();
        four_run(f, 1000);
        for (int node = 0; node < FOUR; node++) {
            a_pipeline_fills_one_entry_after_another(f, node);
            a_request_does_not_overtake_a_batch(f, node);
            only_the_grant_of_a_closed_connection_is_released(f, node);
        }
        a_grant_with_an_idem_id_outlives_its_connection(f);
        a_batched_repeat_takes_over_a_wait(f);
        four_stop(f);
    }
}

static void every_command_of_a_batch_gets_its_timeout(void **state)
{
    (void)state;
    struct four *f = four_start();
    four_run(f, 1000);
    four_send(f, 0, 0, "LOCK.ACQUIRE a EXCLUSIVE");
    four_send(f, 0, 1, "LOCK.ACQUIRE b EXCLUSIVE");
    four_run(f, 1);
    for (int node = 1; node < FOUR; node++) {
        four_kill(f, node);
    }
    four_run(f, 6000);
    assert_non_null(strstr(four_take(f, 0, 0), "-UNCERTAIN"));
    assert_non_null(strstr(four_take(f, 0, 1), "-UNCERTAIN"));
    four_stop(f);
}

static int leader_of(struct four *f)
{
    int node = 0;
    while (node < FOUR && !four_node(f, node)->groups[0].leads) {
        node++;
    }
    assert_true(node < FOUR);
    return node;
}

static void set_space(struct four *f, int level)
{
    for (int node = 0; node < FOUR; node++) {
        four_set_space(f, node, level);
    }
    four_run(f, 50);
}

static void a_batch_needs_the_space_of_its_neediest_operation(void **state)
{
    (void)state;
    static const enum lock_op_kind KINDS[] = {LOCK_OP_RELEASE, LOCK_OP_RENEW, LOCK_OP_ACQUIRE, LOCK_OP_RELEASE};
    static const enum space_need NEEDS[] = {SPACE_FREES, SPACE_RENEWS, SPACE_LITTLE, SPACE_LITTLE};
    slice_t name = SLICE_LIT("r");
    struct buf items = {0};
    for (size_t i = 0; i < sizeof KINDS / sizeof *KINDS; i++) {
        struct lock_op op = {.kind = KINDS[i], .n = 1, .resources = &name, .mode = LOCK_SHARED, .owner = name};
        struct buf payload = {0};
        lock_batch_add(&items, &op);
        buf_put_u8(&payload, SERVICE_LOCKS);
        lock_op_encode(&payload, &(struct lock_op){.kind = LOCK_OP_BATCH, .items = buf_slice(&items)});
        assert_int_equal(service_by_id(SERVICE_LOCKS)->space_needed(buf_slice(&payload)), NEEDS[i]);
        buf_fini(&payload);
    }
    buf_fini(&items);
}

/* The acquires and the releases of one turn alternate, and only the acquires are refused. */
static void a_low_disk_accepts_a_batch_of_releases(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    four_run(f, 1000);
    for (int node = 0; node < FOUR; node++) {
        set_space(f, 0);
        four_send(f, node, 0, "LOCK.ACQUIRE a EXCLUSIVE\r\nLOCK.ACQUIRE b EXCLUSIVE");
        four_run(f, 50);
        const char *grants = four_take(f, node, 0);
        unsigned long long a = next_token(&grants), b = next_token(&grants);
        set_space(f, 1);
        for (int i = 0; i < FOUR; i++) {
            four_node(f, i)->ration.log_bytes = 4 << 20; /* This leaves room for releases, but none for acquires. */
        }
        char line[64];
        for (int i = 0; i < 2; i++) {
            four_send(f, node, 1, i == 0 ? "LOCK.ACQUIRE c EXCLUSIVE" : "LOCK.ACQUIRE d EXCLUSIVE");
            snprintf(line, sizeof line, "LOCK.RELEASE %s %llu", i == 0 ? "a" : "b", i == 0 ? a : b);
            four_send(f, node, 0, line);
        }
        four_run(f, 50);
        assert_string_equal(four_take(f, node, 0), ":1\r\n:1\r\n");
        const char *refusals = four_take(f, node, 1);
        assert_memory_equal(refusals, "-FULL ", strlen("-FULL "));
        assert_non_null(strstr(refusals, "\n-FULL "));
        assert_int_equal(stats(f).held_exclusive, 0);
    }
    four_stop(f);
}

static void set_waves_of_three(int node, struct node_options *options)
{
    (void)node;
    static struct bounds bounds;
    bounds = BOUNDS_DEFAULT;
    bounds.max[BOUND_WAVE] = 3;
    options->bounds = &bounds;
}

/* Returns true if an operation waits for the unanswered batch of some other clients. It must not wait for long. */
static bool waits_behind(int clients, uint64_t flush_us)
{
    struct four *f = four_start_raft_with(set_waves_of_three);
    four_run(f, 1000);
    int leader = leader_of(f), node = (leader + 1) % FOUR;
    four_hold(f, leader, node, true);
    four_node(f, node)->usual_flush_us = flush_us;
    for (int conn = 0; conn < clients; conn++) {
        four_send(f, node, conn, "LOCK.ACQUIRE a SHARED");
    }
    four_run(f, 1);
    uint64_t requests = four_node(f, node)->n_requests;
    four_send(f, node, clients, "LOCK.ACQUIRE a SHARED");
    four_run(f, 1);
    bool waits = four_node(f, node)->n_requests == requests;
    four_run(f, 2);
    assert_int_equal(four_node(f, node)->n_requests, requests + 1);
    four_stop(f);
    return waits;
}

static void only_many_clients_on_a_quick_disk_form_waves(void **state)
{
    (void)state;
    assert_true(waits_behind(2, 100));
    assert_false(waits_behind(1, 100));
    assert_false(waits_behind(2, 2000));
}

static void hold_frames_for(struct four *f, int node, bool held)
{
    for (int i = 1; i < FOUR; i++) {
        four_hold(f, (node + i) % FOUR, node, held);
    }
}

/* The lock's grace period ends during a second long command, while the batch of two other clients is unanswered. */
static void a_renewal_after_a_long_command_waits_for_no_wave(void **state)
{
    (void)state;
    struct four *f = four_start_raft_with(set_waves_of_three);
    four_run(f, 8000);
    int leader = leader_of(f);
    char renew[64];
    const char *id = strstr(four_ask(f, leader, 2, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 2000"), "lock_id\r\n$");
    assert_non_null(id);
    snprintf(renew, sizeof renew, "LOCK.RENEW r %llu", strtoull(strchr(strchr(id, '$'), '\n'), NULL, 10));
    four_run_busy(f, 1u << leader, 3000);
    four_run_busy(f, 0, 20);
    hold_frames_for(f, leader, true);
    four_send(f, leader, 0, "LOCK.ACQUIRE a SHARED");
    four_send(f, leader, 1, "LOCK.ACQUIRE a SHARED");
    four_run(f, 1);
    four_run_busy(f, 1u << leader, 3000);
    four_run_busy(f, 0, 0);
    four_send(f, leader, 2, renew);
    four_run(f, 3);
    hold_frames_for(f, leader, false);
    four_run(f, 100);
    assert_non_null(strstr(four_ask(f, leader, 3, "LOCK.INFO r"), "ann"));
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(at_the_leader_and_at_followers),
        cmocka_unit_test(only_many_clients_on_a_quick_disk_form_waves),
        cmocka_unit_test(a_renewal_after_a_long_command_waits_for_no_wave),
        cmocka_unit_test(every_command_of_a_batch_gets_its_timeout),
        cmocka_unit_test(a_batch_needs_the_space_of_its_neediest_operation),
        cmocka_unit_test(a_low_disk_accepts_a_batch_of_releases),
    };
    return cmocka_run_group_tests_name("lock_batches", tests, NULL, NULL);
}
