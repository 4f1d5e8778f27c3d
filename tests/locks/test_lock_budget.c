/* Tests what the lock table charges to a database, and what it refuses to a full one. */
#include "lock_world.h"

#include "nodes/lock_manager/machine/lock_internal.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

static void expect(struct world *w, const char *step, const char *part)
{
    const char *results = world_do(w, step);
    if (part[0] == '\0' ? results[0] != '\0' : strstr(results, part) == NULL) {
        fail_msg("%s: expected \"%s\", got \"%s\"", step, part, results);
    }
}

/* Applies an operation without the cost of lock_sm_check(). */
static void apply(struct world *w, struct lock_op op)
{
    struct buf bytes = {0};
    lock_op_encode(&bytes, &op);
    lock_sm_apply(w->sm, ++w->index, 1, w->time_ms, buf_slice(&bytes), &w->out);
    lock_out_clear(&w->out);
    buf_fini(&bytes);
}

static void a_full_database_gets_no_new_holder_or_waiter(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 0, FEATURE_TENANTS);
    expect(&w, "a acquire {db#3}r X meta m idem first", "granted");
    expect(&w, "b acquire {db#3}r S meta m wait idem second", "");
    uint64_t bytes = w.sm->budget.bytes[3];
    world_reincarnate(&w, 50, 3);
    w.sm->budget.levels[3] = LEVEL_FULL;
    expect(&w, "c acquire {db#3}q X idem third", "(database 3, locks)");
    expect(&w, "c acquire {db#3}r X wait", "-OOM");
    expect(&w, "c acquire q+{db#3}q X", "-OOM");
    expect(&w, "c acquire {db#3}r X", "-LOCKED");
    assert_true(bytes > 0 && w.sm->budget.total_bytes == bytes && w.sm->resources.count == 1);
    expect(&w, "c acquire q X", "granted");
    expect(&w, "d acquire {db#3}r X idem first", "granted");
    expect(&w, "a acquire {db#3}r X", "granted");
    world_do(&w, "a release {db#3}r");
    expect(&w, "a release {db#3}r", "b granted");
    world_do(&w, "b release {db#3}r");
    assert_true(w.sm->budget.bytes[3] == 0 && w.sm->dedup.shares[3].count == 2);
    w.sm->budget.levels[3] = LEVEL_SCARCE;
    expect(&w, "c acquire {db#3}q X idem third", "granted");
    world_fini(&w);
}

static void sessions_count_against_their_database(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 0, FEATURE_TENANTS);
    w.sm->budget.levels[3] = LEVEL_FULL;
    for (uint32_t i = 0; i < 10000; i++) {
        apply(&w, (struct lock_op){.kind = LOCK_OP_SESSION_CREATE, .group = 3 + i % 2});
    }
    world_reincarnate(&w, 65536, 3);
    assert_true(w.sm->budget.sessions[3] == 4096 && w.sm->budget.sessions[4] == 5000 && w.sm->budget.bytes[0] == 0);
    world_fini(&w);
}

static void a_small_database_passes_the_limit_on_resources(void **state)
{
    (void)state;
    struct bounds bounds = *bounds_or_default(NULL);
    bounds.max[BOUND_LOCKS] = 32;
    for (uint32_t version = FEATURE_TENANTS - 1; version <= FEATURE_TENANTS; version++) {
        struct world w;
        world_init(&w, 0, version);
        w.sm->opt.bounds = &bounds;
        for (int i = 0; i < 36; i++) {
            char step[48];
            snprintf(step, sizeof step, "a acquire {db#%d}r%d X", i <= 32 ? 1 : 2, i);
            expect(&w, step, i < 32 || (version == FEATURE_TENANTS && (i == 33 || i == 34)) ? "granted" : "-LIMIT");
        }
        world_fini(&w);
    }
}

static void the_names_of_free_resources_are_bounded(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 0, FEATURE_TENANTS);
    w.sm->opt.retained_count = 100000;
    for (uint32_t i = 0; i < 17000; i++) {
        const uint32_t bytes[256] = {i};
        slice_t name = slice_of(bytes, sizeof bytes);
        apply(&w,
              (struct lock_op){
                  .kind = LOCK_OP_ACQUIRE, .n = 1, .resources = &name, .mode = LOCK_SHARED, .owner = SLICE_LIT("a")});
        apply(&w, (struct lock_op){.kind = LOCK_OP_RELEASE, .n = 1, .resources = &name, .lock_id = w.index});
    }
    assert_true(w.sm->n_retained == 16384 && w.sm->budget.total_bytes == 0);
    world_fini(&w);
}

static void one_entry_stores_a_bounded_amount_of_meta(void **state)
{
    (void)state;
    static const uint8_t meta[LIMIT_META_BYTES];
    struct world w;
    world_init(&w, 0, FEATURE_TENANTS);
    for (uint32_t i = 0; i < 9000; i++) {
        slice_t name = slice_of(&i, sizeof i);
        w.index = 1;
        apply(&w, (struct lock_op){.kind = LOCK_OP_ACQUIRE,
                                   .n = 1,
                                   .resources = &name,
                                   .mode = LOCK_SHARED,
                                   .owner = SLICE_LIT("a"),
                                   .meta = slice_of(meta, sizeof meta)});
    }
    assert_int_equal(w.sm->resources.count, 8192);
    expect(&w, "a acquire r X meta m", "granted");
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_full_database_gets_no_new_holder_or_waiter),
        cmocka_unit_test(one_entry_stores_a_bounded_amount_of_meta),
        cmocka_unit_test(sessions_count_against_their_database),
        cmocka_unit_test(a_small_database_passes_the_limit_on_resources),
        cmocka_unit_test(the_names_of_free_resources_are_bounded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
