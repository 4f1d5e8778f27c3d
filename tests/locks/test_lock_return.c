/* Tests the place of a waiter that is resent after ORIGIN_GONE has removed it. */
#include "lock_world.h"

#include "nodes/base_node/membership/cluster_version.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

/* Runs the steps a millisecond apart, and checks that the output of the last one contains `expected`. */
static void check(uint32_t version, const char *const *steps, const char *expected)
{
    struct world w;
    const char *output = "";
    world_init(&w, 0, version);
    for (; *steps != NULL; steps++) {
        w.time_ms++;
        output = world_do(&w, *steps);
    }
    if (strstr(output, expected) == NULL) {
        fail_msg("expected '%s', got '%s'", expected, output);
    }
    world_fini(&w);
}

static void waiters_return_in_their_first_order(void **state)
{
    (void)state;
    const char *steps[] = {"a acquire r X",
                           "b acquire r X wait",
                           "c acquire r X wait",
                           "gone",
                           "b retry",
                           "gone",
                           "d acquire r X wait",
                           "b retry",
                           "c retry",
                           "a release r",
                           NULL};
    check(FEATURE_KEPT_PLACES, steps, "b granted");
    check(FEATURE_KEPT_PLACES - 1, steps, "d granted");
}

static void a_reader_that_returns_to_the_front_is_granted(void **state)
{
    (void)state;
    const char *steps[] = {
        "a acquire r X", "b acquire r S wait", "gone", "a convert r S", "c acquire r X wait", "b retry", NULL};
    check(FEATURE_KEPT_PLACES, steps, "b granted");
}

static void a_return_that_closes_a_cycle_is_refused(void **state)
{
    (void)state;
    const char *steps[] = {
        "a acquire r X", "c acquire q X", "b acquire r+q X wait", "gone", "c acquire r X wait", "b retry", NULL};
    check(FEATURE_KEPT_PLACES, steps, "b -DEADLOCK");
    const char *by_holder[] = {"a acquire r S",
                               "c acquire q X",
                               "b acquire r X wait",
                               "gone",
                               "c acquire r S permits 1 wait",
                               "a acquire q X wait",
                               "b retry",
                               NULL};
    check(FEATURE_KEPT_PLACES, by_holder, "b -DEADLOCK");
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(waiters_return_in_their_first_order),
                                       cmocka_unit_test(a_reader_that_returns_to_the_front_is_granted),
                                       cmocka_unit_test(a_return_that_closes_a_cycle_is_refused)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
