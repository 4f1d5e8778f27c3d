/* Tests the DEADLOCK error for a cycle that is too long to list in full. The message must begin with the refused owner
 * and end with the wait that leads back to it. */
#include "lock_world.h"

#include "nodes/base_node/membership/cluster_version.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { OWNERS = 100 };

/* Builds a cycle of 100 owners and returns the reply to the request that closes it. Owner oN holds rN and waits for the
 * next resource, and o0 waits last. */
static const char *refusal(struct world *w, uint32_t version)
{
    char line[64];
    world_init(w, 0, version);
    for (int i = 0; i < OWNERS; i++) {
        snprintf(line, sizeof line, "a acquire r%d X owner o%d", i, i);
        world_do(w, line);
    }
    for (int i = 1; i < OWNERS; i++) {
        snprintf(line, sizeof line, "a acquire r%d X wait owner o%d", (i + 1) % OWNERS, i);
        assert_null(strstr(world_do(w, line), "DEADLOCK"));
    }
    return world_do(w, "b acquire r1 X wait owner o0");
}

static void the_refused_owner_comes_first(void **state)
{
    struct world w;
    (void)state;
    const char *text = refusal(&w, CLUSTER_VERSION_NEWEST);
    assert_non_null(strstr(text, "-DEADLOCK o0 waits r1 held by o1, o1 waits r2 held by o2, "));
    assert_non_null(strstr(text, ", ..., o99 waits r0 held by o0\n"));
    world_fini(&w);
}

/* At cluster version 1 the message keeps its old form, because replicas on older releases must store the same reply. */
static void version_1_keeps_its_message(void **state)
{
    struct world w;
    (void)state;
    assert_non_null(strstr(refusal(&w, CLUSTER_VERSION_FIRST), "-DEADLOCK o36 waits r37 held by o37, "));
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_refused_owner_comes_first),
        cmocka_unit_test(version_1_keeps_its_message),
    };
    return cmocka_run_group_tests_name("long_cycle", tests, NULL, NULL);
}
