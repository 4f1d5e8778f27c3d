/* Tests the simulator's linearizability search (sim/wgl.h) on histories of a lock whose grants expire. */
#include "wgl.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { SHARED = 1, EXCLUSIVE = 2, READERS = 16, BUDGET = 10000 };

static struct wgl_op op(uint32_t kind, uint64_t call_at, uint64_t return_at, uint64_t owner, uint64_t mode,
                        uint64_t token)
{
    return (struct wgl_op){.kind = kind, .call_at = call_at, .return_at = return_at, .arg = {owner, mode, token}};
}

/* The first request is granted second, so the search must reorder the two, and its expiry overlaps its reply. If the
 * expiry could precede the grant, that owner would stay a holder, and only the last operation would show it. */
static void an_early_wrong_order_does_not_exhaust_the_search(void **state)
{
    (void)state;
    struct wgl_op ops[2 * READERS + 5];
    size_t n = 0;
    ops[n++] = op(WLOCK_ACQUIRE, 0, 20, 1, SHARED, 2);
    ops[n++] = op(WLOCK_END, 10, 30, 1, 0, 0);
    ops[n++] = op(WLOCK_ACQUIRE, 11, 15, 2, SHARED, 1);
    ops[n++] = op(WLOCK_RELEASE, 40, 50, 2, 0, 0);
    for (uint64_t i = 3; i < 3 + READERS; i++) {
        ops[n++] = op(WLOCK_ACQUIRE, 100 * i, 100 * i + 20, i, SHARED, i);
        ops[n++] = op(WLOCK_END, 100 * i + 10, 100 * i + 30, i, 0, 0);
    }
    ops[n++] = op(WLOCK_ACQUIRE, 9000, 9010, 99, EXCLUSIVE, 99);
    assert_int_equal(wgl_check(&wgl_lock, ops, n, BUDGET, NULL, NULL), WGL_OK);
}

static void an_expired_grant_explains_no_later_refusal(void **state)
{
    (void)state;
    struct wgl_op ops[] = {
        op(WLOCK_ACQUIRE, 0, 20, 1, EXCLUSIVE, 1),
        op(WLOCK_END, 10, 30, 1, 0, 0),
        op(WLOCK_REFUSED, 40, 50, 2, EXCLUSIVE, 0),
    };
    assert_int_equal(wgl_check(&wgl_lock, ops, 3, BUDGET, NULL, NULL), WGL_VIOLATION);
    ops[2].call_at = 25;
    assert_int_equal(wgl_check(&wgl_lock, ops, 3, BUDGET, NULL, NULL), WGL_OK);
}

static void a_release_with_an_unknown_outcome_may_lose_to_the_expiry(void **state)
{
    (void)state;
    const struct wgl_op ops[] = {
        op(WLOCK_ACQUIRE, 0, 20, 1, EXCLUSIVE, 1),
        op(WLOCK_END, 10, 50, 1, 0, 0),
        op(WLOCK_MAYBE, 30, WGL_NEVER, 1, 0, 0),
        op(WLOCK_ACQUIRE, 60, 70, 2, EXCLUSIVE, 2),
    };
    assert_int_equal(wgl_check(&wgl_lock, ops, 4, BUDGET, NULL, NULL), WGL_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_early_wrong_order_does_not_exhaust_the_search),
        cmocka_unit_test(an_expired_grant_explains_no_later_refusal),
        cmocka_unit_test(a_release_with_an_unknown_outcome_may_lose_to_the_expiry),
    };
    return cmocka_run_group_tests_name("lock_history", tests, NULL, NULL);
}
