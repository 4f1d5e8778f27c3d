/* Tests snapshots of the cache's state machine. A snapshot that is written in steps, while entries are applied, must
 * equal one that another replica wrote at once at the same index. No step may be long, even when every table is
 * full. */
#include "../state_machine/full.h"

#include "memory_world.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/machine/cache_sm_internal.h"
#include "nodes/legacy/replay/cache_entries.h"

enum { RUNS = 40, STEPS_BEFORE = 600, STEPS_LATER = 300, KEYS = 90, FILL_MS = 50, HASH_KEY = 21 };

static void put_lease(slice_t key)
{
    mem_put_head(CACHE_ENTRY_LEASE);
    cache_put_lease(&mem.entry, key, FILL_MS, 0);
}

/* Builds an entry that fills a key. Its fill token is the index of the last entry, so it is valid if that entry granted
 * a lease. */
static void put_fill(slice_t key)
{
    struct buf b = {0};
    buf_put_u64(&b, mem.index);
    fake_op(&b, FAKE_SET, mem.now_ms + 30, SLICE_LIT("filled"));
    mem_put_multi(CACHE_MULTI_FILL, 1);
    cache_put_op(&mem.entry, key, buf_slice(&b));
    buf_fini(&b);
}

static void put_set(slice_t key)
{
    static const char bytes[600] = {'x'};
    mem_put_batch(1);
    mem_put_op(key, FAKE_SET, prng_below(&mem.g, 3) == 0 ? mem.now_ms + 1 + prng_below(&mem.g, 400) : 0,
               slice_of(bytes, prng_below(&mem.g, sizeof bytes)));
}

/* Builds a random entry in mem.entry and applies it to both replicas. */
static void step(void)
{
    slice_t key = mem_key((uint32_t)prng_below(&mem.g, KEYS));
    uint64_t what = prng_below(&mem.g, 1000);
    mem.now_ms += prng_below(&mem.g, 5);
    if (what < 500) {
        put_set(key);
    } else if (what < 700) {
        mem_put_batch(1);
        mem_put_op(key, FAKE_DEL, 0, SLICE_NONE);
    } else if (what < 850) {
        put_lease(key);
        mem_apply();
        put_fill(key);
    } else if (what < 940) {
        put_lease(key);
    } else if (what < 998) {
        buf_clear(&mem.entry);
        cache_put_head(&mem.entry, CACHE_ENTRY_DUE, (struct request_id){0}, 0);
        buf_put_u64(&mem.entry, mem.now_ms);
    } else {
        mem_put_head(CACHE_ENTRY_CLEAR);
    }
    mem_apply();
}

static void all_at_once(struct cache_sm *m, struct buf *out)
{
    buf_clear(out);
    cache_sm_snapshot_begin(m);
    while (!cache_sm_snapshot_step(m, 1 << 20, out)) {
    }
}

/* The state machines' cluster version. Newer versions remember when absent keys changed, also across a snapshot. */
static uint32_t machine_version;

static struct cache_sm *restored(slice_t snapshot)
{
    struct cache_sm *m = mem_new(HASH_KEY, 0);
    cache_sm_set_version(m, machine_version);
    for (size_t at = 0, n; at < snapshot.len; at += n) {
        size_t most = 1 + prng_below(&mem.g, 900), left = snapshot.len - at;
        n = most < left ? most : left;
        assert_true(cache_sm_restore_piece(m, slice_of(snapshot.ptr + at, n)));
    }
    assert_true(cache_sm_restore_end(m));
    cache_sm_check(m);
    return m;
}

/* Compares a snapshot written in steps with one written at once. Then rebuilds the second replica from a snapshot of
 * the first, and checks that both write equal snapshots after further entries. */
static void run_once(uint64_t seed)
{
    struct buf whole = {0}, sliced = {0};
    prng_init(&mem.g, seed);
    for (int i = 0; i < STEPS_BEFORE; i++) {
        step();
    }
    all_at_once(mem.sm[1], &whole);
    cache_sm_snapshot_begin(mem.sm[0]);
    bool done = false;
    for (int i = 0; i < STEPS_LATER || !done; i++) {
        size_t before = sliced.len, most = prng_below(&mem.g, 400);
        done = done || cache_sm_snapshot_step(mem.sm[0], most, &sliced);
        assert_true(sliced.len - before <= most);
        step();
    }
    assert_true(slice_eq(buf_slice(&whole), buf_slice(&sliced)));
    all_at_once(mem.sm[0], &whole);
    cache_sm_free(mem.sm[1]);
    mem.sm[1] = restored(buf_slice(&whole));
    for (int i = 0; i < STEPS_LATER; i++) {
        step();
    }
    all_at_once(mem.sm[0], &whole);
    all_at_once(mem.sm[1], &sliced);
    assert_true(slice_eq(buf_slice(&whole), buf_slice(&sliced)));
    buf_fini(&whole);
    buf_fini(&sliced);
}

static void same_tables(void)
{
    for (int i = 0; i < 2; i++) {
        cache_sm_free(mem.sm[i]);
        mem.sm[i] = mem_new(HASH_KEY, 0);
        cache_sm_set_version(mem.sm[i], machine_version);
    }
}

static void a_snapshot_has_the_state_at_its_start(void **state)
{
    for (uint64_t seed = 1; seed <= RUNS; seed++) {
        mem.is_newest = seed % 3 > 0;
        machine_version = mem.is_newest ? CLUSTER_VERSION_NEWEST : FEATURE_BFT; /* PBFT still hashes such snapshots. */
        same_tables();
        run_once(seed);
        mem_end(state);
        mem_begin(state);
    }
}

/* --- Snapshots with every table at its limit */

enum {
    MANY_KEYS = 400 * 1000,
    TOMBSTONES = 32768,
    FILL_LEASES = 65535,
    LAST_VALUES = 8000,
    STEP_BYTES = 256 * 1024,
    LONG_MS = 1 << 30
};

static struct cache_out out;

static void apply_one(struct cache_sm *m)
{
    mem_apply_to(m, ++mem.index, mem.now_ms, buf_slice(&mem.entry), &out);
}

static void fill(struct cache_sm *m)
{
    static const char bytes[1000] = {'x'};
    for (uint32_t i = 0; i < MANY_KEYS; i++) {
        mem_put_batch(1);
        mem_put_op(mem_key(i), FAKE_SET, i % 2 ? LONG_MS + i : 0, slice_of(bytes, 100));
        apply_one(m);
    }
    for (uint32_t i = 0; i < TOMBSTONES; i++) {
        mem_put_batch(1);
        mem_put_op(mem_key(i), FAKE_DEL, 0, SLICE_NONE);
        apply_one(m);
    }
    for (uint32_t i = 0; i < FILL_LEASES + LAST_VALUES; i++) {
        put_lease(mem_key(MANY_KEYS + i));
        apply_one(m);
        if (i < LAST_VALUES) {
            put_fill(mem_key(MANY_KEYS + i));
            apply_one(m);
            mem_put_batch(1);
            mem_put_op(mem_key(MANY_KEYS + i), FAKE_DEL, 0, SLICE_NONE);
            apply_one(m);
        }
    }
}

static void begin(void *m)
{
    cache_sm_snapshot_begin(m);
}

static bool next(void *m, size_t max, struct buf *to)
{
    return cache_sm_snapshot_step(m, max, to);
}

static bool read_piece(void *m, slice_t piece)
{
    return cache_sm_restore_piece(m, piece);
}

static bool end(void *m)
{
    return cache_sm_restore_end(m);
}

static const struct full_machine machine = {begin, next, read_piece, end};

static void no_step_is_long_at_the_limits(void **state)
{
    (void)state;
    struct cache_sm_options o = {.hash_key = HASH_KEY, .dedup_ms = 120000, .dedup_count = 100000};
    struct cache_sm *m = cache_sm_new(&o), *twin = cache_sm_new(&o);
    struct buf snapshot = {0};
    struct steps writing = {0}, reading = {0};
    struct cache_sm_stats s;
    cache_out_init(&out);
    fill(m);
    cache_sm_stats(m, &s);
    assert_true(s.keys == MANY_KEYS - TOMBSTONES && s.fills == FILL_LEASES && s.stales == LAST_VALUES);
    uint64_t digest = cache_sm_digest(m);
    /* Touch the buffer first, so that page faults are not timed. */
    memset(buf_reserve(&snapshot, 100 << 20), 0, 100 << 20);
    clock_t began = clock();
    cache_sm_snapshot_begin(m);
    steps_add(&writing, began);
    steps_assert_small(&m->snap_writer);
    for (bool done = false; !done;) {
        began = clock();
        done = cache_sm_snapshot_step(m, STEP_BYTES, &snapshot);
        steps_add(&writing, began);
        steps_assert_small(&m->snap_writer);
        put_set(mem_key((uint32_t)prng_below(&mem.g, MANY_KEYS)));
        apply_one(m);
    }
    for (size_t at = 0; at < snapshot.len; at += STEP_BYTES) {
        size_t left = snapshot.len - at;
        began = clock();
        assert_true(cache_sm_restore_piece(twin, slice_of(snapshot.ptr + at, left < STEP_BYTES ? left : STEP_BYTES)));
        steps_add(&reading, began);
    }
    assert_true(cache_sm_restore_end(twin) && cache_sm_digest(twin) == digest);
    struct cache_sm *copy = cache_sm_new(&o);
    struct full f;
    full_begin(&f, 1);
    full_copy(&f, &machine, twin, copy);
    full_assert_same(&machine, twin, copy);
    cache_sm_free(copy);
    steps_print("writing", &writing);
    steps_print("reading", &reading);
    cache_sm_free(m);
    cache_sm_free(twin);
    cache_out_fini(&out);
    buf_fini(&snapshot);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_snapshot_has_the_state_at_its_start, mem_begin, mem_end),
        cmocka_unit_test_setup_teardown(no_step_is_long_at_the_limits, mem_begin, mem_end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
