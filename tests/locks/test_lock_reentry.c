/* Tests whether an owner may acquire its lock again, and how long the lock then lasts. */
#include "lock_world.h"

#include "nodes/base_node/membership/cluster_version.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

/* Runs the steps, with a snapshot after each, and checks that the lock of "a" on "r" then lasts exactly `ms`. */
static void check_lasts(uint32_t version, unsigned ms, const char *const *steps)
{
    struct world w;
    char line[32];
    world_init(&w, 0, version);
    world_do(&w, "session s ttl 9000");
    for (; *steps != NULL; steps++) {
        assert_null(strstr(world_do(&w, *steps), " -"));
        world_reincarnate(&w, 50, 3);
    }
    snprintf(line, sizeof line, "time %u", ms - 1);
    world_do(&w, line);
    assert_int_not_equal(world_lock_id(&w, "r", "a"), 0);
    world_do(&w, "time 1");
    assert_int_equal(world_lock_id(&w, "r", "a"), 0);
    world_fini(&w);
}

/* The two durations apply before and from FEATURE_SEMAPHORES on. */
#define LASTS(before_ms, ms, ...)                                                                                      \
    (check_lasts(FEATURE_SEMAPHORES - 1, before_ms, (const char *[]){__VA_ARGS__, NULL}),                              \
     check_lasts(FEATURE_SEMAPHORES, ms, (const char *[]){__VA_ARGS__, NULL}))

static void the_longer_ttl_applies(void **state)
{
    (void)state;
    LASTS(100, 500, "a acquire r X ttl 100", "a acquire r X ttl 500");
    LASTS(500, 500, "a acquire r X ttl 500", "a acquire r X ttl 100");
    LASTS(100, 300, "a acquire r X ttl 100 maxhold 300", "a acquire r X ttl 500 maxhold 900");
    LASTS(100, 500, "a acquire r X ttl 100", "b acquire q X", "a acquire r+q X ttl 500 wait", "b release q");
    LASTS(9000, 9000, "a acquire r X session s", "a acquire r X session s ttl 100");
    LASTS(100, 9000, "a acquire r X session s ttl 100", "a acquire r X session s");
}

static void an_upgrade_gets_the_longer_ttl(void **state)
{
    (void)state;
    LASTS(100, 500, "a acquire r S ttl 100", "a acquire r X ttl 500");
    LASTS(100, 500, "a acquire r S ttl 100", "b acquire r S", "a acquire r X ttl 500 wait", "b release r");
    LASTS(100, 9000, "a acquire r S session s ttl 100", "b acquire r S", "a acquire r X session s wait", "b release r");
    LASTS(100, 100, "a acquire r S session s ttl 100", "b acquire r S", "a convert r X wait", "b release r");
}

/* Runs pairs of a step and a part of its results, which is empty if there must be none. */
static void check_steps(uint32_t version, const char *const *steps)
{
    struct world w;
    world_init(&w, 0, version);
    world_do(&w, "session old ttl 1000");
    world_do(&w, "session new ttl 9000");
    for (; *steps != NULL; steps += 2) {
        const char *results = world_do(&w, steps[0]);
        if (steps[1][0] == '\0' ? results[0] != '\0' : strstr(results, steps[1]) == NULL) {
            fail_msg("%s: expected \"%s\", got \"%s\"", steps[0], steps[1], results);
        }
        world_reincarnate(&w, 50, 3);
    }
    world_fini(&w);
}

#define STEPS(...) check_steps(FEATURE_BOUND_REENTRY, (const char *[]){__VA_ARGS__, NULL})
#define GRANTS(step) step, "granted"
#define WAITS(step) step " wait", ""

static void another_session_is_refused(void **state)
{
    (void)state;
    STEPS(GRANTS("a acquire r X session old"), "a acquire r X session new", "another SESSION");
    STEPS(GRANTS("a acquire r S session old"), "a acquire r S session new", "-LOCKED");
    STEPS(GRANTS("a acquire r S session old"), "a acquire r X session new", "-LOCKED");
    STEPS(GRANTS("a acquire r X session old"), "a acquire q+r X session new wait 5", "", "time 5", "-TIMEOUT r held");
}

static void other_reentries_and_retries_are_granted(void **state)
{
    (void)state;
    STEPS(GRANTS("a acquire r X session old"), GRANTS("a acquire r X session old"), GRANTS("a acquire r X"));
    STEPS(GRANTS("a acquire r X"), GRANTS("a acquire r X session new"));
    STEPS(GRANTS("a acquire r X session old idem k"), GRANTS("a acquire r X session new idem k"));
    check_steps(FEATURE_BOUND_REENTRY - 1,
                (const char *[]){GRANTS("a acquire r X session old"), GRANTS("a acquire r X session new"), NULL});
}

static void another_session_waits_for_its_turn(void **state)
{
    (void)state;
    STEPS(GRANTS("a acquire r S session old"), WAITS("b acquire r X"), WAITS("a acquire r X session new"),
          WAITS("c acquire r X"), "time 1000", "b granted", "b release r", "a granted", "time 7999", "", "time 1",
          "c granted");
    STEPS(GRANTS("b acquire r X"), WAITS("a acquire r X session old"), WAITS("c acquire r X"),
          WAITS("d acquire r X owner a session new"), "b release r", "a granted", "time 1000", "c granted",
          "c release r", "d granted");
}

static void deadlocks_of_sessions_are_refused(void **state)
{
    (void)state;
    STEPS(GRANTS("a acquire r X session old"), GRANTS("a acquire q X session new"), WAITS("a acquire q X session old"),
          "b acquire r X owner a session new wait", "b -DEADLOCK");
    STEPS(GRANTS("a acquire r X session old"), GRANTS("a acquire q X session new"), WAITS("b acquire r+q X"),
          "a acquire r X session new wait", "a -DEADLOCK a waits r behind b, b waits q held by a");
    STEPS(GRANTS("a acquire r S session old"), GRANTS("b acquire r S"), GRANTS("a acquire q X"),
          WAITS("b acquire r+q S"), "a acquire r X session new wait", "a -DEADLOCK");
    STEPS(GRANTS("a acquire r X session old"), GRANTS("a acquire q X session new"), GRANTS("c acquire z X"),
          WAITS("b acquire r+z X"), WAITS("a acquire r X session new"), "c acquire q X wait", "c -DEADLOCK");
}

static void waits_that_end_with_the_old_session_are_no_deadlock(void **state)
{
    (void)state;
    STEPS(GRANTS("a acquire r+q X session old"), WAITS("b acquire r+q X"), WAITS("a acquire r X session new"),
          "time 1000", "b granted", "b release r", "a granted");
    STEPS(GRANTS("a acquire r X session old"), GRANTS("b acquire q X"), WAITS("b acquire r X"),
          WAITS("a acquire r+q X session new"), "time 1000", "b granted");
}

static void a_deadlock_with_another_reader_is_refused(void **state)
{
    (void)state;
    STEPS(GRANTS("a acquire r S session old"), GRANTS("b acquire r S"), GRANTS("a acquire q X session new"),
          WAITS("a acquire r X session new"), "b acquire q X wait",
          "b -DEADLOCK b waits q held by a, a waits r held by b");
    STEPS(GRANTS("a acquire r S session old"), GRANTS("b acquire r S"), GRANTS("a acquire q X session new"),
          WAITS("b acquire q X"), "a acquire r X session new wait", "a -DEADLOCK");
    STEPS(GRANTS("a acquire r S session old"), GRANTS("b acquire r S"), WAITS("b acquire r X"),
          WAITS("a acquire r X session new"), "time 1000", "b granted");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_longer_ttl_applies),
        cmocka_unit_test(an_upgrade_gets_the_longer_ttl),
        cmocka_unit_test(another_session_is_refused),
        cmocka_unit_test(other_reentries_and_retries_are_granted),
        cmocka_unit_test(another_session_waits_for_its_turn),
        cmocka_unit_test(deadlocks_of_sessions_are_refused),
        cmocka_unit_test(waits_that_end_with_the_old_session_are_no_deadlock),
        cmocka_unit_test(a_deadlock_with_another_reader_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
