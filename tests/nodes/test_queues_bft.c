/* Tests queues and streams on four PBFT nodes: clients at every node, blocked consumers, deadlines, consumers whose
 * node fails, and forged operations. */
#include "four_nodes.h"

#include "nodes/node_state.h"
#include "nodes/queue_node/queue_sim_probes.h"
#include "nodes/queue_node/machine/queue_sm.h"
#include "nodes/queue_node/machine/topics.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#define has(text, part) assert_non_null(strstr(text, part))
#define has_not(text, part) assert_null(strstr(text, part))

/* Ends a test: checks that all running nodes have the same state, and stops the cluster. */
static void assert_agreement_and_stop(struct four *f)
{
    uint64_t hash = 0;
    four_run(f, 100);
    for (int i = 0; i < FOUR; i++) {
        uint64_t h = four_node(f, i) != NULL ? node_state_hash(four_node(f, i), 0) : hash;
        assert_true(hash == 0 || h == hash);
        hash = h;
    }
    four_stop(f);
}

/* Returns the receipt of the first message in a reply, in a static buffer. */
static const char *receipt(const char *reply)
{
    static char out[64];
    const char *at = strstr(reply, "receipt");
    assert_non_null(at);
    at = strchr(strchr(at, '$'), '\n') + 1;
    snprintf(out, sizeof out, "%.*s", (int)strcspn(at, "\r"), at);
    return out;
}

static void settle(struct four *f, int n, const char *how, const char *of, const char *reply)
{
    char line[160];
    snprintf(line, sizeof line, "QUEUE.%s t GROUP g %s%s", how, receipt(of), strcmp(how, "NACK") == 0 ? " FATAL" : "");
    has(four_ask(f, n, 3, line), reply);
}

static void clients_at_every_node(void **state)
{
    struct four *f = *state = four_start();
    has(four_ask(f, 0, 0, "QUEUE.CREATE t PARTITIONS 3"), "+OK");
    has(four_ask(f, 1, 0, "QUEUE.PUBLISH t one KEY a"), "t:");
    has(four_ask(f, 1, 0, "QUEUE.ALTER t VISIBILITY 60000"), "+OK");
    char *got = strdup(four_ask(f, 2, 0, "QUEUE.CONSUME t GROUP g CONSUMER c"));
    has(got, "one");
    /* With no message available, the empty reply comes at once. */
    has(four_ask(f, 2, 0, "QUEUE.CONSUME t GROUP g CONSUMER c"), "*0");
    settle(f, 3, "ACK", got, ":1");
    settle(f, 0, "ACK", got, "-STALERECEIPT");
    free(got);
    has(four_ask(f, 3, 0, "QUEUE.PUBLISH made-by-it x"), "made-by-it:");
    has(four_ask(f, 3, 0, "QUEUE.DELETE t"), "+OK");
    has(four_ask(f, 0, 0, "QUEUE.INFO t"), "-NOTOPIC");
    has(four_ask(f, 0, 0, "QUEUE.INFO made-by-it"), "partitions");
    assert_agreement_and_stop(f);
}

/* Every chunk of messages is listed in the checkpoint's manifest, whose size is limited. Publishing is refused at that
 * limit, and works again once a message has been consumed. */
static void the_chunk_limit_refuses_publishes(void **state)
{
    struct bounds few = BOUNDS_DEFAULT;
    few.max[BOUND_CHUNKS] = 3;
    struct four *f = *state = four_start_bounded(&few);
    for (int i = 0; i < 3; i++) {
        char line[40];
        snprintf(line, sizeof line, "QUEUE.PUBLISH q%d one", i);
        has(four_ask(f, i, 0, line), "q");
    }
    has(four_ask(f, 0, 0, "QUEUE.PUBLISH q3 one"), "-BUSY the nodes keep as many messages");
    char *got = strdup(four_ask(f, 2, 0, "QUEUE.CONSUME q0 GROUP g CONSUMER c"));
    char line[100];
    snprintf(line, sizeof line, "QUEUE.ACK q0 GROUP g %s", receipt(got));
    free(got);
    has(four_ask(f, 3, 0, line), ":1");
    has(four_ask(f, 0, 0, "QUEUE.PUBLISH q3 one"), "q3:");
    assert_agreement_and_stop(f);
}

static void small_databases_keep_a_reserve_of_chunks(void **state)
{
    struct bounds few = BOUNDS_DEFAULT;
    few.max[BOUND_CHUNKS] = 32;
    struct four *f = *state = four_start_bounded(&few);
    for (int i = 0; i < 30; i++) {
        char line[40];
        snprintf(line, sizeof line, "QUEUE.PUBLISH q%d one", i);
        has_not(four_ask(f, 0, 0, line), "BUSY");
    }
    four_run(f, 1500);
    has(four_ask(f, 0, 0, "QUEUE.PUBLISH q0 two"), "(database 0, disk)");
    has(four_ask(f, 0, 0, "XADD s * f v"), "-BUSY");
    has(four_ask(f, 0, 0, "SET k v"), "+OK");
    has(four_ask(f, 1, 0, "SELECT 1"), "+OK");
    has(four_ask(f, 1, 0, "QUEUE.PUBLISH small one"), "small:");
    has(four_ask(f, 0, 0, "QUEUE.DELETE q1"), "+OK");
    has(four_ask(f, 0, 0, "QUEUE.DELETE q2"), "+OK");
    has(four_ask(f, 0, 0, "QUEUE.DELETE q3"), "+OK");
    four_run(f, 1500);
    has(four_ask(f, 0, 0, "QUEUE.PUBLISH q0 two"), "q0:");
    assert_agreement_and_stop(f);
}

static void blocked_consumers_are_woken(void **state)
{
    struct four *f = *state = four_start();
    has(four_ask(f, 0, 0, "QUEUE.CREATE t PARTITIONS 2"), "+OK");
    four_send(f, 1, 0, "QUEUE.CONSUME t GROUP g CONSUMER b BLOCK 1000");
    four_run(f, 900);
    assert_string_equal(four_take(f, 1, 0), "");
    four_run(f, 200);
    has(four_take(f, 1, 0), "*0");
    for (int i = 1; i < FOUR; i++) {
        /* The same consumer blocks at three nodes. */
        four_send(f, i, 1, "QUEUE.CONSUME t GROUP g CONSUMER one BLOCK 0");
    }
    has(four_ask(f, 1, 0, "QUEUE.LEAVE t GROUP g CONSUMER b"), ":1");
    four_run(f, 300);
    uint32_t got = 0;
    for (int i = 0; i < 3; i++) {
        has(four_ask(f, 0, 0, "QUEUE.PUBLISH t hello"), "t:");
        four_run(f, 30);
        for (int k = 1; k < FOUR; k++) {
            got += strstr(four_take(f, k, 1), "hello") != NULL;
        }
        assert_int_equal(got, i + 1); /* Each message promptly wakes exactly one of the three. */
    }
    four_send(f, 2, 2, "QUEUE.CONSUME t GROUP g CONSUMER one BLOCK 0");
    four_run(f, 100);
    has(four_ask(f, 3, 0, "QUEUE.DELETE t"), "+OK");
    four_run(f, 500);
    has(four_take(f, 2, 2), "-NOTOPIC");
    assert_agreement_and_stop(f);
}

static void streams(void **state)
{
    struct four *f = *state = four_start();
    four_send(f, 1, 0, "XREAD BLOCK 0 STREAMS s $");
    four_run(f, 200);
    has(four_ask(f, 0, 0, "XADD s * k v1"), "-0");
    four_run(f, 50);
    has(four_take(f, 1, 0), "v1");
    has(four_ask(f, 2, 0, "XGROUP CREATE s g $"), "+OK");
    four_send(f, 3, 0, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    four_run(f, 200);
    has(four_ask(f, 1, 0, "XADD s 9999999999999-1 k v2"), "9999999999999-1");
    four_run(f, 50);
    has(four_take(f, 3, 0), "v2");
    has(four_ask(f, 0, 0, "XACK s g 9999999999999-1"), ":1");
    has(four_ask(f, 2, 0, "XLEN s"), ":2");
    has(four_ask(f, 1, 0, "XDEL s 9999999999999-1"), ":1");
    has(four_ask(f, 3, 0, "XTRIM s MAXLEN 0"), ":1");
    assert_agreement_and_stop(f);
}

/* Node 3 has not applied the XADD yet when its client reads. */
static void a_lagging_node_does_not_report_an_empty_stream(void **state)
{
    struct four *f = *state = four_start();
    has(four_ask(f, 0, 0, "XGROUP CREATE s g $ MKSTREAM"), "+OK");
    assert_string_equal(four_ask(f, 3, 0, "XREADGROUP GROUP g c STREAMS s >"), "*-1\r\n");
    four_cut(f, 3, true);
    has(four_ask(f, 0, 0, "XADD s 1-1 k acknowledged"), "1-1");
    four_cut(f, 3, false);
    has(four_ask(f, 3, 0, "XREADGROUP GROUP g c STREAMS s >"), "acknowledged");
    assert_agreement_and_stop(f);
}

/* --- Deadlines */

struct seen {
    uint32_t ticks;
};

static void count_ticks(void *arg, uint32_t group, uint64_t index, uint64_t term, slice_t payload, uint64_t digest)
{
    (void)group, (void)index, (void)term, (void)digest;
    struct seen *s = arg;
    s->ticks += payload.len > ENTRY_TIME_BYTES + 1 && payload.ptr[ENTRY_TIME_BYTES] == SERVICE_QUEUE &&
                payload.ptr[ENTRY_TIME_BYTES + 1] == QUEUE_OP_TICK;
}

static void deadlines_are_processed(void **state)
{
    struct four *f = *state = four_start();
    struct seen seen = {0};
    struct node_observer o = {.arg = &seen, .applied = count_ticks};
    node_observe(four_node(f, 1), &o);
    has(four_ask(f, 0, 0, "QUEUE.CREATE t PARTITIONS 1 MAXDELIVER 3 BACKOFF 0"), "+OK");
    has(four_ask(f, 2, 0, "QUEUE.PUBLISH t late DELAY 1000"), "t:");
    four_send(f, 3, 0, "QUEUE.CONSUME t GROUP g CONSUMER c VISIBILITY 1000 BLOCK 5000");
    four_run(f, 900);
    assert_string_equal(four_take(f, 3, 0), "");
    four_run(f, 150);
    has(four_take(f, 3, 0), "late");
    /* Not every node proposes a TICK, though one TICK may come slightly too early. */
    assert_true(seen.ticks >= 1 && seen.ticks <= 3);
    four_send(f, 3, 0, "QUEUE.CONSUME t GROUP g CONSUMER c VISIBILITY 1000 BLOCK 5000");
    four_run(f, 1100);
    has(four_take(f, 3, 0), "late"); /* The message is redelivered because it was not acknowledged. */
    assert_true(seen.ticks <= 6);
    four_kill(f, 0); /* This is the primary, so another node must propose the TICKs. */
    four_send(f, 3, 0, "QUEUE.CONSUME t GROUP g CONSUMER c VISIBILITY 1000 BLOCK 20000");
    four_run(f, 8000);
    char *third = strdup(four_take(f, 3, 0));
    has(third, "late");
    four_run(f, 3000);
    has(four_ask(f, 2, 0, "QUEUE.DLQ t GROUP g"), "visibility timeout");
    has(four_ask(f, 1, 0, "QUEUE.REDRIVE t GROUP g"), ":1");
    char *fourth = strdup(four_ask(f, 2, 0, "QUEUE.CONSUME t GROUP g CONSUMER c VISIBILITY 60000"));
    settle(f, 1, "ACK", third, "-STALERECEIPT");
    settle(f, 1, "NACK", fourth, ":1");
    has(four_ask(f, 3, 1, "QUEUE.DLQ t GROUP g"), "nack");
    assert_true(seen.ticks <= 20);
    free(third);
    free(fourth);
    assert_agreement_and_stop(f);
}

static void members_that_die(void **state)
{
    struct four *f = *state = four_start();
    has(four_ask(f, 0, 0, "QUEUE.CREATE t PARTITIONS 4"), "+OK");
    four_send(f, 2, 0, "QUEUE.CONSUME t GROUP g CONSUMER c2 BLOCK 0");
    four_send(f, 3, 0, "QUEUE.CONSUME t GROUP g CONSUMER c3 BLOCK 0");
    four_run(f, 20000);
    has(four_ask(f, 1, 0, "QUEUE.GROUPS t MEMBERS g"), "c2"); /* Each consumer's node renews its membership. */
    has(four_ask(f, 1, 0, "QUEUE.GROUPS t MEMBERS g"), "c3");
    four_kill(f, 3);
    four_run(f, 13000);
    has_not(four_ask(f, 1, 0, "QUEUE.GROUPS t MEMBERS g"), "c3");
    for (int i = 0; i < 4; i++) { /* One message goes to each partition, and c2 now owns all four. */
        char line[64];
        snprintf(line, sizeof line, "QUEUE.PUBLISH t m%d", i);
        has(four_ask(f, 1, 0, line), "t:");
        four_run(f, 100);
        snprintf(line, sizeof line, "m%d", i);
        has(four_take(f, 2, 0), line);
        four_send(f, 2, 0, "QUEUE.CONSUME t GROUP g CONSUMER c2 BLOCK 0");
    }
    assert_agreement_and_stop(f);
}

static void restart(void **state)
{
    struct four *f = *state = four_start();
    has(four_ask(f, 0, 0, "QUEUE.CREATE t PARTITIONS 1"), "+OK");
    has(four_ask(f, 3, 0, "QUEUE.PUBLISH t kept"), "t:0:0");
    four_kill(f, 3);
    has(four_ask(f, 1, 0, "QUEUE.PUBLISH t missed"), "t:0:1");
    four_restart(f, 3);
    four_run(f, 5000);
    has(four_ask(f, 3, 0, "QUEUE.PEEK t 0 0 COUNT 1"), "kept");
    has(four_ask(f, 3, 0, "QUEUE.PEEK t 0 1 COUNT 1"), "missed");
    assert_agreement_and_stop(f);
}

/* --- A Byzantine node */

static uint64_t refused(struct four *f)
{
    return metrics_get_at(&four_node(f, 1)->metrics, METRIC_REFUSED_TOTAL, REFUSED_ENTRY);
}

static void forge(struct four *f, uint8_t service, const struct buf *op, bool authorized)
{
    struct buf b = {0};
    uint64_t before = refused(f);
    buf_put_u8(&b, service);
    buf_append_slice(&b, buf_slice(op));
    four_forge(f, 3, buf_slice(&b));
    four_run(f, 100);
    assert_int_equal(refused(f) - before, !authorized);
    buf_fini(&b);
}

static struct buf *head(struct buf *b, enum queue_op_kind kind, uint64_t origin)
{
    static uint64_t seq = 1000000;
    buf_clear(b);
    queue_put_head(b, &(struct queue_head){.kind = kind, .req = {origin, ++seq}, .wall_ms = UINT64_MAX});
    return b;
}

static uint64_t topic_id(struct four *f)
{
    struct topic_row row;
    assert_true(topics_find(node_topics(four_node(f, 1)), SLICE_LIT("t"), &row));
    return row.id;
}

static void put_claim(struct buf *b, uint64_t topic, uint64_t generation)
{
    uint8_t part[12] = {0};
    le64_put(part + 4, generation);
    queue_put_claim(b, &(struct queue_claim){.topic = topic,
                                             .group = SLICE_LIT("g"),
                                             .consumer = SLICE_LIT("liar"),
                                             .count = 10,
                                             .n_parts = 1,
                                             .parts = slice_of(part, 12)});
}

static void forged_operations(void **state)
{
    struct four *f = *state = four_start();
    struct buf b = {0};
    has(four_ask(f, 0, 0, "QUEUE.CREATE t PARTITIONS 2"), "+OK");
    has(four_ask(f, 0, 0, "QUEUE.JOIN t GROUP g CONSUMER ann TTL 600000"), "generation");
    uint64_t topic = topic_id(f), liar = four_node(f, 3)->origin, other = four_node(f, 1)->origin;
    queue_put_drop(head(&b, QUEUE_OP_DROP, liar), topic);
    forge(f, SERVICE_QUEUE, &b, false);
    queue_put_open(
        head(&b, QUEUE_OP_OPEN, liar),
        &(struct queue_open){.topic = 77, .version = 77, .name = SLICE_LIT("u"), .config = {.partitions = 1}});
    forge(f, SERVICE_QUEUE, &b, false);
    queue_put_release(head(&b, QUEUE_OP_RELEASE, other),
                      &(struct queue_release){.topic = topic, .group = SLICE_LIT("g"), .consumer = SLICE_LIT("ann")});
    forge(f, SERVICE_QUEUE, &b, false);
    buf_clear(&b);
    topic_put_head(&b, &(struct topic_head){.kind = TOPIC_OP_CONFIRM, .req = {liar, 1}});
    topic_put_confirm(&b, &(struct topic_confirm){.topic = topic, .version = topic});
    forge(f, SERVICE_TOPICS, &b, false);
    buf_clear(&b);
    topic_put_head(&b, &(struct topic_head){.kind = TOPIC_OP_JOIN, .req = {liar, 2}});
    topic_put_join(&b, 1);
    topic_put_join_item(
        &b, &(struct topic_join){
                .topic = topic, .group = SLICE_LIT("g"), .consumer = SLICE_LIT("bob"), .ttl_ms = 600000, .node = 2});
    forge(f, SERVICE_TOPICS, &b, false);
    /* If this generation were adopted, it would lock ann out for ever. */
    put_claim(head(&b, QUEUE_OP_CLAIM, liar), topic, UINT64_MAX);
    forge(f, SERVICE_QUEUE, &b, true);
    queue_put_publish(head(&b, QUEUE_OP_PUBLISH, liar), 1);
    queue_put_item(&b,
                   &(struct publish_item){.topic = topic, .trim_maxlen = UINT64_MAX, .body = SLICE_LIT("no message")});
    forge(f, SERVICE_QUEUE, &b, true);
    buf_fini(&b);
    struct partition_info p;
    assert_true(queue_sm_partition(node_queue(four_node(f, 1), 0), topic, 0, &p));
    assert_true(p.last_id.ms > 0 && p.last_id.ms < UINT64_C(1) << 42); /* The forged timestamp was not used. */
    /* A message that cannot be decoded is delivered as an empty one. */
    has(four_ask(f, 2, 0, "QUEUE.CONSUME t GROUP g CONSUMER ann"), "payload");
    has(four_ask(f, 2, 0, "QUEUE.PUBLISHBATCH t 2 a b"), "t:");
    has(four_ask(f, 2, 0, "QUEUE.CONSUME t GROUP g CONSUMER ann COUNT 10"), "payload");
    assert_agreement_and_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(clients_at_every_node),
        cmocka_unit_test(the_chunk_limit_refuses_publishes),
        cmocka_unit_test(small_databases_keep_a_reserve_of_chunks),
        cmocka_unit_test(blocked_consumers_are_woken),
        cmocka_unit_test(streams),
        cmocka_unit_test(a_lagging_node_does_not_report_an_empty_stream),
        cmocka_unit_test(deadlines_are_processed),
        cmocka_unit_test(members_that_die),
        cmocka_unit_test(restart),
        cmocka_unit_test(forged_operations),
    };
    return cmocka_run_group_tests_name("queues_bft", tests, NULL, NULL);
}
