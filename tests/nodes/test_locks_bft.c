/* Tests locks on four PBFT nodes: clients at every node, expiry, waiters whose node fails, and forged operations. */
#include "four_nodes.h"

#include "nodes/lock_manager/lock_sim_probes.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

static struct lock_sm_stats stats(struct four *f, int n)
{
    struct lock_sm_stats s;
    lock_sm_stats(node_locks(four_node(f, n), 0), &s);
    return s;
}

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

#define has(text, part) assert_non_null(strstr(text, part))

static void clients_at_every_node(void **state)
{
    struct four *f = *state = four_start();
    has(four_ask(f, 0, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 60000"), "ann");
    has(four_ask(f, 1, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER bob"), "-LOCKED r held by ann");
    four_send(f, 2, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER cid WAIT 20000");
    four_run(f, 100);
    assert_string_equal(four_take(f, 2, 0), "");
    has(four_ask(f, 3, 0, "LOCK.FORCE r REASON test"), "freed");
    four_run(f, 100);
    has(four_take(f, 2, 0), "cid");
    four_stop(f);
}

/* A request that was proposed may still commit, so another node's claim to have refused it must not be believed. */
static void refusals_of_other_nodes_are_not_trusted(void **state)
{
    struct four *f = *state = four_start();
    /* An operation with WAIT is not batched, so it is proposed before the links are cut. */
    four_send(f, 0, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 60000 IDEM first WAIT 1");
    four_cut(f, 2, true);
    four_cut(f, 3, true);
    for (uint64_t req = 1; req < 100; req++) {
        struct peer_msg m = {.kind = PEER_FORWARD_REPLY};
        m.u.forward_reply = (struct peer_forward_reply){.req = req, .status = FORWARD_NOT_LEADER};
        four_say(f, 1, 0, &m);
    }
    four_run(f, 6000);
    has(four_take(f, 0, 0), "-UNCERTAIN");
    four_cut(f, 2, false);
    four_cut(f, 3, false);
    four_run(f, 3000);
    has(four_ask(f, 2, 0, "LOCK.INFO r"), "ann");
    four_stop(f);
}

static void a_disconnect_cancels_or_releases(void **state)
{
    struct four *f = *state = four_start();
    has(four_ask(f, 0, 0, "LOCK.ACQUIRE r EXCLUSIVE TTL 60000"), "lock_id");
    four_send(f, 1, 1, "LOCK.ACQUIRE r EXCLUSIVE WAIT FOREVER");
    four_run(f, 100);
    assert_int_equal(stats(f, 2).waiters, 1);
    four_close(f, 1, 1);
    four_run(f, 100);
    assert_int_equal(stats(f, 2).waiters, 0);
    four_send(f, 1, 2, "LOCK.ACQUIRE q EXCLUSIVE TTL 60000");
    four_close(f, 1, 2); /* The client leaves before its request is ordered, so the grant is released. */
    four_run(f, 200);
    assert_true(stats(f, 2).grants == 2 && stats(f, 2).held_exclusive == 1);
    assert_agreement_and_stop(f);
}

/* --- Deadlines */

struct seen {
    uint32_t due, restart_ttls;
};

static void count_entries(void *arg, uint32_t group, uint64_t index, uint64_t term, slice_t payload, uint64_t digest)
{
    (void)group, (void)index, (void)term, (void)digest;
    struct seen *s = arg;
    if (payload.len > ENTRY_TIME_BYTES + 1 && payload.ptr[ENTRY_TIME_BYTES] == SERVICE_LOCKS) {
        s->due += payload.ptr[ENTRY_TIME_BYTES + 1] == LOCK_OP_DUE;
        s->restart_ttls += payload.ptr[ENTRY_TIME_BYTES + 1] == LOCK_OP_RESTART_TTLS;
    }
}

static uint64_t ttl_left(const char *info)
{
    const char *at = strstr(info, "ttl_ms\r\n:");
    assert_non_null(at);
    return strtoull(at + 9, NULL, 10);
}

static void one_node_proposes_each_expiry(void **state)
{
    struct four *f = *state = four_start();
    struct seen seen = {0};
    struct node_observer o = {.arg = &seen, .applied = count_entries};
    node_observe(four_node(f, 1), &o);
    for (int i = 0; i < 10; i++) {
        has(four_ask(f, i % FOUR, 0, "LOCK.ACQUIRE r EXCLUSIVE TTL 1000"), "lock_id");
        four_run(f, 500);
        uint64_t left = ttl_left(four_ask(f, 2, 0, "LOCK.INFO r"));
        assert_true(left >= 400 && left <= 520);
        four_run(f, 430);
        assert_int_equal(stats(f, 1).held_exclusive, 1);
        four_run(f, 100);
        assert_int_equal(stats(f, 1).held_exclusive, 0);
    }
    assert_true(seen.due >= 10 && seen.due <= 12 && seen.restart_ttls == 0);
    has(four_ask(f, 2, 0, "LOCK.ACQUIRE r EXCLUSIVE TTL 1000"), "lock_id");
    four_kill(f, 0); /* This is the primary. Log time stops until there is a new one. */
    four_run(f, 900);
    assert_int_equal(stats(f, 1).held_exclusive, 1);
    four_run(f, 6000);
    assert_int_equal(stats(f, 1).held_exclusive, 0);
    assert_int_equal(seen.restart_ttls, 0);
    assert_agreement_and_stop(f);
}

static void waits_and_maxhold(void **state)
{
    struct four *f = *state = four_start();
    has(four_ask(f, 0, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 60000 MAXHOLD 3000"), "ann");
    four_send(f, 1, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER bob WAIT 1000");
    four_send(f, 2, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER cid WAIT 4000");
    four_run(f, 950);
    assert_string_equal(four_take(f, 1, 0), "");
    four_run(f, 100);
    has(four_take(f, 1, 0), "-TIMEOUT r held by ann");
    four_run(f, 1800);
    assert_string_equal(four_take(f, 2, 0), "");
    four_run(f, 200);
    has(four_take(f, 2, 0), "cid");
    assert_agreement_and_stop(f);
}

/* --- Sessions */

static void number_in(const char *reply, char out[24])
{
    const char *line = strchr(reply, '\n');
    snprintf(out, 24, "%.*s", line != NULL ? (int)strcspn(line + 1, "\r") : 0, line != NULL ? line + 1 : "");
}

static void sessions_at_every_node(void **state)
{
    struct four *f = *state = four_start();
    char id[24], line[128];
    number_in(four_ask(f, 0, 0, "SESSION.CREATE TTL 2000"), id);
    snprintf(line, sizeof line, "LOCK.ACQUIRE r EXCLUSIVE SESSION %s", id);
    has(four_ask(f, 1, 0, line), "lock_id");
    for (int i = 0; i < 6; i++) {
        four_run(f, 1500);
        snprintf(line, sizeof line, "SESSION.KEEPALIVE %s", id);
        has(four_ask(f, i % FOUR, 1, line), ":2000");
    }
    assert_int_equal(stats(f, 3).held_exclusive, 1);
    four_run(f, 2100);
    assert_int_equal(stats(f, 3).held_exclusive, 0);
    has(four_ask(f, 2, 1, line), "-NOSESSION");
    number_in(four_ask(f, 3, 0, "SESSION.CREATE TTL 60000"), id);
    snprintf(line, sizeof line, "LOCK.ACQUIRE r EXCLUSIVE SESSION %s", id);
    has(four_ask(f, 1, 0, line), "lock_id");
    snprintf(line, sizeof line, "SESSION.END %s", id);
    has(four_ask(f, 2, 0, line), "+OK");
    has(four_ask(f, 0, 0, "LOCK.INFO r"), "FREE");
    has(four_ask(f, 3, 2, "LOCK.ACQUIRE r EXCLUSIVE CONNECTION"), "lock_id");
    four_run(f, 20000);
    has(four_ask(f, 0, 0, "LOCK.INFO r"), "EXCLUSIVE"); /* The client's node keeps the session alive. */
    four_kill(f, 3);
    four_run(f, 11000);
    has(four_ask(f, 0, 0, "LOCK.INFO r"), "FREE");
    assert_agreement_and_stop(f);
}

/* --- Waiters whose node fails */

static void waiters_of_a_dead_node_time_out(void **state)
{
    struct four *f = *state = four_start();
    has(four_ask(f, 0, 0, "LOCK.ACQUIRE r EXCLUSIVE TTL 3600000"), "lock_id");
    four_send(f, 3, 0, "LOCK.ACQUIRE r EXCLUSIVE TTL 3600000 WAIT FOREVER");
    four_send(f, 2, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER cid WAIT FOREVER");
    four_run(f, 60000);
    assert_int_equal(stats(f, 1).waiters, 2); /* Waiters of running nodes do not time out. */
    four_kill(f, 3);
    four_run(f, 10000);
    assert_int_equal(stats(f, 1).waiters, 2);
    four_run(f, 9000);
    assert_int_equal(stats(f, 1).waiters, 1);
    has(four_ask(f, 0, 0, "LOCK.FORCE r REASON test"), "freed");
    four_run(f, 50);
    has(four_take(f, 2, 0), "cid");
    assert_agreement_and_stop(f);
}

/* A waiter that was removed while its node was isolated gets UNBLOCKED as soon as the node catches up. */
static void waiters_of_an_isolated_node_time_out(void **state)
{
    struct four *f = *state = four_start();
    has(four_ask(f, 0, 0, "LOCK.ACQUIRE r EXCLUSIVE TTL 3600000"), "lock_id");
    four_send(f, 3, 0, "LOCK.ACQUIRE r EXCLUSIVE WAIT FOREVER");
    four_run(f, 1000);
    four_cut(f, 3, true);
    four_run(f, 5000);
    four_cut(f, 3, false);
    four_run(f, 30000);
    assert_int_equal(stats(f, 1).waiters, 1); /* The node reconnected before the timeout. */
    four_cut(f, 3, true);
    for (int i = 0; i < 20; i++) {
        has(four_ask(f, i % 3, 0, "LOCK.ACQUIRE q SHARED"), "lock_id");
        four_run(f, 1000);
    }
    assert_int_equal(stats(f, 1).waiters, 0);
    assert_string_equal(four_take(f, 3, 0), "");
    four_cut(f, 3, false);
    four_run(f, 5000);
    has(four_take(f, 3, 0), "-UNBLOCKED");
    assert_agreement_and_stop(f);
}

static void a_restart_removes_the_nodes_waiters(void **state)
{
    struct four *f = *state = four_start();
    has(four_ask(f, 0, 0, "LOCK.ACQUIRE r EXCLUSIVE TTL 3600000"), "lock_id");
    four_send(f, 3, 0, "LOCK.ACQUIRE r EXCLUSIVE WAIT FOREVER");
    four_run(f, 2000);
    assert_int_equal(stats(f, 1).waiters, 1);
    four_kill(f, 3);
    four_run(f, 100);
    four_restart(f, 3);
    four_run(f, 5000);
    assert_int_equal(stats(f, 1).waiters, 0);
    assert_agreement_and_stop(f);
}

/* --- A Byzantine node */

static uint64_t sent_by(struct four *f, int n)
{
    return four_node(f, n)->origin;
}

struct copied {
    struct buf op;
};

static void copy_renew(void *arg, uint32_t group, uint64_t index, uint64_t term, slice_t payload, uint64_t digest)
{
    (void)group, (void)index, (void)term, (void)digest;
    struct copied *c = arg;
    slice_t op = payload.len > ENTRY_TIME_BYTES + 1
                     ? slice_of(payload.ptr + ENTRY_TIME_BYTES, payload.len - ENTRY_TIME_BYTES)
                     : SLICE_NONE;
    if (c->op.len == 0 && op.len > 0 && op.ptr[0] == SERVICE_LOCKS && op.ptr[1] == LOCK_OP_RENEW) {
        buf_append_slice(&c->op, op);
    }
}

static uint64_t lock_token(struct four *f)
{
    const char *at = strstr(four_ask(f, 0, 0, "LOCK.CHECK r 0"), ":0\r\n:");
    assert_non_null(at);
    return strtoull(at + 5, NULL, 10);
}

static void forge(struct four *f, struct lock_op op)
{
    static const slice_t name = {(const uint8_t *)"r", 1};
    struct buf b = {0};
    op.n = 1;
    op.resources = &name;
    op.mode = LOCK_EXCLUSIVE;
    op.owner = SLICE_LIT("liar");
    op.reason = SLICE_LIT("lie");
    buf_put_u8(&b, SERVICE_LOCKS);
    lock_op_encode(&b, &op);
    uint64_t refused = metrics_get_at(&four_node(f, 1)->metrics, METRIC_REFUSED_TOTAL, REFUSED_ENTRY);
    four_forge(f, 3, buf_slice(&b));
    four_run(f, 100);
    assert_true(metrics_get_at(&four_node(f, 1)->metrics, METRIC_REFUSED_TOTAL, REFUSED_ENTRY) == refused + 1);
    struct lock_sm_stats s = stats(f, 1);
    assert_true(s.held_exclusive == 1 && s.waiters == 1 && s.sessions == 1);
    buf_fini(&b);
}

static void forged_operations(void **state)
{
    struct four *f = *state = four_start();
    char id[24], line[128];
    number_in(four_ask(f, 0, 0, "SESSION.CREATE TTL 3600000"), id);
    uint64_t session = strtoull(id, NULL, 10);
    snprintf(line, sizeof line, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann SESSION %s", id);
    has(four_ask(f, 0, 0, line), "ann");
    four_send(f, 1, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER bob WAIT FOREVER");
    four_run(f, 100);
    struct request_id mine = {sent_by(f, 3), 1000000}, bobs = {sent_by(f, 1) | 1, 0};
    for (bobs.seq = 1; bobs.seq < 20; bobs.seq++) {
        forge(f, (struct lock_op){.kind = LOCK_OP_CANCEL, .req = mine, .target = bobs});
        forge(f, (struct lock_op){.kind = LOCK_OP_VICTIM, .req = mine, .target = bobs});
    }
    forge(f, (struct lock_op){.kind = LOCK_OP_ORIGIN_GONE, .req = mine, .target = bobs});
    forge(f, (struct lock_op){.kind = LOCK_OP_RESTART_TTLS});
    for (int kind = LOCK_OP_SESSION_ATTACH; kind <= LOCK_OP_SESSION_DETACHED; kind++) {
        forge(f, (struct lock_op){.kind = (enum lock_op_kind)kind, .req = mine, .session = session, .group = 1});
    }
    forge(f, (struct lock_op){.kind = LOCK_OP_FORCE, .req = {sent_by(f, 1), 1000000}});
    forge(f, (struct lock_op){.kind = LOCK_OP_FORCE});
    has(four_ask(f, 2, 0, "LOCK.FORCE r REASON allowed"), "freed");
    four_run(f, 100);
    has(four_take(f, 1, 0), "bob");
    assert_agreement_and_stop(f);
}

/* The Byzantine node copies a RENEW that was signed for another node's request. It replays the bytes unchanged, and
 * then with its own request ID. */
static void a_signed_request_cannot_be_replayed(void **state)
{
    struct four *f = *state = four_start();
    char line[128];
    has(four_ask(f, 0, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 60000 KEY open-sesame-please"), "ann");
    uint64_t token = lock_token(f);
    snprintf(line, sizeof line, "LOCK.RELEASE r %llu", (unsigned long long)token);
    has(four_ask(f, 3, 0, line), "-NOPERM");
    has(four_ask(f, 3, 0, "LOCK.FORCE r REASON lie"), "-NOPERM");
    struct copied copied = {0};
    struct node_observer o = {.arg = &copied, .applied = copy_renew};
    node_observe(four_node(f, 3), &o);
    snprintf(line, sizeof line, "LOCK.RENEW r %llu TTL 1000 KEY open-sesame-please", (unsigned long long)token);
    has(four_ask(f, 1, 0, line), ":1");
    assert_true(copied.op.len > LOCK_SIGNATURE_BYTES);
    for (int i = 0; i < 4; i++) {
        four_run(f, 200);
        four_forge(f, 3, buf_slice(&copied.op));
    }
    uint8_t *origin = copied.op.ptr + 1 + 1 + 4;
    le64_put(origin, four_node(f, 3)->origin);
    le64_put(origin + 8, 1000000);
    four_forge(f, 3, buf_slice(&copied.op));
    four_run(f, 300);
    assert_int_equal(stats(f, 1).held_exclusive, 0); /* The lock has expired, so no replay renewed it. */
    buf_fini(&copied.op);
    assert_agreement_and_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(clients_at_every_node),
        cmocka_unit_test(refusals_of_other_nodes_are_not_trusted),
        cmocka_unit_test(a_disconnect_cancels_or_releases),
        cmocka_unit_test(one_node_proposes_each_expiry),
        cmocka_unit_test(waits_and_maxhold),
        cmocka_unit_test(sessions_at_every_node),
        cmocka_unit_test(waiters_of_a_dead_node_time_out),
        cmocka_unit_test(waiters_of_an_isolated_node_time_out),
        cmocka_unit_test(a_restart_removes_the_nodes_waiters),
        cmocka_unit_test(forged_operations),
        cmocka_unit_test(a_signed_request_cannot_be_replayed),
    };
    return cmocka_run_group_tests_name("locks_bft", tests, NULL, NULL);
}
