/* Tests lock operations within a transaction (lock_txn.c). Each operation must see the effects of the earlier ones in
 * the same entry. */
#include "lock_world.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/lock_manager/machine/lock_internal.h"
#include "utils/prng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { NAMES = 6, STEPS = 8, ENTRIES = 3000, RUNS = 4 };

static void put(struct buf *all, const struct lock_op *op)
{
    struct buf b = {0};
    lock_op_encode(&b, op);
    lock_txn_add(all, false, buf_slice(&b));
    buf_fini(&b);
}

static void put_release(struct world *w, struct buf *all, const char *name, const char *owner)
{
    slice_t resource = slice_str(name);
    put(all, &(struct lock_op){
                 .kind = LOCK_OP_RELEASE, .n = 1, .resources = &resource, .lock_id = world_lock_id(w, name, owner)});
}

static void put_acquire(struct buf *all, const char *name, const char *owner, enum lock_mode mode)
{
    slice_t resource = slice_str(name);
    put(all, &(struct lock_op){.kind = LOCK_OP_ACQUIRE,
                               .n = 1,
                               .resources = &resource,
                               .owner = slice_str(owner),
                               .mode = mode,
                               .ttl_ms = 5000});
}

static void apply(struct world *w, struct buf *all)
{
    struct buf replies = {0};
    lock_sm_apply_steps(w->sm, ++w->index, 1, w->time_ms, buf_slice(all), &w->out, &replies);
    lock_sm_end_txn(w->sm);
    lock_out_clear(&w->out);
    lock_sm_check(w->sm);
    buf_clear(all);
    buf_fini(&replies);
}

static void a_released_lock_can_be_acquired_again(void **state)
{
    static const char *const names[] = {"r1", "r2", "r3"};
    struct world w;
    struct buf all = {0};
    char line[32];
    (void)state;
    world_init(&w, 0, CLUSTER_VERSION_NEWEST);
    for (int i = 0; i < 3; i++) {
        snprintf(line, sizeof line, "a acquire %s X", names[i]);
        world_do(&w, line);
        put_release(&w, &all, names[i], "a");
        if (i < 2) {
            put_acquire(&all, names[i], "a", LOCK_EXCLUSIVE);
        }
    }
    apply(&w, &all);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(world_lock_id(&w, names[i], "a") != 0, i < 2);
    }
    buf_fini(&all);
    world_fini(&w);
}

static void put_random(struct world *w, struct prng *g, struct buf *all)
{
    char name[8], owner[2] = {(char)('a' + prng_below(g, 3))};
    for (uint64_t i = 1 + prng_below(g, STEPS); i > 0; i--) {
        snprintf(name, sizeof name, "r%u", (unsigned)prng_below(g, NAMES));
        if (prng_below(g, 2) == 0) {
            put_release(w, all, name, owner);
        } else {
            put_acquire(all, name, owner, prng_below(g, 2) == 0 ? LOCK_SHARED : LOCK_EXCLUSIVE);
        }
    }
}

/* Checks that a snapshot restores to the state with the given hash, which is the state when the snapshot began. */
static void check_snapshot(struct world *w, const struct buf *snapshot, uint64_t hash)
{
    struct lock_sm *copy = lock_sm_new(&w->opt);
    lock_sm_set_version(copy, CLUSTER_VERSION_NEWEST, 0);
    assert_true(lock_sm_restore_piece(copy, buf_slice(snapshot)) && lock_sm_restore_end(copy));
    assert_true(lock_sm_state_hash(copy) == hash);
    lock_sm_check(copy);
    lock_sm_free(copy);
}

static void any_order_leaves_a_sound_state(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= RUNS; seed++) {
        struct world w;
        struct prng g;
        struct buf all = {0}, snapshot = {0};
        char line[64];
        prng_init(&g, seed);
        world_init(&w, 0, CLUSTER_VERSION_NEWEST);
        w.opt.loose_count = seed % 2 == 0 ? 0 : 1000;
        world_reincarnate(&w, 1000, 11);
        for (int i = 0; i < ENTRIES; i++) {
            snprintf(line, sizeof line, "%c acquire r%u %s wait 300 ttl 400", (char)('d' + prng_below(&g, 3)),
                     (unsigned)prng_below(&g, NAMES), prng_below(&g, 2) == 0 ? "S" : "X");
            world_do(&w, prng_below(&g, 4) == 0 ? line : "time 20");
            put_random(&w, &g, &all);
            uint64_t hash = lock_sm_state_hash(w.sm);
            lock_sm_snapshot_begin(w.sm);
            bool done = lock_sm_snapshot_step(w.sm, prng_below(&g, 600), &snapshot);
            apply(&w, &all);
            while (!done) {
                done = lock_sm_snapshot_step(w.sm, 100, &snapshot);
            }
            check_snapshot(&w, &snapshot, hash);
            buf_clear(&snapshot);
        }
        buf_fini(&all);
        buf_fini(&snapshot);
        world_fini(&w);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_released_lock_can_be_acquired_again),
                                       cmocka_unit_test(any_order_leaves_a_sound_state)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
