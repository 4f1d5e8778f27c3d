/* Tests which lock operations a node may propose under PBFT. Every kind of operation is covered, and any operation that
 * is authorised must leave a state that survives a snapshot. */
#include "lock_world.h"

#include "nodes/state_machine/request_origin.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/lock_manager/machine/lock_authorize.h"
#include "utils/limits.h"
#include "utils/prng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { RUNS = 60, OPS = 600, LIAR = 3, OTHER = 1, INCARNATION = 5 };

static uint64_t liar(void)
{
    return origin_make(LIAR, INCARNATION);
}
static uint64_t other(void)
{
    return origin_make(OTHER, INCARNATION);
}

static bool is_authorized(const struct lock_op *op)
{
    struct buf b = {0};
    lock_op_encode(&b, op);
    bool yes = locks_authorize(buf_slice(&b), liar(), CLUSTER_VERSION_NEWEST);
    buf_fini(&b);
    return yes;
}

/* Returns a well-formed operation of the given kind. */
static struct lock_op op_of(uint32_t kind, uint64_t origin, uint64_t target)
{
    static const slice_t name = {(const uint8_t *)"r", 1};
    return (struct lock_op){.kind = (enum lock_op_kind)kind,
                            .req = {origin, 7},
                            .low = 1,
                            .n = 1,
                            .resources = &name,
                            .mode = LOCK_EXCLUSIVE,
                            .owner = SLICE_LIT("o"),
                            .session = 9,
                            .ttl_ms = 100,
                            .lock_id = 3,
                            .reason = SLICE_LIT("why"),
                            .target = {target, 2},
                            .group = 1,
                            .items = kind == LOCK_OP_BATCH ? SLICE_LIT("\x01") : SLICE_NONE};
}

static void authorization_of_every_kind(void **state)
{
    static const enum lock_authorization expected[] = {
        [LOCK_OP_ACQUIRE] = LOCK_ALLOW_CLIENT,
        [LOCK_OP_RELEASE] = LOCK_ALLOW_CLIENT,
        [LOCK_OP_RENEW] = LOCK_ALLOW_CLIENT,
        [LOCK_OP_CONVERT] = LOCK_ALLOW_CLIENT,
        [LOCK_OP_FORCE] = LOCK_ALLOW_CLIENT,
        [LOCK_OP_CANCEL] = LOCK_ALLOW_OWN_ORIGIN,
        [LOCK_OP_ORIGIN_GONE] = LOCK_ALLOW_PAST_ORIGIN,
        [LOCK_OP_SESSION_CREATE] = LOCK_ALLOW_CLIENT,
        [LOCK_OP_SESSION_KEEPALIVE] = LOCK_ALLOW_CLIENT,
        [LOCK_OP_SESSION_END] = LOCK_ALLOW_CLIENT,
        [LOCK_OP_SESSION_ATTACH] = LOCK_ALLOW_NOBODY,
        [LOCK_OP_SESSION_ADOPT] = LOCK_ALLOW_NOBODY,
        [LOCK_OP_SESSION_DROP] = LOCK_ALLOW_NOBODY,
        [LOCK_OP_SESSION_DETACHED] = LOCK_ALLOW_NOBODY,
        [LOCK_OP_DUE] = LOCK_ALLOW_EMPTY,
        [LOCK_OP_VICTIM] = LOCK_ALLOW_NOBODY,
        [LOCK_OP_RESTART_TTLS] = LOCK_ALLOW_NOBODY,
        [LOCK_OP_HEARTBEAT] = LOCK_ALLOW_CLIENT,
        [LOCK_OP_BATCH] = LOCK_ALLOW_CLIENT,
    };
    (void)state;
    /* This fails when a kind of operation is added. Decide whether a Byzantine node may propose it, and list it
     * above. */
    assert_int_equal(sizeof expected / sizeof expected[0], LOCK_OP_MAX);
    assert_int_equal(locks_authorization_of(0), LOCK_ALLOW_UNSET);
    assert_int_equal(locks_authorization_of(LOCK_OP_MAX), LOCK_ALLOW_UNSET);
    for (uint32_t kind = 1; kind < LOCK_OP_MAX; kind++) {
        enum lock_authorization m = expected[kind];
        uint64_t past = origin_make(LIAR, INCARNATION - 1), later = origin_make(LIAR, INCARNATION + 1);
        struct lock_op own = op_of(kind, liar(), liar()), waits = op_of(kind, liar() | 1, liar() | 1),
                       of_past = op_of(kind, liar(), past | 1), of_later = op_of(kind, liar(), later),
                       of_other = op_of(kind, liar(), other()), as_other = op_of(kind, other(), other()),
                       as_past = op_of(kind, past, past), as_nobody = op_of(kind, 0, liar()),
                       bare = {.kind = (enum lock_op_kind)kind};
        assert_int_equal(locks_authorization_of(kind), m);
        assert_int_equal(is_authorized(&own), m == LOCK_ALLOW_CLIENT || m == LOCK_ALLOW_OWN_ORIGIN);
        assert_int_equal(is_authorized(&waits), m == LOCK_ALLOW_CLIENT || m == LOCK_ALLOW_OWN_ORIGIN);
        assert_int_equal(is_authorized(&of_past), m == LOCK_ALLOW_CLIENT || m == LOCK_ALLOW_PAST_ORIGIN);
        assert_int_equal(is_authorized(&of_later), m == LOCK_ALLOW_CLIENT);
        assert_int_equal(is_authorized(&of_other), m == LOCK_ALLOW_CLIENT);
        assert_false(is_authorized(&as_other) || is_authorized(&as_past) || is_authorized(&as_nobody));
        assert_int_equal(is_authorized(&bare), m == LOCK_ALLOW_EMPTY);
    }
    assert_false(locks_authorize(SLICE_LIT("\x01garbage"), liar(), CLUSTER_VERSION_NEWEST) ||
                 locks_authorize(SLICE_NONE, liar(), CLUSTER_VERSION_NEWEST));
}

/* An older release cannot decode an operation with a user. If a newer one applied it, their checkpoints would
 * differ. */
static void a_user_is_refused_before_its_cluster_version(void **state)
{
    (void)state;
    struct lock_op op = op_of(LOCK_OP_ACQUIRE, liar(), liar());
    op.idem = SLICE_LIT("id");
    op.user = 7;
    struct buf b = {0};
    lock_op_encode(&b, &op);
    assert_true(locks_authorize(buf_slice(&b), liar(), FEATURE_SCOPED_IDS));
    assert_false(locks_authorize(buf_slice(&b), liar(), FEATURE_SCOPED_IDS - 1));
    buf_fini(&b);
}

static void a_batch_is_refused_before_its_cluster_version(void **state)
{
    (void)state;
    struct lock_op op = op_of(LOCK_OP_BATCH, liar(), liar());
    struct buf b = {0};
    lock_op_encode(&b, &op);
    assert_true(locks_authorize(buf_slice(&b), liar(), FEATURE_ENGINE));
    assert_false(locks_authorize(buf_slice(&b), liar(), FEATURE_ENGINE - 1));
    buf_fini(&b);
}

static void due_removes_only_expired_locks(void **state)
{
    struct world w;
    struct buf forged = {0}, items = {0};
    (void)state;
    world_init(&w, 0, FEATURE_BFT);
    world_do(&w, "a acquire r X ttl 1000");
    buf_put_u8(&items, 1);
    buf_put_bytes(&items, SLICE_LIT("r"));
    buf_put_u64(&items, 1);
    buf_put_u32(&items, 0);
    lock_op_encode(&forged, &(struct lock_op){.kind = LOCK_OP_DUE, .items = buf_slice(&items)});
    assert_false(locks_authorize(buf_slice(&forged), liar(), CLUSTER_VERSION_NEWEST));
    buf_clear(&forged);
    lock_op_encode(&forged, &(struct lock_op){.kind = LOCK_OP_DUE});
    w.time_ms += 999;
    world_apply(&w, buf_slice(&forged));
    assert_true(world_lock_id(&w, "r", "a") != 0);
    w.time_ms += 1;
    world_apply(&w, buf_slice(&forged));
    assert_true(world_lock_id(&w, "r", "a") == 0);
    buf_fini(&forged);
    buf_fini(&items);
    world_fini(&w);
}

struct liar_run {
    struct prng g;
    uint8_t bytes[LIMIT_META_BYTES];
    slice_t names[4];
};

static uint64_t any_number(struct prng *g)
{
    static const uint64_t odd[] = {
        0, 1, 2, 3, 1000, UINT32_MAX, LIMIT_TTL_MS_MAX, (uint64_t)1 << 63, UINT64_MAX - 1, UINT64_MAX};
    return prng_below(g, 3) == 0 ? odd[prng_below(g, sizeof odd / sizeof odd[0])] : prng_below(g, 60);
}

static slice_t any_text(struct liar_run *r, size_t max)
{
    size_t len = prng_below(&r->g, 8) == 0 ? prng_below(&r->g, max + 1) : 1 + prng_below(&r->g, 2);
    return slice_of(r->bytes + prng_below(&r->g, 4), len > 4 ? len - 4 : len);
}

/* Encodes a random operation that the codec accepts. About half are plausible enough to change the state. */
static void any_op(struct liar_run *r, struct buf *out)
{
    struct prng *g = &r->g;
    struct lock_op op = {.kind = (enum lock_op_kind)(1 + prng_below(g, LOCK_OP_MAX - 1)),
                         .req = {liar() | prng_below(g, 2), any_number(g)},
                         .low = any_number(g)};
    op.kind = prng_below(g, 2) == 0 ? LOCK_OP_ACQUIRE : op.kind;
    op.n = 1 + (op.kind == LOCK_OP_ACQUIRE ? (uint32_t)prng_below(g, 4) : 0);
    op.resources = r->names;
    for (uint32_t i = 0; i < op.n; i++) {
        r->names[i] = any_text(r, LIMIT_KEY_BYTES);
    }
    op.mode = prng_below(g, 2) ? LOCK_SHARED : LOCK_EXCLUSIVE;
    op.owner = any_text(r, 4 * LIMIT_OWNER_BYTES);
    op.idem = prng_below(g, 4) == 0 ? any_text(r, LIMIT_IDEM_BYTES) : SLICE_NONE;
    op.meta = prng_below(g, 4) == 0 ? any_text(r, LIMIT_META_BYTES) : SLICE_NONE;
    op.reason = any_text(r, LIMIT_META_BYTES);
    op.session = prng_below(g, 3) == 0 ? any_number(g) : 0;
    op.ttl_ms = any_number(g) % (LIMIT_TTL_MS_MAX + 1);
    op.maxhold_ms = any_number(g) % (LIMIT_TTL_MS_MAX + 1);
    op.wait_ms = prng_below(g, 2) ? LOCK_WAIT_FOREVER : any_number(g) % (LIMIT_WAIT_MS_MAX + 1);
    op.lock_id = any_number(g);
    op.once = prng_below(g, 4) == 0;
    op.target = (struct request_id){prng_below(g, 2) ? liar() | prng_below(g, 2) : origin_make(LIAR, INCARNATION - 1),
                                    any_number(g)};
    op.group = (uint32_t)any_number(g);
    if (prng_below(g, 8) == 0) {
        op = (struct lock_op){.kind = LOCK_OP_DUE};
    } else if (prng_below(g, 4) == 0) {
        lock_op_encode_signed(out, &op, prng_below(g, 2) ? SLICE_LIT("one") : SLICE_LIT("two"));
        return;
    }
    lock_op_encode(out, &op);
}

static void authorized_operations_leave_a_restorable_state(void **state)
{
    static struct liar_run r;
    static const char *const clients[] = {"a acquire aa X wait 500 ttl 1000", "b acquire a S wait ttl 300",
                                          "a release aa", "session s ttl 1000", "b acquire aaa X session s"};
    uint64_t applied = 0;
    (void)state;
    memset(r.bytes, 'a', sizeof r.bytes);
    for (uint64_t run = 1; run <= RUNS; run++) {
        struct world w;
        struct buf op = {0};
        prng_init(&r.g, run);
        world_init(&w, 0, FEATURE_BFT);
        for (int i = 0; i < OPS; i++) {
            w.time_ms += prng_below(&r.g, 20);
            buf_clear(&op);
            any_op(&r, &op);
            if (prng_below(&r.g, 3) == 0) {
                world_do(&w, clients[prng_below(&r.g, sizeof clients / sizeof clients[0])]);
            } else if (locks_authorize(buf_slice(&op), liar(), CLUSTER_VERSION_NEWEST)) {
                world_apply(&w, buf_slice(&op));
                applied++;
            }
            if (i % 50 == 0) {
                world_reincarnate(&w, 700, run); /* This asserts that a snapshot restores the same state. */
            }
        }
        buf_fini(&op);
        world_fini(&w);
    }
    assert_true(applied > RUNS * OPS / 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(authorization_of_every_kind),
        cmocka_unit_test(a_user_is_refused_before_its_cluster_version),
        cmocka_unit_test(a_batch_is_refused_before_its_cluster_version),
        cmocka_unit_test(due_removes_only_expired_locks),
        cmocka_unit_test(authorized_operations_leave_a_restorable_state),
    };
    return cmocka_run_group_tests_name("lock_authorize", tests, NULL, NULL);
}
