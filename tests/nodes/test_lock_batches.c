/* Tests that the lock commands of one turn share log entries (lock_manager/batcher.c), under Raft and PBFT. */
#include "four_nodes.h"

#include "nodes/lock_manager/lock_sim_probes.h"
#include "nodes/lock_manager/machine/lock_batch.h"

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
    char line[64];
    for (int i = 0; i < COUNT; i++) {
        snprintf(line, sizeof line, "LOCK.ACQUIRE p%d.%d EXCLUSIVE", node, i);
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
        snprintf(line, sizeof line, "LOCK.ACQUIRE o%d EXCLUSIVE %s id%d", node, i == 2 ? "IDEM" : "META", node);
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(at_the_leader_and_at_followers),
        cmocka_unit_test(every_command_of_a_batch_gets_its_timeout),
    };
    return cmocka_run_group_tests_name("lock_batches", tests, NULL, NULL);
}
