/* Checks that the build's options avoid a fault in GCC 12 (docs/internals/verification.md, "The shipped build").
 *
 * The fault needs -O2 or more, and a nest of loops that reaches one pointer both through the list and through the
 * structure around it. Without -fno-strict-aliasing, the inner loop below reads `returned.prev` only once. */
#include "utils/list.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>

#include <cmocka.h>

enum { ITEMS = 2, MOVES_MAX = 100 };

struct order {
    struct list waiting;
    struct list returned;
};

struct queue {
    struct list link;
    struct order order;
};

/* The compiler must not know these values, or it would unroll the loops. */
static volatile int item_count = ITEMS;
static volatile bool is_returned = true;

static int requeue(struct order *o)
{
    int moves = 0;
    for (; !list_empty(&o->returned) && moves < MOVES_MAX; moves++) {
        struct list *last = o->returned.prev;
        list_remove(last);
        list_push_front(&o->waiting, last);
    }
    return moves;
}

static void test_a_loop_sees_the_removal_of_the_last_node(void **state)
{
    (void)state;
    struct queue queue;
    struct queue *volatile owner = &queue;
    struct list items[ITEMS];
    int moves = 0;
    list_init(&queue.order.waiting);
    list_init(&queue.order.returned);
    for (int i = 0; i < item_count; i++) {
        struct queue *q = owner;
        if (is_returned) {
            list_push_back(&q->order.returned, &items[i]);
        }
        if (i == item_count - 1) {
            moves += requeue(&q->order);
        }
    }
    assert_int_equal(moves, ITEMS);
    assert_ptr_equal(queue.order.waiting.next, &items[0]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_loop_sees_the_removal_of_the_last_node)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
