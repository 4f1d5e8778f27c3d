/* Compares the sorted set of offsets with an array of flags. */
#include "nodes/queue_node/machine/offset_set.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/* The stride is coprime to the number of offsets, so it visits each of them once. */
enum { OFFSETS = 30000, STRIDE = 7919, CHECK_EVERY = 4000, POPPED = 2500 };

static bool has[OFFSETS];

static void assert_same(const struct offset_set *s)
{
    size_t rank = 0, run = 0;
    for (uint64_t offset = 0; offset < OFFSETS; offset++) {
        assert_int_equal(offset_set_rank(s, offset), rank);
        assert_int_equal(offset_set_run(s, offset, true), run);
        if (has[offset]) {
            assert_int_equal(offset_set_at(s, rank), offset);
            rank++;
            run++;
        } else {
            assert_int_equal(offset_set_run(s, offset - run, false), run);
            run = 0;
        }
    }
    assert_int_equal(s->len, rank);
}

static void offsets_are_added_in_any_order_and_popped(void **state)
{
    struct offset_set s = {0};
    (void)state;
    for (uint64_t i = 1; i <= OFFSETS; i++) {
        offset_set_add(&s, i * STRIDE % OFFSETS);
        has[i * STRIDE % OFFSETS] = true;
        if (i % CHECK_EVERY == 0) {
            for (size_t k = 0; k < POPPED; k++) {
                has[offset_set_at(&s, k)] = false;
            }
            offset_set_pop_front(&s, POPPED);
            assert_same(&s);
        }
    }
    assert_same(&s);
    assert_true(s.blocks.len > 2);
    offset_set_fini(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(offsets_are_added_in_any_order_and_popped)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
