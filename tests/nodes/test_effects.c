/* Tests the list of a node's effects: memory that an effect carries is freed exactly once, by the list that owns it. */
#include "nodes/node.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

static void count(void *what)
{
    (*(int *)what)++;
}

static void add(struct effects *fx, int *freed)
{
    struct effect *e = effects_add(fx, EF_DISCARD);
    e->discard = count;
    e->what = freed;
}

static void test_cleared(void **state)
{
    (void)state;
    struct effects fx = {0};
    int freed = 0;
    add(&fx, &freed);
    effects_clear(&fx);
    assert_int_equal(freed, 1);
    effects_fini(&fx);
    assert_int_equal(freed, 1);
}

/* A node moves effects like this at start-up, when it replays its log before the driver can carry any out. */
static void test_moved(void **state)
{
    (void)state;
    struct effects early = {0}, fx = {0};
    int freed = 0;
    add(&early, &freed);
    effects_move(&fx, &early.items[0]);
    effects_fini(&early);
    assert_int_equal(freed, 0);
    assert_true(fx.count == 1 && fx.items[0].type == EF_DISCARD);
    effects_fini(&fx);
    assert_int_equal(freed, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_cleared),
        cmocka_unit_test(test_moved),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
