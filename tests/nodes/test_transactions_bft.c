/* Tests transactions on four PBFT nodes: clients at every node, and a Byzantine node that replays or alters other
 * nodes' transactions in the format of cluster version 7, which replicas still apply. test_forged_batches.c forges the
 * batches of later versions. */
#include "four_nodes.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/cache_sim_probes.h"
#include "nodes/lock_manager/lock_sim_probes.h"
#include "nodes/node_state.h"
#include "nodes/queue_node/queue_sim_probes.h"
#include "nodes/replicated/engine/received_batch.h"
#include "nodes/legacy/replay/cache_entries.h"
#include "nodes/legacy/replay/transactions.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

enum {
    LIAR = 3,
    /* The size of a cache entry's header. */
    HEAD_BYTES = 1 + 3 * 8,
    /* The offset of the request ID in the lock part: after the query flag, the length, the kind and the field mask. */
    LOCK_REQ_AT = 1 + 4 + 1 + 4,
    QUEUE_REQ_AT = 1 + 4 + 1
};

#define has(text, part) assert_non_null(strstr(text, part))
#define has_not(text, part) assert_null(strstr(text, part))

static struct four *start(void)
{
    struct four *f = four_start_with(NULL);
    for (int i = 0; i < 100 && four_node(f, 0)->cluster_version < CLUSTER_VERSION_NEWEST; i++) {
        four_run(f, 100);
    }
    assert_true(four_node(f, 0)->cluster_version >= CLUSTER_VERSION_NEWEST);
    return f;
}

/* Runs the commands in MULTI and EXEC at node n. Returns the reply to EXEC, without the preceding OK and QUEUED
 * replies. */
static const char *run_transaction(struct four *f, int n, const char *commands)
{
    char all[1024];
    snprintf(all, sizeof all, "MULTI\r\n%s\r\nEXEC", commands);
    four_send(f, n, 0, all);
    four_run(f, 100);
    const char *got = four_take(f, n, 0);
    while (strncmp(got, "+OK\r\n", 5) == 0 || strncmp(got, "+QUEUED\r\n", 9) == 0) {
        got = strchr(got, '\n') + 1;
    }
    return got;
}

static void assert_agreement_and_stop(struct four *f)
{
    uint64_t hash = 0;
    four_run(f, 100);
    for (int i = 0; i < FOUR; i++) {
        uint64_t h = node_state_hash(four_node(f, i), 0) ^ group_digest(&four_node(f, i)->groups[0]);
        assert_true(hash == 0 || h == hash);
        hash = h;
    }
    four_stop(f);
}

static uint64_t lock_id(const char *reply)
{
    const char *at = strstr(reply, "lock_id\r\n");
    assert_non_null(at);
    return strtoull(strchr(at + 9, '\n') + 1, NULL, 10);
}

static void clients_at_every_node(void **state)
{
    struct four *f = *state = start();
    char line[256];
    for (int i = 0; i < FOUR; i++) {
        snprintf(line, sizeof line, "*3\r\n:%d\r\n+OK\r\n$1\r\n%d\r\n", i + 1, i);
        snprintf(line + 100, 100, "INCR n\r\nSET k %d\r\nGET k", i);
        assert_string_equal(run_transaction(f, i, line + 100), line);
    }
    has(four_ask(f, 1, 1, "WATCH k none"), "+OK");
    has(four_ask(f, 1, 1, "GET k"), "3");
    has(four_ask(f, 2, 0, "SET k other"), "+OK");
    four_send(f, 1, 1, "MULTI\r\nSET k mine\r\nEXEC");
    four_run(f, 100);
    has(four_take(f, 1, 1), "*-1\r\n");
    has(four_ask(f, 0, 0, "GET k"), "other");
    uint64_t id = lock_id(four_ask(f, 0, 0, "LOCK.ACQUIRE l EXCLUSIVE OWNER ann TTL 60000"));
    has(four_ask(f, 0, 0, "QUEUE.CREATE t PARTITIONS 1"), "+OK");
    snprintf(line, sizeof line,
             "QUEUE.PUBLISH t one\r\nLOCK.RELEASE l %llu\r\nLOCK.ACQUIRE m EXCLUSIVE OWNER bob TTL 60000\r\nINCR n",
             (unsigned long long)id);
    const char *done = run_transaction(f, 2, line);
    has(done, "t:0:0");
    has(done, "bob");
    has(done, ":5\r\n");
    has(four_ask(f, 3, 0, "LOCK.INFO l"), "FREE");
    has(run_transaction(f, 3, "LOCK.CHECK l 1\r\nINCR n"), "-FENCED");
    has(four_ask(f, 3, 0, "GET n"), "5");
    has(four_ask(f, 1, 0, "QUEUE.CONSUME t GROUP g CONSUMER c"), "one");
    assert_agreement_and_stop(f);
}

/* A restarted node catches up with the transactions that it missed, and applies none twice. */
static void a_node_that_restarts(void **state)
{
    struct four *f = *state = start();
    has(run_transaction(f, 0, "INCR n\r\nINCR n"), ":2");
    four_kill(f, 2);
    has(run_transaction(f, 1, "INCR n\r\nINCR n"), ":4");
    four_restart(f, 2);
    four_run(f, 3000);
    has(run_transaction(f, 2, "INCR n\r\nGET n"), "$1\r\n5");
    has(four_ask(f, 2, 0, "EVAL \"return redis.call('INCR', 'n')\" 0"), ":6");
    assert_agreement_and_stop(f);
}

/* --- A Byzantine node */

/* The parts of a transaction by service, each without its first byte. */
struct copied {
    struct buf parts[SERVICE_IDS];
};

static void copied_clear(struct copied *c)
{
    for (uint32_t id = 0; id < SERVICE_IDS; id++) {
        buf_fini(&c->parts[id]);
    }
}

/* Keeps the lock and queue parts of a batch, which have the same format in an old transaction. */
static void copy(void *arg, uint32_t group, uint64_t index, uint64_t term, slice_t payload, uint64_t digest)
{
    (void)group, (void)index, (void)term, (void)digest;
    struct copied *c = arg;
    struct batch b;
    struct buf request = {0};
    slice_t entry = slice_of(payload.ptr + ENTRY_TIME_BYTES, payload.len - ENTRY_TIME_BYTES);
    if (payload.len <= ENTRY_TIME_BYTES || entry.ptr[0] != SERVICE_ENGINE ||
        !batch_decode_head(batch_operation(entry), &b)) {
        return;
    }
    for (uint8_t id = 0; id < SERVICE_IDS; id++) {
        if (c->parts[id].len == 0 && batch_service_request(&b, id, &request)) {
            buf_append_slice(&c->parts[id], batch_operation(buf_slice(&request)));
        }
    }
    buf_fini(&request);
}

/* Adds a part for the cache that increments the key n. */
static void add_increment(struct copied *c)
{
    const slice_t argv[] = {SLICE_LIT("INCR"), SLICE_LIT("n")};
    struct buf *part = &c->parts[SERVICE_CACHE], op = {0}, error = {0};
    enum cache_access access;
    assert_true(cache_op_encode(argv, 2, &op, &access, &error));
    cache_put_head(part, CACHE_ENTRY_ATOMIC, (struct request_id){0}, 0);
    buf_put_u8(part, CACHE_MULTI_TXN);
    buf_put_u64(part, 0);
    buf_put_u32(part, 1);
    cache_put_op(part, argv[1], buf_slice(&op));
    buf_fini(&op);
}

/* Describes a forged copy of a transaction. It is proposed under `origin`, and the u64 at offset `at` in the part for
 * `service` is replaced by `number`. */
struct lie {
    uint64_t origin;
    uint8_t service;
    size_t at;
    uint64_t number;
};

static void put_transaction(struct buf *out, const struct copied *c, struct lie lie)
{
    buf_put_u8(out, SERVICE_OLD_TRANSACTION);
    request_id_put(out, (struct request_id){lie.origin, 1000000});
    buf_put_u64(out, 0);
    for (uint8_t id = 0; id < SERVICE_IDS; id++) {
        const struct buf *part = &c->parts[id];
        if (part->len == 0) {
            continue;
        }
        buf_put_u32(out, (uint32_t)part->len + 1);
        buf_put_u8(out, id);
        buf_append_slice(out, buf_slice(part));
        if (id == lie.service) {
            assert_true(part->len >= lie.at + 8);
            le64_put(out->ptr + out->len - part->len + lie.at, lie.number);
        }
    }
}

static void forge(struct four *f, const struct copied *c, struct lie lie, bool refused)
{
    struct buf op = {0};
    put_transaction(&op, c, lie);
    uint64_t before = metrics_get_at(&four_node(f, 1)->metrics, METRIC_REFUSED_TOTAL, REFUSED_ENTRY);
    four_forge(f, LIAR, buf_slice(&op));
    four_run(f, 100);
    assert_int_equal(metrics_get_at(&four_node(f, 1)->metrics, METRIC_REFUSED_TOTAL, REFUSED_ENTRY), before + refused);
    buf_fini(&op);
}

static void forged_transactions(void **state)
{
    struct four *f = *state = start();
    struct copied c = {0};
    struct node_observer o = {.arg = &c, .applied = copy};
    node_observe(four_node(f, LIAR), &o);
    uint64_t liar = four_node(f, LIAR)->origin, honest = four_node(f, 1)->origin;
    has(run_transaction(f, 1, "INCR n"), ":1");
    add_increment(&c);
    forge(f, &c, (struct lie){.origin = honest}, true);
    forge(f, &c, (struct lie){.origin = 0}, true);
    /* If a forged request ID were accepted, the reply would go to the client of node 1 whose request has that ID. */
    for (uint64_t seq = 0; seq < 40; seq++) {
        forge(f, &c, (struct lie){liar, SERVICE_CACHE, 1, honest}, true);
        forge(f, &c, (struct lie){liar, SERVICE_CACHE, 1 + 8, seq + 1}, true);
    }
    has(four_ask(f, 0, 0, "GET n"), "1");
    /* This is allowed, because a client of that node could have sent it. */
    forge(f, &c, (struct lie){.origin = liar}, false);
    has(four_ask(f, 0, 0, "GET n"), "2");

    copied_clear(&c);
    has(run_transaction(f, 1, "LOCK.ACQUIRE l EXCLUSIVE OWNER ann TTL 60000"), "ann");
    forge(f, &c, (struct lie){liar, SERVICE_LOCKS, LOCK_REQ_AT, honest}, true);
    forge(f, &c, (struct lie){.origin = liar}, true); /* The lock operation inside still has the other node's origin. */
    has(four_ask(f, 0, 0, "QUEUE.CREATE t PARTITIONS 1"), "+OK");
    copied_clear(&c);
    has(run_transaction(f, 1, "QUEUE.PUBLISH t one"), "t:0:0");
    forge(f, &c, (struct lie){.origin = liar}, true);
    forge(f, &c, (struct lie){liar, SERVICE_QUEUE, QUEUE_REQ_AT, liar}, false);
    has(run_transaction(f, 0, "QUEUE.PUBLISH t two"), "t:0:2");
    node_observe(four_node(f, LIAR), NULL);
    copied_clear(&c);
    assert_agreement_and_stop(f);
}

/* The Byzantine node proposes copies of a transaction that are truncated or have one byte inverted. */
static void damaged_transactions(void **state)
{
    struct four *f = *state = start();
    struct copied c = {0};
    struct node_observer o = {.arg = &c, .applied = copy};
    node_observe(four_node(f, LIAR), &o);
    has(run_transaction(f, LIAR, "INCR n\r\nLOCK.INFO l\r\nLOCK.ACQUIRE l EXCLUSIVE OWNER ann TTL 60000"), ":1");
    assert_true(c.parts[SERVICE_LOCKS].len > 0);
    add_increment(&c);
    struct buf whole = {0}, op = {0};
    put_transaction(&whole, &c, (struct lie){.origin = four_node(f, LIAR)->origin});
    for (size_t at = 0; at + 1 < whole.len; at++) {
        buf_clear(&op);
        buf_append(&op, whole.ptr, at % 2 == 0 ? whole.len : 1 + at);
        op.ptr[at % 2 == 0 ? 1 + at : at] ^= 0xff;
        four_forge(f, LIAR, buf_slice(&op));
        four_run(f, 5);
    }
    buf_fini(&op);
    buf_fini(&whole);
    node_observe(four_node(f, LIAR), NULL);
    copied_clear(&c);
    has(run_transaction(f, 0, "SET k v\r\nGET k"), "$1\r\nv");
    assert_agreement_and_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(clients_at_every_node),
        cmocka_unit_test(a_node_that_restarts),
        cmocka_unit_test(forged_transactions),
        cmocka_unit_test(damaged_transactions),
    };
    return cmocka_run_group_tests_name("transactions_bft", tests, NULL, NULL);
}
