/* Tests QUEUE.CANCEL with FORCE while the payload of the delivery is being read from disk. */
#include "four_nodes.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { ELECTION_MS = 4000, SETTLE_MS = 100, READS_MAX = 64, PAYLOAD_BYTES = 4000, MESSAGES = 80 };
enum { OPERATOR, WORKER };

struct held_reads {
    struct effect effects[READS_MAX];
    int nodes[READS_MAX], count;
};

static void hold_read(void *arg, int n, const struct effect *effect)
{
    struct held_reads *held = arg;
    if (effect->type == EF_BACKLOG_READ) {
        assert_true(held->count < READS_MAX);
        held->nodes[held->count] = n;
        held->effects[held->count++] = *effect;
    }
}

static void keep_little_in_memory(int n, struct node_options *options)
{
    (void)n;
    options->queue_young_bytes = options->queue_cache_bytes = 1;
}

static void set_disks(struct four *f, enum four_disk disk)
{
    for (int n = 0; n < FOUR; n++) {
        four_set_disk(f, n, disk);
    }
}

static void expect(struct four *f, const char *command, const char *part)
{
    const char *reply = four_ask(f, 0, OPERATOR, command);
    if (strstr(reply, part) == NULL) {
        fail_msg("%.60s: %s", command, reply);
    }
}

static void cancel_during_read(struct four *f)
{
    static char publish[2 * PAYLOAD_BYTES];
    struct held_reads held = {0};
    set_disks(f, FOUR_DISK_WORKS);
    four_run(f, ELECTION_MS);
    expect(f, "QUEUE.CREATE t PARTITIONS 1 ORDERED key VISIBILITY 600000", "+OK");
    for (int i = 0; i < MESSAGES; i++) {
        snprintf(publish, sizeof publish, "QUEUE.PUBLISH t %0*d KEY ann", PAYLOAD_BYTES, i);
        expect(f, publish, "t:0:");
    }
    four_run(f, ELECTION_MS);
    set_disks(f, FOUR_DISK_LOG_ONLY);
    four_observe(f, hold_read, &held);
    four_send(f, 1, WORKER, "QUEUE.CONSUME t GROUP g CONSUMER c BLOCK 0 SHARED");
    four_run(f, SETTLE_MS);
    expect(f, "QUEUE.STATE t GROUP g ID t:0:0", "in_flight");
    assert_true(held.count > 0);
    assert_string_equal(four_take(f, 1, WORKER), "");
    expect(f, "QUEUE.CANCEL t FORCE t:0:0", ":1");
    four_run(f, SETTLE_MS);

    four_observe(f, NULL, NULL);
    set_disks(f, FOUR_DISK_WORKS);
    for (int i = 0; i < held.count; i++) {
        four_run_disk_job(f, held.nodes[i], &held.effects[i]);
    }
    four_run(f, ELECTION_MS);
    assert_non_null(strstr(four_take(f, 1, WORKER), "t:0:1\r\n"));
    expect(f, "QUEUE.STATE t GROUP g ID t:0:0", "finished");
    four_stop(f);
}

static void the_consumer_gets_the_next_message_under_raft(void **state)
{
    (void)state;
    cancel_during_read(four_start_raft_with(keep_little_in_memory));
}

static void the_consumer_gets_the_next_message_under_pbft(void **state)
{
    (void)state;
    cancel_during_read(four_start_with(keep_little_in_memory));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_consumer_gets_the_next_message_under_raft),
        cmocka_unit_test(the_consumer_gets_the_next_message_under_pbft),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
