/* Tests that the lock state machine refuses a snapshot with a fencing token that is too high for a RESP integer,
 * because a later grant could make it wrap around (lock_restore.c). */
#include "lock_world.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/lock_manager/machine/lock_snapshot_records.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/* The places where a snapshot stores a token from which later ones are derived. */
enum token_place { HELD_RESOURCE, FREE_RESOURCE, FLOOR };

/* Returns true if a snapshot of this cluster version is accepted when it has `token` in `place`. */
static bool is_restored(uint32_t version, enum token_place place, uint64_t token)
{
    struct world w;
    world_init(&w, 0, version);
    world_do(&w, "a acquire r X");
    if (place == FREE_RESOURCE) {
        world_do(&w, "a release r");
    }
    if (place == FLOOR) {
        w.sm->floor = token;
    } else {
        resource_find(w.sm, SLICE_LIT("r"))->token = token;
    }
    struct buf snapshot = {0};
    world_snapshot(&w, &snapshot);

    struct lock_sm *sm = lock_sm_new(&w.opt);
    lock_sm_set_version(sm, version, 0);
    bool restored = lock_sm_restore_piece(sm, buf_slice(&snapshot)) && lock_sm_restore_end(sm);
    lock_sm_free(sm);
    buf_fini(&snapshot);
    world_fini(&w);
    return restored;
}

static void assert_is_bounded(enum token_place place)
{
    const uint32_t versions[] = {CLUSTER_VERSION_FIRST, CLUSTER_VERSION_NEWEST};
    for (size_t i = 0; i < sizeof versions / sizeof versions[0]; i++) {
        assert_true(is_restored(versions[i], place, INT64_MAX));
        assert_false(is_restored(versions[i], place, (uint64_t)INT64_MAX + 1));
        assert_false(is_restored(versions[i], place, UINT64_MAX));
    }
}

static void the_token_of_a_held_resource_is_bounded(void **state)
{
    (void)state;
    assert_is_bounded(HELD_RESOURCE);
}

static void the_token_of_a_free_resource_is_bounded(void **state)
{
    (void)state;
    assert_is_bounded(FREE_RESOURCE);
}

static void the_highest_token_of_forgotten_resources_is_bounded(void **state)
{
    (void)state;
    assert_is_bounded(FLOOR);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_token_of_a_held_resource_is_bounded),
        cmocka_unit_test(the_token_of_a_free_resource_is_bounded),
        cmocka_unit_test(the_highest_token_of_forgotten_resources_is_bounded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
