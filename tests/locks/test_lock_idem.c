/* Tests IDEM IDs in the lock state machine. An ID is scoped to a user and bound to one request, and both survive a
 * snapshot. */
#include "lock_world.h"

#include "nodes/base_node/membership/cluster_version.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define assert_reply_has(w, line, part) assert_non_null(strstr(world_do(w, line), part))

static void stored_replies_are_scoped_by_user(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 0, FEATURE_SCOPED_IDS);
    assert_reply_has(&w, "a acquire r X idem one user ann", "granted r X token 1");
    assert_reply_has(&w, "b acquire q X idem one user bob", "granted q X");
    world_reincarnate(&w, 50, 3);
    assert_reply_has(&w, "a acquire r X idem one user ann", "granted r X token 1");
    assert_reply_has(&w, "a acquire q X idem one user ann", "-IDEMREUSED");
    assert_reply_has(&w, "c acquire r X idem one user eve", "-LOCKED");
    assert_reply_has(&w, "a renew r 1 idem two user ann", ":1");
    assert_reply_has(&w, "a renew r 7 idem two user ann", "-IDEMREUSED");
    world_fini(&w);
}

static void only_the_same_request_replaces_a_waiter(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 0, FEATURE_SCOPED_IDS);
    assert_reply_has(&w, "a acquire r X", "granted r X token 1");
    assert_string_equal(world_do(&w, "b acquire r X wait idem one user bob"), "");
    assert_string_equal(world_do(&w, "c acquire r X wait idem one user eve"), "");
    assert_string_equal(world_do(&w, "d acquire r X wait idem one user eve key sesame"), "");
    world_reincarnate(&w, 50, 4);
    assert_reply_has(&w, "e acquire r S wait idem one user bob", "-IDEMREUSED");
    assert_reply_has(&w, "e acquire r S wait idem one user eve key sesame", "-IDEMREUSED");
    assert_reply_has(&w, "e acquire r X wait idem one user bob", "b -UNBLOCKED");
    assert_reply_has(&w, "a release r 1", "e granted r X");
    assert_reply_has(&w, "b acquire q X idem one user bob", "-IDEMREUSED");
    world_fini(&w);
}

/* A node that has not learnt of the upgrade yet sends operations without a user. */
static void a_retry_is_recognised_with_and_without_its_user(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 0, FEATURE_SCOPED_IDS);
    assert_reply_has(&w, "a acquire r X idem one", "granted r X token 1");
    assert_reply_has(&w, "b acquire q X idem two user ann", "granted q X token 2");
    world_reincarnate(&w, 50, 5);
    assert_reply_has(&w, "c acquire r X idem one user ann", "granted r X token 1");
    assert_reply_has(&w, "c acquire q X idem two", "granted q X token 2");
    world_fini(&w);
}

static void an_older_cluster_applies_no_operation_with_a_user(void **state)
{
    struct world w;
    struct lock_sm_stats stats;
    (void)state;
    world_init(&w, 0, FEATURE_SCOPED_IDS - 1);
    world_do(&w, "a acquire r X idem one user ann");
    lock_sm_stats(w.sm, &stats);
    assert_true(stats.refused_malformed == 1 && stats.grants == 0);
    world_fini(&w);
}

static void a_repeat_does_not_confirm_what_is_lost(void **state)
{
    struct world w;
    (void)state;
    for (uint32_t version = FEATURE_CHECKED_REPEATS - 1; version <= FEATURE_CHECKED_REPEATS; version++) {
        bool checks = version == FEATURE_CHECKED_REPEATS;
        world_init(&w, 0, version);
        assert_reply_has(&w, "a acquire r X ttl 100 idem one user ann", "granted r X token 1");
        assert_reply_has(&w, "a renew r 1 idem two user ann", ":1");
        world_do(&w, "time 100");
        assert_reply_has(&w, "b acquire r X", "granted r X");
        world_reincarnate(&w, 50, 3);
        assert_reply_has(&w, "a renew r 1 idem two user ann", checks ? "-STALE" : ":1");
        assert_reply_has(&w, "a acquire r X ttl 100 idem one user ann", checks ? "-STALE" : "granted r X token 1");

        assert_reply_has(&w, "c acquire p+q X idem three user ann", "granted");
        assert_reply_has(&w, "c acquire p+q X idem three user ann", "granted");
        assert_reply_has(&w, "c convert q S", "granted q S");
        assert_reply_has(&w, "c acquire p+q X idem three user ann", checks ? "-STALE" : "granted");
        world_fini(&w);
    }
}

static void a_repeat_restarts_the_ttl_and_never_shortens_it(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 0, FEATURE_CHECKED_REPEATS);
    assert_reply_has(&w, "a acquire r X ttl 100 idem one user ann", "granted r X token 1");
    world_do(&w, "time 60");
    assert_reply_has(&w, "a acquire r X ttl 100 idem one user ann", "granted r X token 1");
    world_do(&w, "time 60");
    assert_reply_has(&w, "a renew r 1 ttl 100 idem two user ann", ":1");
    world_do(&w, "time 60");
    assert_reply_has(&w, "a renew r 1 ttl 100 idem two user ann", ":1");
    world_do(&w, "time 99");
    assert_reply_has(&w, "a renew r 1 ttl 1000", ":1");
    assert_reply_has(&w, "a renew r 1 ttl 100 idem two user ann", ":1");
    world_do(&w, "time 999");
    assert_int_equal(world_lock_id(&w, "r", "a"), 1);
    assert_reply_has(&w, "a release r 1 idem four user ann", ":1"); /* The repeated acquire did not count twice. */
    assert_int_equal(world_lock_id(&w, "r", "a"), 0);
    assert_reply_has(&w, "a release r 1 idem four user ann", ":1");
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(stored_replies_are_scoped_by_user),
        cmocka_unit_test(a_repeat_does_not_confirm_what_is_lost),
        cmocka_unit_test(a_repeat_restarts_the_ttl_and_never_shortens_it),
        cmocka_unit_test(only_the_same_request_replaces_a_waiter),
        cmocka_unit_test(a_retry_is_recognised_with_and_without_its_user),
        cmocka_unit_test(an_older_cluster_applies_no_operation_with_a_user),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
