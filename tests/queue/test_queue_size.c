/* Tests the list of the largest topics and their message counts against a plain sort, while topics grow and are
 * dropped. */
#include "queue_world.h" /* first: stdio.h has its own SEEK_END */

#include "../utils/test.h"
#include "utils/prng.h"

#include <stdlib.h>

enum { TOPICS = 250, ROUNDS = 3000 };
/* These values mark a topic that does not exist yet, and one that was dropped and is not created again. */
static const uint64_t NONE = UINT64_MAX, DROPPED = UINT64_MAX - 1;

static struct queue_world w;
static struct prng g;

static void open_topic(uint64_t id)
{
    char name[16];
    static const uint8_t parts[8] = {0, 0, 0, 0, 1, 0, 0, 0};
    snprintf(name, sizeof name, "t%d", (int)id);
    struct queue_open o = {.topic = id,
                           .version = id,
                           .name = slice_str(name),
                           .config = {.partitions = 2, .max_deliver = 5, .visibility_ms = 1000},
                           .n_parts = 2};
    o.parts = slice_of(parts, sizeof parts);
    world_begin(&w, QUEUE_OP_OPEN);
    queue_put_open(&w.op, &o);
    world_apply(&w);
}

static void publish(uint64_t id)
{
    struct publish_item it = {
        .topic = id, .partition = (uint32_t)prng_below(&g, 2), .trim_maxlen = UINT64_MAX, .body = SLICE_LIT("x")};
    world_begin(&w, QUEUE_OP_PUBLISH);
    queue_put_publish(&w.op, 1);
    queue_put_item(&w.op, &it);
    world_apply(&w);
}

static void drop(uint64_t id)
{
    world_begin(&w, QUEUE_OP_DROP);
    queue_put_drop(&w.op, id);
    world_apply(&w);
}

static int order(const void *a, const void *b)
{
    const struct topic_sizes *x = a, *y = b;
    return x->messages != y->messages ? (x->messages > y->messages ? -1 : 1) : x->id < y->id ? -1 : 1;
}

static void compare(const uint64_t *messages)
{
    struct topic_sizes all[TOPICS], largest[QUEUE_LARGEST_MAX], one;
    uint32_t n = 0;
    struct queue_sm_stats stats;
    uint64_t sum = 0;
    for (uint64_t id = 1; id <= TOPICS; id++) {
        if (messages[id] < DROPPED) {
            all[n++] = (struct topic_sizes){.id = id, .messages = messages[id]};
            sum += messages[id];
        }
    }
    qsort(all, n, sizeof all[0], order);
    queue_sm_stats(w.sm, &stats);
    assert_int_equal(stats.messages, sum);
    assert_int_equal(queue_sm_largest(w.sm, QUEUE_LARGEST_MAX, largest), n < QUEUE_LARGEST_MAX ? n : QUEUE_LARGEST_MAX);
    for (uint32_t i = 0; i < n && i < QUEUE_LARGEST_MAX; i++) {
        assert_int_equal(largest[i].id, all[i].id);
        assert_true(queue_sm_sizes(w.sm, all[i].id, &one) && one.messages == all[i].messages);
    }
}

static void the_largest_are_named_in_order(void **state)
{
    (void)state;
    uint64_t messages[TOPICS + 1];
    prng_init(&g, 7);
    world_init(&w);
    memset(messages, 0xff, sizeof messages);
    compare(messages);
    for (int i = 0; i < ROUNDS; i++) {
        uint64_t id = 1 + prng_below(&g, i % 2 ? TOPICS : 40);
        if (messages[id] == NONE) {
            open_topic(id);
            messages[id] = 0;
        } else if (messages[id] != DROPPED && prng_below(&g, 100) == 0) {
            drop(id);
            messages[id] = DROPPED;
            compare(messages);
        } else if (messages[id] != DROPPED) {
            publish(id);
            messages[id] += w.status[0] == PUBLISH_OK;
        }
        if (i % 50 == 0) {
            compare(messages);
        }
    }
    world_fini(&w);
}

static void what_was_published_while_this_node_led_is_counted(void **state)
{
    (void)state;
    struct topic_sizes one;
    prng_init(&g, 8);
    world_init(&w);
    open_topic(1);
    publish(1);
    queue_sm_count_published(w.sm, true);
    publish(1);
    publish(1);
    queue_sm_count_published(w.sm, false);
    publish(1);
    queue_sm_measure(w.sm);
    assert_true(queue_sm_sizes(w.sm, 1, &one));
    assert_int_equal(one.messages, 4);
    assert_int_equal(one.published, 2);
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_largest_are_named_in_order),
        cmocka_unit_test(what_was_published_while_this_node_led_is_counted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
