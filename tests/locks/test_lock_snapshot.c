/* Tests snapshots of the lock state machine. A snapshot that is written in steps, while operations are applied, must
 * equal one written at once. A machine restored from it must have the same state and then behave like the original. */
#include "../state_machine/full.h"

#include "communication/resp.h"
#include "due_v1_writer.h"
#include "nodes/lock_manager/machine/lock_internal.h"
#include "utils/limits.h"
#include "utils/prng.h"

#include <stdlib.h>

enum {
    RUNS = 120,
    OPS_BEFORE = 400,
    OPS_LATER = 200,
    NAMES = 12,
    OWNERS = 6,
    SESSIONS = 8,
    PIECE_MAX = 300,
    TTL_MS = 2000
};

static const struct lock_sm_options options = {
    .hash_key = 3, .default_ttl_ms = TTL_MS, .dedup_ms = 3000, .dedup_count = 60, .retained_count = 5};

/* A state machine, with the generator and the counters that produce its random operations. */
struct run {
    struct prng g;
    struct lock_sm *sm;
    struct lock_out out;
    uint64_t index, time_ms, seq, sessions[SESSIONS];
    uint32_t version, group;
};

/* Returns a machine with a random hash key that keeps up to `loose` locks unpacked. Neither may affect its
 * snapshots. */
static struct lock_sm *new_machine(struct run *r, uint32_t loose)
{
    struct lock_sm_options o = options;
    o.hash_key = prng_below(&r->g, 1000);
    o.group = r->group;
    o.loose_count = loose;
    struct lock_sm *sm = lock_sm_new(&o);
    lock_sm_set_version(sm, r->version, r->time_ms);
    return sm;
}

static uint64_t below(struct run *r, uint64_t n)
{
    return prng_below(&r->g, n);
}

static void random_names(struct run *r, struct lock_op *op, slice_t *names, char text[][8])
{
    op->resources = names;
    op->n = op->kind == LOCK_OP_ACQUIRE && below(r, 4) == 0 ? 2 + (uint32_t)below(r, 3) : 1;
    uint64_t first = below(r, NAMES);
    for (uint32_t i = 0; i < op->n; i++) {
        snprintf(text[i], 8, "r%u", (unsigned)((first + i) % NAMES));
        names[i] = slice_str(text[i]);
    }
}

static void random_op(struct run *r, struct buf *out)
{
    static const uint8_t kinds[] = {LOCK_OP_ACQUIRE,
                                    LOCK_OP_ACQUIRE,
                                    LOCK_OP_ACQUIRE,
                                    LOCK_OP_ACQUIRE,
                                    LOCK_OP_RELEASE,
                                    LOCK_OP_RELEASE,
                                    LOCK_OP_RENEW,
                                    LOCK_OP_CONVERT,
                                    LOCK_OP_FORCE,
                                    LOCK_OP_CANCEL,
                                    LOCK_OP_ORIGIN_GONE,
                                    LOCK_OP_SESSION_CREATE,
                                    LOCK_OP_SESSION_KEEPALIVE,
                                    LOCK_OP_SESSION_END,
                                    LOCK_OP_SESSION_ATTACH,
                                    LOCK_OP_SESSION_ADOPT,
                                    LOCK_OP_SESSION_DROP,
                                    LOCK_OP_SESSION_DETACHED};
    struct lock_op op = {.kind = kinds[below(r, sizeof kinds)], .mode = below(r, 2) ? LOCK_SHARED : LOCK_EXCLUSIVE};
    char text[4][8], owner[8], idem[8];
    slice_t names[4];
    random_names(r, &op, names, text);
    snprintf(owner, sizeof owner, "o%u", (unsigned)below(r, OWNERS));
    snprintf(idem, sizeof idem, "i%u", (unsigned)below(r, 20));
    op.owner = slice_str(owner);
    op.idem = below(r, 4) == 0 ? slice_str(idem) : SLICE_NONE;
    op.meta = below(r, 4) == 0 ? SLICE_LIT("meta") : SLICE_NONE;
    op.req = (struct request_id){2 + 2 * below(r, 3), ++r->seq};
    op.low = r->seq > 30 ? r->seq - 30 : 0;
    op.session = below(r, 3) == 0 || op.kind >= LOCK_OP_SESSION_KEEPALIVE ? r->sessions[below(r, SESSIONS)] : 0;
    op.ttl_ms = below(r, 3) == 0 ? 1 + below(r, TTL_MS) : 0;
    op.maxhold_ms = below(r, 8) == 0 ? 1 + below(r, TTL_MS) : 0;
    op.wait_ms = below(r, 3) == 0 ? LOCK_WAIT_FOREVER : below(r, 2) * below(r, TTL_MS);
    op.target = (struct request_id){op.req.origin, r->seq - below(r, 20)};
    op.group = (uint32_t)below(r, 4);
    op.reason = SLICE_LIT("reason");
    struct lock_query q = {.kind = LOCK_Q_INFO, .resource = names[0]};
    op.lock_id = 0;
    /* Use the resource's newest token, which is the lock ID of a current holder if there is one. */
    if (op.kind == LOCK_OP_RELEASE || op.kind == LOCK_OP_RENEW || op.kind == LOCK_OP_CONVERT) {
        struct buf reply = {0};
        lock_sm_query(r->sm, r->time_ms, &q, &reply);
        struct resp_value v;
        op.lock_id = resp_map_get(buf_slice(&reply), "token", &v) ? (uint64_t)v.num : 0;
        buf_fini(&reply);
    }
    lock_op_encode(out, &op);
}

/* Encodes the next operation: a DUE if a deadline has passed, and otherwise a random one. */
static void next_op(struct run *r, struct buf *op)
{
    buf_clear(op);
    r->time_ms += below(r, 60);
    if (!lock_sm_due(r->sm, r->time_ms, 3, op)) {
        random_op(r, op);
    }
}

static void apply(struct run *r, struct lock_sm *sm, slice_t op)
{
    lock_out_clear(&r->out);
    lock_sm_apply(sm, r->index, 1, r->time_ms, op, &r->out);
    lock_sm_check(sm);
}

static void step(struct run *r, struct buf *op)
{
    next_op(r, op);
    r->index++;
    apply(r, r->sm, buf_slice(op));
    if (below(r, 5) == 0) {
        r->sessions[below(r, SESSIONS)] = r->index; /* If the operation created a session, this is its ID. */
    }
}

/* These totals over all runs show that the random operations reached every case. */
static struct lock_sm_stats seen;
static uint64_t seen_packed;

static void count(const struct lock_sm *sm)
{
    struct lock_sm_stats s;
    lock_sm_stats(sm, &s);
    seen_packed += sm->n_packed;
    uint64_t *sum[] = {&seen.grants,      &seen.releases, &seen.timeouts, &seen.deadlocks,
                       &seen.expirations, &seen.forced,   &seen.waiters,  &seen.refused_malformed};
    const uint64_t now[] = {s.grants,      s.releases, s.timeouts, s.deadlocks,
                            s.expirations, s.forced,   s.waiters,  s.refused_malformed};
    for (size_t i = 0; i < sizeof now / sizeof now[0]; i++) {
        *sum[i] += now[i];
    }
}

static void all_at_once(struct lock_sm *sm, struct buf *out)
{
    buf_clear(out);
    lock_sm_snapshot_begin(sm);
    while (!lock_sm_snapshot_step(sm, 1 << 20, out)) {
    }
}

static struct lock_sm *restored(struct run *r, slice_t snapshot)
{
    struct lock_sm *sm = new_machine(r, (uint32_t)below(r, NAMES));
    for (size_t at = 0, n; at < snapshot.len; at += n) {
        size_t most = 1 + below(r, 500), left = snapshot.len - at;
        n = most < left ? most : left;
        assert_true(lock_sm_restore_piece(sm, slice_of(snapshot.ptr + at, n)));
    }
    assert_true(lock_sm_restore_end(sm));
    lock_sm_check(sm);
    return sm;
}

static void run_once(uint64_t seed, uint32_t version, uint32_t group)
{
    struct run r = {.time_ms = 1000, .group = group, .version = version};
    struct buf op = {0}, whole = {0}, sliced = {0}, again = {0};
    prng_init(&r.g, seed);
    r.sm = new_machine(&r, seed % 8 < 4 ? 0 : NAMES);
    for (uint64_t i = 0; i < SESSIONS; i++) {
        r.sessions[i] = 1000000 + i;
    }
    for (int i = 0; i < OPS_BEFORE; i++) {
        step(&r, &op);
    }
    all_at_once(r.sm, &whole);
    struct lock_sm *twin = restored(&r, buf_slice(&whole));
    assert_true(lock_sm_state_hash(twin) == lock_sm_state_hash(r.sm));
    lock_sm_snapshot_begin(r.sm);
    bool done = false;
    for (int i = 0; i < OPS_LATER || !done; i++) {
        size_t before = sliced.len, most = below(&r, PIECE_MAX);
        done = done || lock_sm_snapshot_step(r.sm, most, &sliced);
        assert_true(sliced.len - before <= most);
        step(&r, &op);
        apply(&r, twin, buf_slice(&op));
    }
    assert_true(slice_eq(buf_slice(&whole), buf_slice(&sliced)));
    assert_true(lock_sm_state_hash(twin) == lock_sm_state_hash(r.sm) && lock_sm_digest(twin) == lock_sm_digest(r.sm));
    all_at_once(r.sm, &whole);
    all_at_once(twin, &again);
    assert_true(slice_eq(buf_slice(&whole), buf_slice(&again)));
    count(r.sm);
    lock_sm_free(twin);
    lock_sm_free(r.sm);
    lock_out_fini(&r.out);
    struct buf *all[] = {&op, &whole, &sliced, &again};
    for (size_t i = 0; i < 4; i++) {
        buf_fini(all[i]);
    }
}

static void a_snapshot_has_the_state_at_its_start(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= RUNS; seed++) {
        run_once(seed, seed % 2 ? CLUSTER_VERSION_NEWEST : FEATURE_BFT, seed % 3 == 0);
    }
    assert_true(seen.grants > 1000 && seen.releases > 100 && seen.timeouts > 100 && seen.deadlocks > 10 &&
                seen.expirations > 100 && seen.forced > 100 && seen.waiters > 10 && seen.refused_malformed == 0 &&
                seen_packed > 10);
}

/* --- Snapshots with every table at its limit */

enum {
    MANY_LOCKS = 500 * 1000,
    /* This is kept low because each new waiter searches all earlier ones for a deadlock. */
    MANY_WAITERS = 4000,
    STEP_BYTES = 256 * 1024,
    SNAPSHOT_BYTES = 200 << 20
};

static void submit(struct run *r, struct lock_op *op, uint64_t origin)
{
    static struct buf bytes;
    buf_clear(&bytes);
    op->req = (struct request_id){origin, ++r->seq};
    op->low = 1;
    op->mode = op->mode != 0 ? op->mode : LOCK_EXCLUSIVE;
    lock_op_encode(&bytes, op);
    lock_out_clear(&r->out);
    lock_sm_apply(r->sm, ++r->index, 1, r->time_ms, buf_slice(&bytes), &r->out);
}

static const char *numbered(const char *prefix, uint64_t i)
{
    static char text[32];
    snprintf(text, sizeof text, "%s %llu", prefix, (unsigned long long)i);
    return text;
}

static void acquire(struct run *r, const char *resource, uint64_t i, enum lock_mode mode, bool idem)
{
    char owner[32];
    snprintf(owner, sizeof owner, "owner %llu", (unsigned long long)i);
    slice_t names[] = {slice_str(resource)};
    struct lock_op op = {.kind = LOCK_OP_ACQUIRE,
                         .n = 1,
                         .resources = names,
                         .mode = mode,
                         .owner = slice_str(owner),
                         .ttl_ms = LIMIT_TTL_MS_MAX,
                         .wait_ms = LIMIT_WAIT_MS_MAX,
                         .idem = idem ? slice_str(owner) : SLICE_NONE};
    submit(r, &op, 2);
}

static bool full(const struct bounds *b, enum bound which)
{
    return b->reached[which] > 0;
}

static void fill(struct run *r, const struct bounds *b)
{
    while (!full(b, BOUND_SESSIONS)) {
        submit(r,
               &(struct lock_op){
                   .kind = LOCK_OP_SESSION_CREATE, .owner = SLICE_LIT("a session"), .ttl_ms = LIMIT_TTL_MS_MAX},
               0);
    }
    for (uint64_t i = 0; i < 10; i++) { /* These sessions have ended, but another group has not confirmed it yet. */
        submit(r, &(struct lock_op){.kind = LOCK_OP_SESSION_ATTACH, .session = i + 1, .group = 1}, 0);
        submit(r, &(struct lock_op){.kind = LOCK_OP_SESSION_END, .session = i + 1}, 0);
    }
    for (uint64_t i = 0; !full(b, BOUND_SHARERS); i++) {
        acquire(r, "shared", i, LOCK_SHARED, false);
    }
    for (uint64_t i = 0; !full(b, BOUND_WAITERS); i++) {
        acquire(r, "wanted", i, LOCK_EXCLUSIVE, false);
    }
    for (uint64_t i = 0; i <= bound_of(b, BOUND_FREE_LOCKS) || !full(b, BOUND_IDEM_ENTRIES); i++) {
        acquire(r, numbered("free", i), i, LOCK_EXCLUSIVE, true);
        slice_t names[] = {slice_str(numbered("free", i))};
        submit(r, &(struct lock_op){.kind = LOCK_OP_RELEASE, .n = 1, .resources = names, .lock_id = r->index}, 4);
    }
    for (uint64_t i = 0; !full(b, BOUND_LOCKS); i++) {
        acquire(r, numbered("lock", i), i, LOCK_EXCLUSIVE, false);
    }
}

static struct lock_sm *machine_of(const struct bounds *b)
{
    struct lock_sm *sm =
        lock_sm_new(&(struct lock_sm_options){.hash_key = 3 + (uint64_t)rand(),
                                              .default_ttl_ms = TTL_MS,
                                              .dedup_ms = LIMIT_IDEM_MS,
                                              .bounds = b,
                                              .dedup_count = (uint32_t)bound_of(b, BOUND_IDEM_ENTRIES),
                                              .retained_count = (uint32_t)bound_of(b, BOUND_FREE_LOCKS)});
    lock_sm_set_version(sm, CLUSTER_VERSION_NEWEST, 0);
    return sm;
}

/* This test uses the production limits, except for two whose tables would take a minute to fill. */
static void no_step_is_long_at_the_limits(void **state)
{
    (void)state;
    uint64_t reached[BOUND_COUNT] = {0};
    struct bounds b = BOUNDS_DEFAULT;
    b.reached = reached;
    b.max[BOUND_LOCKS] = MANY_LOCKS;
    b.max[BOUND_WAITERS] = MANY_WAITERS;
    struct run r = {.time_ms = 1000};
    struct buf snapshot = {0};
    struct steps writing = {0}, reading = {0};
    r.sm = machine_of(&b);
    fill(&r, &b);
    /* Touch the buffer first, so that page faults are not timed. */
    memset(buf_reserve(&snapshot, SNAPSHOT_BYTES), 0, SNAPSHOT_BYTES);
    uint64_t hash = lock_sm_state_hash(r.sm);
    clock_t began = clock();
    lock_sm_snapshot_begin(r.sm);
    steps_add(&writing, began);
    steps_assert_small(&r.sm->snap_writer);
    for (bool done = false; !done;) {
        size_t before = snapshot.len;
        began = clock();
        done = lock_sm_snapshot_step(r.sm, STEP_BYTES, &snapshot);
        steps_add(&writing, began);
        steps_assert_small(&r.sm->snap_writer);
        assert_true(snapshot.len - before <= STEP_BYTES);
        acquire(&r, "shared", r.index, LOCK_SHARED, false);
        acquire(&r, "wanted", r.index, LOCK_EXCLUSIVE, true);
    }
    struct lock_sm *twin = machine_of(&b);
    for (size_t at = 0; at < snapshot.len; at += STEP_BYTES) {
        size_t left = snapshot.len - at;
        began = clock();
        assert_true(lock_sm_restore_piece(twin, slice_of(snapshot.ptr + at, left < STEP_BYTES ? left : STEP_BYTES)));
        steps_add(&reading, began);
    }
    began = clock();
    assert_true(lock_sm_restore_end(twin));
    steps_add(&reading, began);
    assert_true(lock_sm_state_hash(twin) == hash);
    steps_print("writing", &writing);
    steps_print("reading", &reading);
    lock_sm_free(twin);
    lock_sm_free(r.sm);
    lock_out_fini(&r.out);
    buf_fini(&snapshot);
}

static void begin(void *m)
{
    lock_sm_snapshot_begin(m);
}

static bool next(void *m, size_t max, struct buf *out)
{
    return lock_sm_snapshot_step(m, max, out);
}

static bool read_piece(void *m, slice_t piece)
{
    return lock_sm_restore_piece(m, piece);
}

static bool end(void *m)
{
    return lock_sm_restore_end(m);
}

static void full_tables_are_read_back(void **state)
{
    static const struct full_machine machine = {begin, next, read_piece, end};
    (void)state;
    for (uint64_t seed = 1; seed <= (full_size() ? 1 : FULL_SEEDS); seed++) {
        struct full f;
        full_begin(&f, seed);
        full_draw(&f, BOUND_SESSIONS, 10, 30);
        full_draw(&f, BOUND_SHARERS, 2, 20);
        f.bounds.max[BOUND_WAITERS] = MANY_WAITERS;
        if (!f.production_size) {
            full_draw(&f, BOUND_WAITERS, 1, 20);
        }
        full_draw(&f, BOUND_IDEM_ENTRIES, 1, 60);
        full_draw(&f, BOUND_FREE_LOCKS, 1, 30);
        full_draw(&f, BOUND_LOCKS, 40, 80);
        struct run r = {.time_ms = 1000, .sm = machine_of(&f.bounds)};
        fill(&r, &f.bounds);
        struct lock_sm *copy = machine_of(&f.bounds);
        full_copy(&f, &machine, r.sm, copy);
        lock_sm_check(copy);
        full_assert_same(&machine, r.sm, copy);
        lock_sm_free(copy);
        lock_sm_free(r.sm);
        lock_out_fini(&r.out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(full_tables_are_read_back),
        cmocka_unit_test(a_snapshot_has_the_state_at_its_start),
        cmocka_unit_test(no_step_is_long_at_the_limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
