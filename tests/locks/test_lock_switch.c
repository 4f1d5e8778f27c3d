/* Tests the locks of a cluster that is sealed, and of a standby that was promoted after a disaster. */
#include "lock_world.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/lock_manager/machine/lock_switch.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { PAUSE_MS = 1000, FIRST_TOKEN = 5000 };

static struct world w;

/* Runs a line on a machine that was just restored from a snapshot. An empty `part` expects no result at all. */
static void expect(const char *line, const char *part)
{
    world_reincarnate(&w, 50, 3);
    const char *results = world_do(&w, line);
    if (part[0] == '\0' ? results[0] != '\0' : strstr(results, part) == NULL) {
        fail_msg("%s: expected \"%s\", got \"%s\"", line, part, results);
    }
}

static void promote(void)
{
    lock_sm_pause(w.sm, &(struct lock_pause){w.time_ms, PAUSE_MS, FIRST_TOKEN, w.sm});
    w.index = FIRST_TOKEN;
}

static int begin(void **state)
{
    (void)state;
    world_init(&w, 0, FEATURE_SWITCH);
    return 0;
}

static int end(void **state)
{
    (void)state;
    world_fini(&w);
    return 0;
}

static void waiters_are_served_in_order_after_the_pause(void **state)
{
    (void)state;
    promote();
    assert_true(lock_sm_has_deadlines(w.sm));
    expect("a acquire r S", "no lock for another 1000 ms");
    expect("a acquire r X wait 100", "");
    expect("b acquire r+s X wait", "");
    expect("c acquire r X wait", "");
    expect("time 100", "a -TIMEOUT");
    expect("time 899", "");
    expect("time 1", "b granted");
    expect("b release r", "c granted");
    expect("a acquire t X", "a granted");
}

static void a_restored_holder_is_never_confirmed(void **state)
{
    (void)state;
    expect("a acquire r S ttl 3000 idem k", "a granted");
    assert_int_equal(world_lock_id(&w, "r", "a"), 1);
    expect("b acquire r S ttl 500", "b granted");
    promote();
    for (int i = 0; i < 2; i++) {
        uint64_t newest;
        expect("a renew r 1", "-STALE");
        expect("a acquire r S ttl 3000 idem k", "-STALE");
        expect("a acquire r X", "-LOCKED");
        assert_false(lock_sm_is_current(w.sm, SLICE_LIT("r"), 1, &newest));
        assert_true(lock_sm_fenced(w.sm, SLICE_LIT("r"), FIRST_TOKEN - 1, &newest));
        expect("time 1000", "");
    }
    expect("a acquire r X wait", "");
    expect("time 999", "");
    expect("time 1", "a granted");
    assert_true(world_lock_id(&w, "r", "a") > FIRST_TOKEN);
}

static void the_lock_of_a_session_outlasts_the_session(void **state)
{
    (void)state;
    world_do(&w, "session s ttl 4000");
    expect("a acquire r X session s", "a granted");
    promote();
    world_do(&w, "end s");
    expect("b acquire r X wait", "");
    expect("time 3999", "");
    expect("time 1", "b granted");
}

static void a_restore_delays_only_new_grants(void **state)
{
    (void)state;
    lock_sm_set_version(w.sm, w.rules = FEATURE_RESTORED_HOLDERS, w.time_ms);
    expect("a acquire r X ttl 9000", "a granted");
    expect("b acquire s S ttl 9000", "b granted");
    expect("c acquire s S ttl 9000", "c granted");
    lock_sm_delay_grants(w.sm, w.time_ms + PAUSE_MS);
    expect("a acquire r X", "a granted r X token 1");
    expect("a acquire r+t X", "-LOCKED");
    expect("a convert r S", "a granted r S token 1");
    expect("b acquire r S", "-LOCKED");
    expect("a acquire r X", "-LOCKED");
    expect("a convert r X", "-LOCKED");
    expect("a convert r X wait", "");
    expect("b convert s X wait", "");
    expect("c acquire s+t S wait", "");
    expect("time 999", "");
    expect("time 1", "a granted r X");
    assert_int_not_equal(world_lock_id(&w, "t", "c"), 0);
}

static void a_seal_grants_nothing_and_uses_up_no_id(void **state)
{
    (void)state;
    expect("a acquire r S", "a granted");
    expect("b acquire r X wait idem k", "");
    expect("c acquire r S wait", "");
    lock_out_clear(&w.out);
    lock_sm_refuse_waiters(w.sm, ++w.index, 1, w.time_ms, SLICE_LIT("-SEALED\r\n"), &w.out);
    assert_true(slice_eq(buf_slice(&w.out.replies), SLICE_LIT("-SEALED\r\n-SEALED\r\n")));
    lock_out_clear(&w.out);
    world_do(&w, "a release r");
    expect("b acquire r X wait idem k", "b granted");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(waiters_are_served_in_order_after_the_pause, begin, end),
        cmocka_unit_test_setup_teardown(a_restored_holder_is_never_confirmed, begin, end),
        cmocka_unit_test_setup_teardown(the_lock_of_a_session_outlasts_the_session, begin, end),
        cmocka_unit_test_setup_teardown(a_restore_delays_only_new_grants, begin, end),
        cmocka_unit_test_setup_teardown(a_seal_grants_nothing_and_uses_up_no_id, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
