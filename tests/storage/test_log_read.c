/* Tests that the entries read back from the log are the committed ones. The random runs include overwritten entries,
 * groups that share segments, restarts that leave entries on disk, installed snapshots and removed replicas. */
#include "fixture.h"

#include "utils/prng.h"

enum { HOLD = 4000, STEPS = 700, SEEDS = 60 };

struct play {
    struct files_mem *disk;
    struct store *store;
    struct model m;
    struct prng g;
    uint64_t read_back, left, replaced, removals;
};

static struct store *open_holding(struct files_mem *disk, struct store_recovery *r)
{
    struct files f = files_mem_table(disk);
    struct store_options o = fixture_options();
    struct store *s;
    struct buf error = {0};
    o.hold_bytes = HOLD;
    assert_int_equal(fixture_open_files(&f, &o, &s, r, &error), STORE_OK);
    buf_fini(&error);
    return s;
}

static struct store *open_empty(struct files_mem *disk)
{
    struct store_recovery r;
    struct store *s = open_holding(disk, &r);
    store_recovered_free(&r);
    return s;
}

static void expect(const struct play *p, uint32_t group, uint64_t first, uint32_t n, slice_t run)
{
    struct buf want = {0};
    for (uint64_t i = first; i < first + n; i++) {
        put_entry(&want, group, i, p->m.g[group].terms[i]);
    }
    assert_true(slice_eq(buf_slice(&want), run));
    buf_fini(&want);
}

/* Reads and checks the entries [from, upto], in as many reads as needed. Sometimes it stops early. */
static void read_back(struct play *p, uint32_t group, uint64_t from, uint64_t upto)
{
    while (from <= upto) {
        struct buf run = {0};
        uint32_t n = 0;
        assert_int_equal(store_log_read(p->store, group, from, upto, &run, &n), STORE_OK);
        assert_true(n > 0 && from + n - 1 <= upto);
        expect(p, group, from, n, buf_slice(&run));
        buf_fini(&run);
        from += n;
        p->read_back += n;
        if (prng_chance(&p->g, 200000)) {
            return;
        }
    }
}

/* Appends entries as a node does. The commit index is written first, although it may cover entries that follow it in
 * the same write and replace older ones. */
static void write_some(struct play *p, uint32_t group)
{
    struct model_group *g = &p->m.g[group];
    struct buf b = {0};
    uint64_t first = g->last + 1;
    if (g->last > g->commit && prng_chance(&p->g, 200000)) {
        first = prng_range(&p->g, g->commit + 1, g->last);
        g->term++;
        p->replaced++;
    }
    uint32_t n = (uint32_t)prng_range(&p->g, 1, 8);
    if (first + n >= ENTRIES_MAX) {
        return;
    }
    uint64_t commit = prng_range(&p->g, g->commit > first - 1 ? g->commit : first - 1, first + n - 1);
    if (prng_chance(&p->g, 300000)) {
        model_hard_state(&p->m, &b, group, g->term, 1, commit);
    }
    model_entries(&p->m, &b, group, first, n, g->term);
    g->commit = g->commit > commit ? g->commit : commit;
    append_sync(p->store, &b);
    buf_fini(&b);
    assert_true(store_prepare(p->store, NULL) == STORE_OK);
}

/* Writes some of the newest entries a second time, unchanged. */
static void write_again(struct play *p, uint32_t group)
{
    const struct model_group *g = &p->m.g[group];
    if (g->last > g->base) {
        uint64_t first = prng_range(&p->g, g->base + 1, g->last);
        struct buf b = {0}, run = {0};
        for (uint64_t i = first; i <= g->last; i++) {
            put_entry(&run, group, i, g->terms[i]);
        }
        log_put_entries(&b, group, first, (uint32_t)(g->last + 1 - first), buf_slice(&run));
        append_sync(p->store, &b);
        buf_fini(&run);
        buf_fini(&b);
    }
}

static void trim(struct play *p)
{
    uint64_t limit[GROUPS];
    for (uint32_t i = 0; i < GROUPS; i++) {
        limit[i] = p->m.g[i].base;
    }
    assert_int_equal(store_trim(p->store, limit), STORE_OK);
}

static void snapshot(struct play *p, uint32_t group, bool installed)
{
    struct model_group *g = &p->m.g[group];
    uint64_t index = installed ? g->last + 1 + prng_below(&p->g, 5) : g->commit;
    if (index <= g->base || index + 20 >= ENTRIES_MAX) {
        return;
    }
    uint64_t term = installed ? g->term : g->terms[index];
    assert_int_equal(snapshot_make(p->store, group, index, term), STORE_OK);
    if (installed) {
        struct buf b = {0};
        model_mark(&p->m, &b, group, index, term, true);
        append_sync(p->store, &b);
        buf_fini(&b);
        g->commit = index;
    }
    g->base = index;
    trim(p);
}

static void remove_replica(struct play *p, uint32_t group)
{
    struct buf b = {0};
    uint64_t term = p->m.g[group].term;
    log_put_hard_state(&b, group, term, 0, STORE_ENDED);
    append_sync(p->store, &b);
    assert_int_equal(store_drop(p->store, group), STORE_OK);
    memset(&p->m.g[group], 0, sizeof p->m.g[group]);
    model_hard_state(&p->m, &b, group, term + 1, 0, 0);
    append_sync(p->store, &b);
    buf_fini(&b);
    p->removals++;
}

struct walk {
    struct play *p;
    uint64_t from[GROUPS], upto[GROUPS]; /* `from` is the next index expected for each group. */
    bool enough;
};

static bool check_replayed(void *arg, uint32_t group, uint64_t first, uint32_t n, slice_t run)
{
    struct walk *w = arg;
    assert_true(n > 0 && first == w->from[group] && first + n - 1 <= w->upto[group]);
    expect(w->p, group, first, n, run);
    w->from[group] += n;
    w->p->left += n;
    assert_false(w->enough);
    w->enough = prng_chance(&w->p->g, 20000);
    return !w->enough;
}

/* Replays the entries that recovery left on disk, for all groups in one pass, as a starting node does. */
static void replay_left(struct play *p, const struct store_recovery *r)
{
    struct walk w = {.p = p};
    uint64_t from[GROUPS];
    for (uint32_t i = 0; i < GROUPS; i++) {
        from[i] = w.from[i] = r->groups[i].snapshot_index + 1;
        w.upto[i] = r->groups[i].first_index - 1;
    }
    struct log_receiver to = {check_replayed, &w};
    assert_int_equal(store_log_replay(p->store, from, w.upto, &to), STORE_OK);
    for (uint32_t i = 0; i < GROUPS && !w.enough; i++) {
        assert_true(w.from[i] == w.upto[i] + 1);
    }
}

static void restart(struct play *p)
{
    struct store_recovery r;
    store_abandon(p->store);
    p->store = open_holding(p->disk, &r);
    for (uint32_t i = 0; i < GROUPS; i++) {
        const struct store_group *f = &r.groups[i];
        assert_int_equal(f->snapshot_index, p->m.g[i].base);
        assert_true(f->first_index > f->snapshot_index &&
                    f->first_index - 1 <=
                        (p->m.g[i].commit > f->snapshot_index ? p->m.g[i].commit : f->snapshot_index));
        assert_int_equal(f->first_index + f->n_entries - 1, p->m.g[i].last);
        expect(p, i, f->first_index, f->n_entries, buf_slice(&f->run));
    }
    replay_left(p, &r);
    for (uint32_t i = 0; i < GROUPS; i++) {
        read_back(p, i, r.groups[i].snapshot_index + 1, r.groups[i].first_index - 1);
    }
    store_recovered_free(&r);
}

static void test_committed_entries_come_back(void **state)
{
    (void)state;
    struct play p = {0};
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        memset(&p.m, 0, sizeof p.m);
        prng_init(&p.g, seed);
        p.disk = files_mem_new();
        p.store = open_empty(p.disk);
        for (int step = 0; step < STEPS; step++) {
            uint32_t group = (uint32_t)prng_below(&p.g, GROUPS);
            const struct model_group *g = &p.m.g[group];
            uint64_t what = prng_below(&p.g, 1000);
            if (what < 700) {
                write_some(&p, group);
            } else if (what < 950 && g->commit > g->base) {
                read_back(&p, group, prng_range(&p.g, g->base + 1, g->commit), g->commit);
            } else if (what < 975) {
                snapshot(&p, group, what < 955);
            } else if (what < 980) {
                remove_replica(&p, group);
            } else if (what < 990) {
                restart(&p);
            } else {
                write_again(&p, group);
            }
        }
        store_abandon(p.store);
        files_mem_free(p.disk);
    }
    assert_true(p.read_back > 10000 && p.left > 1000 && p.replaced > 100 && p.removals > 10);
}

static void test_trimmed_entries_cannot_be_read(void **state)
{
    (void)state;
    struct play p = {0};
    prng_init(&p.g, 1);
    p.disk = files_mem_new();
    p.store = open_empty(p.disk);
    for (int i = 0; i < 100; i++) {
        write_some(&p, 0);
    }
    p.m.g[0].commit = p.m.g[0].last;
    snapshot(&p, 0, false);
    write_some(&p, 0);
    struct buf run = {0};
    uint32_t n;
    assert_int_equal(store_log_read(p.store, 0, 1, 10, &run, &n), STORE_CORRUPT);
    assert_int_equal(run.len, 0);
    assert_int_equal(store_log_read(p.store, 0, p.m.g[0].base + 1, p.m.g[0].last, &run, &n), STORE_OK);
    buf_fini(&run);
    store_abandon(p.store);
    files_mem_free(p.disk);
}

/* A mark with the term of the log's own entry confirms the entries before it. Any other mark replaces them. */
static void test_entries_before_a_snapshot_mark(void **state)
{
    (void)state;
    static struct play p;
    for (uint64_t term = 1; term <= 2; term++) {
        struct buf records = {0}, run = {0};
        uint32_t n = 0;
        p = (struct play){.disk = files_mem_new()};
        p.store = open_empty(p.disk);
        model_entries(&p.m, &records, 0, 1, 5, 1);
        log_put_snapshot_mark(&records, 0, 5, term, true);
        model_entries(&p.m, &records, 0, 6, 2, 2);
        append_sync(p.store, &records);
        assert_int_equal(store_log_read(p.store, 0, 2, 7, &run, &n), term == 1 ? STORE_OK : STORE_CORRUPT);
        expect(&p, 0, 2, term == 1 ? 6 : 0, buf_slice(&run));
        buf_fini(&records);
        buf_fini(&run);
        store_abandon(p.store);
        files_mem_free(p.disk);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_committed_entries_come_back),
        cmocka_unit_test(test_trimmed_entries_cannot_be_read),
        cmocka_unit_test(test_entries_before_a_snapshot_mark),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
