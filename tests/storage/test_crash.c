/* The machine loses power before every single file operation of a long workload, with many choices of which unsynced
 * sectors and names survive; then it recovers, and what it recovered must be one version of the model between the last
 * synced and the last attempted append, seen through a snapshot that was durable or being made (W1, W2, W7, W9, W10).
 * Also: it loses power again during that recovery (S25), and it writes on after it. */
#include "fixture.h"

#include <stdio.h>
#include <stdlib.h>

enum { VERSIONS_MAX = 400, SEEDS = 4 };

struct run {
    struct files_mem *disk;
    struct store *store;
    struct model *versions;     /* [0 ... attempted] */
    size_t durable;             /* the last version that store_sync said OK to */
    size_t attempted;
    uint64_t snapshot_durable[GROUPS];
    uint64_t snapshot_attempted[GROUPS];
    bool opened;                /* store_open has returned once */
    uint64_t crashes;
    uint64_t torn;
    struct prng g;
};

static void explain(const struct run *w, const struct store_recovery *r, const char *when)
{
    for (uint32_t i = 0; i < GROUPS; i++) {
        const struct model_group *d = &w->versions[w->durable].g[i];
        const struct store_group *f = &r->groups[i];
        printf("group %u: found term %lu vote %u commit %lu snapshot %lu first %lu n %u; durable term %lu commit %lu "
               "entries %lu..%lu, snapshot %lu or %lu\n", i, f->term, f->vote, f->commit, f->snapshot_index, f->first_index,
               f->n_entries, d->term, d->commit, d->base + 1, d->last, w->snapshot_durable[i], w->snapshot_attempted[i]);
    }
    fail_msg("%s: recovered no version in [%zu, %zu]", when, w->durable, w->attempted);
}

static size_t version_of(const struct run *w, const struct store_recovery *r)
{
    for (size_t v = w->durable; v <= w->attempted; v++) {
        if (model_equals(&w->versions[v], r)) {
            return v;
        }
    }
    return SIZE_MAX;
}

static void check_recovered(struct run *w, struct store *s, const struct store_recovery *r, const char *when)
{
    for (uint32_t i = 0; i < GROUPS; i++) {
        uint64_t at = r->groups[i].snapshot_index;
        assert_true(at == w->snapshot_durable[i] || at == w->snapshot_attempted[i]);
        assert_true(at == 0 || snapshot_is(s, i, at));
    }
    if (version_of(w, r) == SIZE_MAX) {
        explain(w, r, when);
    }
}

struct second {
    uint64_t at;
    uint64_t n;
    struct files_mem *disk;
    struct files_mem *taken;
};

static void take_second(void *arg, enum files_mem_op op, const char *path)
{
    struct second *c = arg;
    (void)op;
    (void)path;
    if (c->n++ == c->at) {
        c->taken = files_mem_clone(c->disk);
    }
}

/* Recovers; also takes a copy of the disk somewhere in the middle of the recovery, to lose power there. */
static struct files_mem *recover(struct run *w, struct files_mem *disk, struct prng *g, const char *when)
{
    struct second c = {.at = prng_below(g, 40), .disk = disk};
    struct store_recovery r, again;
    files_mem_on_op(disk, take_second, &c);
    struct store *s = fixture_open(disk, &r);
    files_mem_on_op(disk, NULL, NULL);
    check_recovered(w, s, &r, when);
    w->torn += r.torn_bytes > 0;
    size_t v = version_of(w, &r);
    struct model *m = malloc(sizeof *m);
    *m = w->versions[v];
    struct buf records = {0};
    model_hard_state(m, &records, 1, 1000, 3, m->g[1].commit);
    assert_int_equal(store_append(s, buf_slice(&records)), STORE_OK);
    assert_int_equal(store_sync(s), STORE_OK);
    store_abandon(s);
    files_mem_crash(disk, g);
    s = fixture_open(disk, &again);
    assert_true(model_equals(m, &again));
    assert_true(again.incarnation > r.incarnation);
    store_close(s);
    store_recovered_free(&again);
    s = fixture_open(disk, &again);
    assert_true(model_equals(m, &again));
    assert_int_equal(again.torn_bytes, 0);
    store_abandon(s);
    store_recovered_free(&again);
    store_recovered_free(&r);
    buf_fini(&records);
    free(m);
    return c.taken;
}

static void lose_power(void *arg, enum files_mem_op op, const char *path)
{
    struct run *w = arg;
    (void)path;
    if (op == FILES_MEM_PREAD || op == FILES_MEM_LIST || op == FILES_MEM_OPEN) {
        return; /* the disk is as it was before the operation before */
    }
    for (uint32_t seed = 0; seed < SEEDS; seed++) {
        struct prng g;
        prng_init(&g, w->crashes * 1000 + seed);
        struct files_mem *disk = files_mem_clone(w->disk);
        files_mem_crash(disk, &g);
        struct files_mem *second = recover(w, disk, &g, "after the first crash");
        files_mem_free(disk);
        if (second != NULL) {
            files_mem_crash(second, &g);
            files_mem_free(recover(w, second, &g, "after a crash during recovery"));
            files_mem_free(second);
        }
    }
    w->crashes++;
}

static struct model *next_version(struct run *w)
{
    assert_true(w->attempted + 1 < VERSIONS_MAX);
    w->versions[w->attempted + 1] = w->versions[w->attempted];
    return &w->versions[++w->attempted];
}

static void append(struct run *w, struct buf *records)
{
    assert_int_equal(store_append(w->store, buf_slice(records)), STORE_OK);
    buf_clear(records);
    if (prng_below(&w->g, 3) > 0) {
        assert_int_equal(store_sync(w->store), STORE_OK);
        w->durable = w->attempted;
    }
}

static void step_entries(struct run *w, struct buf *records)
{
    struct model *m = next_version(w);
    uint64_t times = 1 + prng_below(&w->g, 3);
    for (uint64_t k = 0; k < times; k++) {
        uint32_t i = (uint32_t)prng_below(&w->g, GROUPS);
        struct model_group *g = &m->g[i];
        uint64_t first = g->last + 1;
        if (prng_below(&w->g, 4) == 0 && g->last > g->commit + 2) {
            first = g->commit + 1 + prng_below(&w->g, g->last - g->commit); /* a new leader overwrites the tail */
        }
        if (first != g->last + 1 || prng_below(&w->g, 6) == 0) {
            model_hard_state(m, records, i, g->term + 1, (node_id_t)prng_below(&w->g, 4), g->commit);
        }
        model_entries(m, records, i, first, (uint32_t)prng_range(&w->g, first <= g->last ? 0 : 1, 5), g->term);
        g->commit = g->commit > g->last ? g->last : g->commit;
        model_hard_state(m, records, i, g->term, g->vote, g->commit + (g->last - g->commit) / 2);
    }
    append(w, records);
}

static void step_snapshot(struct run *w, struct buf *records)
{
    uint32_t i = (uint32_t)prng_below(&w->g, GROUPS);
    struct model_group *g = &w->versions[w->attempted].g[i];
    bool install = prng_below(&w->g, 4) == 0;
    uint64_t index = install ? g->commit + 1 + prng_below(&w->g, 6) : g->commit;
    if (index <= g->base || index == 0) {
        return;
    }
    uint64_t term = install && (index > g->last || prng_below(&w->g, 2) == 0) ? g->term : g->terms[index];
    w->snapshot_attempted[i] = index;
    assert_int_equal(snapshot_make(w->store, i, index, term), STORE_OK);
    w->snapshot_durable[i] = index;
    struct model *m = next_version(w);
    model_hard_state(m, records, i, m->g[i].term, m->g[i].vote, index);
    model_mark(m, records, i, index, term, install);
    append(w, records);
}

static void step_trim(struct run *w)
{
    assert_int_equal(store_trim(w->store, w->snapshot_durable), STORE_OK);
}

/* apart: the sides of the store hear late what the other did, as they may when two threads use it. */
static void run_workload(struct run *w, unsigned steps, bool crash, bool apart)
{
    struct buf records = {0};
    struct store_recovery r;
    w->disk = files_mem_new();
    w->versions = calloc(VERSIONS_MAX, sizeof *w->versions);
    files_mem_on_op(w->disk, crash ? lose_power : NULL, w);
    w->store = fixture_open(w->disk, &r);
    assert_true(r.fresh);
    store_recovered_free(&r);
    store_set_threaded(w->store, apart);
    for (unsigned i = 0; i < steps; i++) {
        uint64_t what = prng_below(&w->g, 10);
        if (what < 7) {
            step_entries(w, &records);
        } else if (what < 9) {
            step_snapshot(w, &records);
        } else {
            step_trim(w);
        }
        enum store_side side = apart ? (enum store_side)prng_range(&w->g, STORE_LOG, STORE_BOTH) : STORE_BOTH;
        if (store_handoff(w->store, side)->needs_prepare && prng_below(&w->g, 2) == 0) {
            assert_int_equal(store_prepare(w->store, NULL), STORE_OK);
        }
    }
    buf_fini(&records);
}

static void end_workload(struct run *w)
{
    store_abandon(w->store);
    files_mem_free(w->disk);
    free(w->versions);
}

static void test_power_loss_at_every_operation(void **state)
{
    (void)state;
    uint64_t crashes = 0, torn = 0, trimmed = 0;
    for (uint64_t seed = 1; seed <= 4; seed++) {
        struct run w = {0};
        prng_init(&w.g, seed);
        run_workload(&w, 70, true, seed % 2 == 0);
        crashes += w.crashes;
        torn += w.torn;
        trimmed += files_mem_ops(w.disk, FILES_MEM_UNLINK);
        end_workload(&w);
    }
    printf("power lost at %lu operations, %lu torn tails, %lu files removed\n", crashes, torn, trimmed);
    assert_true(crashes > 300 && torn > 50 && trimmed > 5);
}

/* The process dies but the machine does not: nothing at all may be missing. */
static void test_process_death_loses_nothing(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 30; seed++) {
        struct run w = {0};
        struct store_recovery r;
        prng_init(&w.g, seed);
        run_workload(&w, 100, false, seed % 2 == 0);
        store_abandon(w.store);
        files_mem_kill(w.disk);
        w.store = fixture_open(w.disk, &r);
        assert_true(model_equals(&w.versions[w.attempted], &r));
        store_recovered_free(&r);
        end_workload(&w);
    }
}

/* After a failed operation the store may say FAILED, never OK to something that is not there (W5, S28, D7, D8). */
static void test_any_failing_operation(void **state)
{
    (void)state;
    for (uint64_t nth = 1; nth < 200; nth++) {
        struct run w = {0};
        prng_init(&w.g, nth);
        run_workload(&w, 12, false, false);
        files_mem_fail(w.disk, FILES_MEM_OPS, nth % 23 + 1, 5);
        bool failed = false;
        for (unsigned i = 0; i < 12 && !failed; i++) {
            struct buf records = {0};
            struct model *m = next_version(&w);
            model_entries(m, &records, i % GROUPS, m->g[i % GROUPS].last + 1, 3, m->g[i % GROUPS].term);
            failed = store_append(w.store, buf_slice(&records)) != STORE_OK;
            if (!failed && store_sync(w.store) == STORE_OK) {
                w.durable = w.attempted;
            } else {
                failed = true;
            }
            buf_fini(&records);
        }
        if (failed) {
            assert_int_equal(store_append(w.store, SLICE_NONE), STORE_FAILED);
            assert_int_equal(store_sync(w.store), STORE_FAILED);
            assert_true(strlen(store_error(w.store, STORE_LOG)) > 20);
        }
        store_abandon(w.store);
        files_mem_crash(w.disk, &w.g);
        struct store_recovery r;
        w.store = fixture_open(w.disk, &r);
        check_recovered(&w, w.store, &r, "after a failed operation");
        store_recovered_free(&r);
        end_workload(&w);
    }
}

static enum store_status append_one(struct store *st, struct model *m)
{
    struct buf records = {0};
    model_entries(m, &records, 0, m->g[0].last + 1, 1, m->g[0].term);
    enum store_status got = store_append(st, buf_slice(&records));
    got = got == STORE_OK ? store_sync(st) : got;
    buf_fini(&records);
    return got;
}

/* What a failed sync left in the page cache reads well after a restart of the process, and the next power failure takes it: it must
 * not be built upon (W5). */
static void test_what_a_failed_sync_left_is_not_believed(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct run w = {0};
        struct store_recovery r;
        prng_init(&w.g, seed);
        run_workload(&w, 12, false, false);
        struct model *m = next_version(&w);
        assert_int_equal(append_one(w.store, m), STORE_OK);
        w.durable = w.attempted;
        files_mem_fail(w.disk, FILES_MEM_SYNC, 1, 5);
        assert_int_equal(append_one(w.store, next_version(&w)), STORE_FAILED);
        store_abandon(w.store);
        files_mem_kill(w.disk);
        w.store = fixture_open(w.disk, &r);
        assert_true(model_equals(&w.versions[w.durable], &r));
        store_recovered_free(&r);
        w.attempted = w.durable;
        assert_int_equal(append_one(w.store, next_version(&w)), STORE_OK);
        w.durable = w.attempted;
        store_abandon(w.store);
        files_mem_crash(w.disk, &w.g);
        w.store = fixture_open(w.disk, &r);
        check_recovered(&w, w.store, &r, "after a failed sync and a power failure");
        store_recovered_free(&r);
        end_workload(&w);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_power_loss_at_every_operation),
        cmocka_unit_test(test_process_death_loses_nothing),
        cmocka_unit_test(test_any_failing_operation),
        cmocka_unit_test(test_what_a_failed_sync_left_is_not_believed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
