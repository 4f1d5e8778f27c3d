/* Tests how long a lock lasts when its owner acquires it again. */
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_longer_ttl_applies),
        cmocka_unit_test(an_upgrade_gets_the_longer_ttl),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
