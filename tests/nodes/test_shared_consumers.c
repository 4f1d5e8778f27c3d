/* Tests where consumers send their claims (queue_offers.c, queue_waiting.c), on one node in virtual time. */
#include "one_node.h"

#include "nodes/queue_node/group_queue.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { PRODUCER = 1, WORKER = 2, GROUPS = 6, MESSAGES = 24 };

#define ASSIGNED "QUEUE.CONSUME t GROUP assigned CONSUMER c"
#define SHARED "QUEUE.CONSUME t GROUP shared CONSUMER c SHARED"

static struct one_node o;

static void use_many_groups(struct node_options *options)
{
    options->groups = GROUPS;
}

static int begin(void **state)
{
    (void)state;
    one_options = use_many_groups;
    one_start(&o, 1);
    one_open(&o, PRODUCER, DOOR_RESP);
    one_open(&o, WORKER, DOOR_RESP);
    assert_string_equal(one_ask(&o, PRODUCER, "QUEUE.CREATE t PARTITIONS 6 VISIBILITY 3600000"), "+OK\r\n");
    return 0;
}

static int end(void **state)
{
    (void)state;
    one_stop(&o);
    return 0;
}

static void publish(int key, int priority)
{
    char command[80];
    snprintf(command, sizeof command, "QUEUE.PUBLISH t priority%d KEY k%d PRIORITY %d", priority, key, priority);
    assert_int_equal(one_ask(&o, PRODUCER, command)[0], '$');
}

static uint64_t applied_entries(void)
{
    uint64_t sum = 0;
    for (uint32_t group = 0; group < GROUPS; group++) {
        sum += node_applied(o.node, group);
    }
    return sum;
}

static void one_idle_worker_gets_a_message_of_any_raft_group(void **state)
{
    (void)state;
    assert_string_equal(one_ask(&o, WORKER, SHARED), "*0\r\n");
    uint64_t before = applied_entries();
    for (int i = 0; i < MESSAGES; i++) {
        buf_clear(&o.conns[WORKER].out);
        one_send(&o, WORKER, SHARED " BLOCK 0\r\n");
        one_run(&o, 5);
        assert_int_equal(o.conns[WORKER].out.len, 0);
        publish(i, 0);
        one_run(&o, 5);
        assert_true(o.conns[WORKER].out.len > 0);
        assert_memory_equal(o.conns[WORKER].out.ptr, "*1\r\n", 4);
    }
    /* Each message needs a publish and a claim. The rest are renewals and ticks. */
    assert_in_range(applied_entries() - before, 2 * MESSAGES, 3 * MESSAGES - 1);
}

static void assert_priorities_are_exact(const char *consume)
{
    for (int i = 0; i < MESSAGES; i++) {
        publish(i, i % 4);
    }
    for (int i = 0; i < MESSAGES; i++) {
        char expected[24];
        snprintf(expected, sizeof expected, "priority%d", 3 - i / (MESSAGES / 4));
        assert_non_null(strstr(one_ask(&o, WORKER, consume), expected));
    }
}

static void a_shared_consumer_follows_priorities_across_raft_groups(void **state)
{
    (void)state;
    assert_priorities_are_exact(SHARED);
    assert_priorities_are_exact(SHARED " BLOCK 1000");
}

static void an_assigned_consumer_follows_priorities_across_raft_groups(void **state)
{
    (void)state;
    assert_priorities_are_exact(ASSIGNED);
    assert_priorities_are_exact(ASSIGNED " BLOCK 1000");
}

/* Publishes two messages, and commits the first while the second is still being flushed. */
static void publish_overlapping(int first_key, int second_key)
{
    char command[80];
    uint64_t flushes[2];
    o.slow_disk = true;
    for (int i = 0; i < 2; i++) {
        snprintf(command, sizeof command, "QUEUE.PUBLISH t m KEY k%d", i == 0 ? first_key : second_key);
        one_ask(&o, PRODUCER, command);
        flushes[i] = o.log_seq;
    }
    o.log_seq = flushes[0];
    one_disk_catches_up(&o);
    o.log_seq = o.log_seq > flushes[1] ? o.log_seq : flushes[1];
    one_disk_catches_up(&o);
    one_run(&o, 20);
}

/* The claim moves to the Raft group of the first message, although it may already be taking the second. */
static void a_claim_that_has_moved_neither_strands_nor_gives_back_a_message(void **state)
{
    (void)state;
    for (int key = 0; key < MESSAGES; key++) {
        for (int i = 0; i < 2; i++) { /* The claim then waits at the Raft group of this key. */
            publish(key + 1, 0);
            assert_non_null(strstr(one_ask(&o, WORKER, SHARED), "receipt"));
        }
        assert_string_equal(one_ask(&o, WORKER, SHARED " BLOCK 0"), "");
        publish_overlapping(key, key + 1);
        assert_non_null(strstr(one_take(&o, WORKER), "receipt"));
        assert_non_null(strstr(one_ask(&o, WORKER, SHARED), "receipt"));
    }
    for (uint32_t group = 0; group < GROUPS; group++) {
        struct queue_sm_stats stats;
        queue_sm_stats(queue_machine(&o.node->groups[group])->sm, &stats);
        assert_int_equal(stats.nacked, 0);
    }
}

static void an_idle_consumer_claims_before_the_publish_is_committed(void **state)
{
    (void)state;
    char command[80];
    for (int key = 0; key < MESSAGES; key++) {
        assert_string_equal(one_ask(&o, WORKER, ASSIGNED " BLOCK 0"), "");
        o.slow_disk = true;
        snprintf(command, sizeof command, "QUEUE.PUBLISH t m KEY k%d", key);
        one_ask(&o, PRODUCER, command);
        uint64_t proposed = 0;
        for (uint32_t group = 0; group < GROUPS; group++) {
            struct consensus_status status;
            consensus_status(o.node->groups[group].consensus, &status);
            proposed += status.last;
        }
        assert_true(proposed >= applied_entries() + 2);
        one_disk_catches_up(&o);
        assert_non_null(strstr(one_take(&o, WORKER), "receipt"));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(an_idle_consumer_claims_before_the_publish_is_committed, begin, end),
        cmocka_unit_test_setup_teardown(one_idle_worker_gets_a_message_of_any_raft_group, begin, end),
        cmocka_unit_test_setup_teardown(a_shared_consumer_follows_priorities_across_raft_groups, begin, end),
        cmocka_unit_test_setup_teardown(an_assigned_consumer_follows_priorities_across_raft_groups, begin, end),
        cmocka_unit_test_setup_teardown(a_claim_that_has_moved_neither_strands_nor_gives_back_a_message, begin, end),
    };
    return cmocka_run_group_tests_name("shared_consumers", tests, NULL, NULL);
}
