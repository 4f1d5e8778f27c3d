/* Tests QUEUE.LIMIT with a worker at each of four nodes, in virtual time: the bounds, how much of them is used, whether
 * every worker gets its turn, and the number of log entries. */
#include "four_nodes.h"

#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

enum { ADMIN, READER, SETTLER };
enum { JOB_MS = 100, RUN_MS = 3000, BURST = 2 };

static struct four *f;
static struct worker {
    char ack[128]; /* the acknowledgement of the running job, or "" */
    uint64_t done_ms;
    unsigned jobs;
    bool is_waiting;
} workers[FOUR];

/* Checks that the reply contains `part`, which must come first if it is the length of an array. */
static void expect(int node, const char *command, const char *part)
{
    const char *reply = four_ask(f, node, ADMIN, command);
    if (part[0] == '*' ? strstr(reply, part) != reply : strstr(reply, part) == NULL) {
        fail_msg("%s: %s", command, reply);
    }
}

static uint64_t entries(void)
{
    return four_node(f, 0)->groups[0].applied;
}

static void start(bool pbft, const char *limit, const char *mode)
{
    char line[128];
    memset(workers, 0, sizeof workers);
    f = pbft ? four_start() : four_start_raft();
    four_run(f, 3000);
    expect(0, "QUEUE.CREATE t PARTITIONS 4", "+OK");
    expect(0, limit, "+OK");
    for (int n = 0; n < FOUR; n++) {
        expect(0, "QUEUE.PUBLISHBATCH t 26 a b c d e f g h i j k l m n o p q r s t u v w x y z", "*26");
        snprintf(line, sizeof line, "QUEUE.JOIN t GROUP g CONSUMER w%d %s", n, mode);
        expect(n, line, "generation");
    }
    four_run(f, 500);
}

static void stop(void)
{
    four_run(f, 50);
    for (int n = 1; n < FOUR; n++) {
        assert_true(four_node(f, n)->groups[0].applied != entries() ||
                    node_state_hash(four_node(f, n), 0) == node_state_hash(four_node(f, 0), 0));
    }
    four_stop(f);
}

static void step(int n, uint64_t now_ms, const char *options)
{
    struct worker *w = &workers[n];
    const char *reply = four_take(f, n, READER), *receipt = strstr(reply, "receipt");
    assert_int_not_equal(reply[0], '-');
    w->is_waiting &= reply[0] == '\0';
    if (receipt != NULL) {
        receipt = strchr(strchr(receipt, '$'), '\n') + 1;
        snprintf(w->ack, sizeof w->ack, "QUEUE.ACK t GROUP g %.*s", (int)strcspn(receipt, "\r"), receipt);
        w->done_ms = now_ms + JOB_MS;
        w->jobs++;
    }
    if (w->ack[0] != '\0' && now_ms >= w->done_ms) {
        four_send(f, n, SETTLER, w->ack);
        w->ack[0] = '\0';
    }
    if (w->ack[0] == '\0' && !w->is_waiting) {
        char line[128];
        snprintf(line, sizeof line, "QUEUE.CONSUME t GROUP g CONSUMER w%d BLOCK 5000 %s", n, options);
        four_send(f, n, READER, line);
        w->is_waiting = true;
    }
}

/* Both limits allow one job in JOB_MS. */
static void check_turns(bool pbft, bool by_rate, const char *mode)
{
    start(pbft, by_rate ? "QUEUE.LIMIT t GROUP g RATE 10 1000 BURST 2" : "QUEUE.LIMIT t GROUP g CONCURRENCY 1", mode);
    uint64_t before = entries();
    unsigned jobs = 0;
    for (uint64_t now_ms = 0; now_ms < RUN_MS; now_ms++) {
        unsigned running = 0;
        jobs = 0;
        for (int n = 0; n < FOUR; n++) {
            step(n, now_ms, mode);
            running += workers[n].ack[0] != '\0';
            jobs += workers[n].jobs;
        }
        assert_true(by_rate ? jobs <= BURST + now_ms / JOB_MS : running <= 1);
        four_run(f, 1);
    }
    print_message("pbft %d, rate %d, %s: %u + %u + %u + %u jobs in %u entries\n", pbft, by_rate, mode, workers[0].jobs,
                  workers[1].jobs, workers[2].jobs, workers[3].jobs, (unsigned)(entries() - before));
    assert_true(jobs >= RUN_MS / JOB_MS * 9 / 10);
    assert_true(entries() - before <= (2 + by_rate + pbft) * jobs + 20);
    for (int n = 0; n < FOUR; n++) {
        assert_true(workers[n].jobs >= jobs / FOUR / 2);
    }
    stop();
}

static void workers_take_turns_and_use_the_limit(void **state)
{
    (void)state;
    for (int pbft = 0; pbft < 2; pbft++) {
        for (int by_rate = 0; by_rate < 2; by_rate++) {
            check_turns(pbft, by_rate, "SHARED");
            check_turns(pbft, by_rate, "");
        }
    }
}

static void a_consumer_that_has_gone_loses_its_turn(void **state)
{
    (void)state;
    start(false, "QUEUE.LIMIT t GROUP g CONCURRENCY 1", "");
    expect(0, "QUEUE.CONSUME t GROUP g CONSUMER w0 VISIBILITY 500", "receipt");
    expect(1, "QUEUE.CONSUME t GROUP g CONSUMER w1 BLOCK 50", "*0");
    expect(2, "QUEUE.CONSUME t GROUP g CONSUMER w2 BLOCK 700", "receipt");
    stop();
}

static void waiting_and_publishing_cause_no_claims(void **state)
{
    (void)state;
    start(false, "QUEUE.LIMIT t GROUP g RATE 1 3600000", "SHARED");
    expect(0, "QUEUE.CONSUME t GROUP g CONSUMER w0 SHARED", "receipt");
    uint64_t before = entries();
    for (int i = 0; i < 40; i++) {
        step(i % FOUR, 0, "SHARED");
        expect(0, "QUEUE.PUBLISH t x", "t:");
        four_run(f, 25);
    }
    assert_in_range(entries() - before, 40, 40 + FOUR + 2); /* Members are renewed meanwhile. */
    expect(0, "QUEUE.LIMIT t GROUP g RATE 0 0", "+OK");
    four_run(f, 50);
    for (int n = 0; n < FOUR; n++) {
        assert_non_null(strstr(four_take(f, n, READER), "receipt"));
    }
    stop();
}

static void clock_steps_and_failovers_add_no_tokens(void **state)
{
    (void)state;
    start(false, "QUEUE.LIMIT t GROUP g RATE 1 3600000", "SHARED");
    expect(0, "QUEUE.CONSUME t GROUP g CONSUMER w0 SHARED", "receipt");
    for (int n = 0; n < FOUR; n++) {
        four_set_clock(f, n, INT64_C(86400000));
    }
    for (int n = 0; n < FOUR; n++) {
        four_kill(f, n);
        four_run(f, 2000);
        four_restart(f, n);
        four_run(f, 3000);
        expect(n, "QUEUE.CONSUME t GROUP g CONSUMER w0 SHARED BLOCK 100", "*0");
    }
    stop();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(workers_take_turns_and_use_the_limit),
        cmocka_unit_test(a_consumer_that_has_gone_loses_its_turn),
        cmocka_unit_test(waiting_and_publishing_cause_no_claims),
        cmocka_unit_test(clock_steps_and_failovers_add_no_tokens),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
