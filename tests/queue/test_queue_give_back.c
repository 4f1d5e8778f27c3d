/* Tests when a message that no client has seen comes again as a first delivery, and when as a redelivery. */
#include "nodes/queue_node/machine/reply_rows.h"
#include "queue_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

enum { DELAY_MS = 1000 };

static struct queue_world w;
static struct receipt claimed[2];

/* Publishes three messages, and claims the first and the last. The one between them is delayed. */
static int set_up(void **state)
{
    (void)state;
    world_init(&w);
    world_open(&w, 1, &(struct topic_config){.partitions = 1}, 1);
    for (uint32_t i = 0; i < 3; i++) {
        struct publish_item item = {.delay_ms = i == 1 ? DELAY_MS : 0, .trim_maxlen = UINT64_MAX};
        item.body = SLICE_LIT("x");
        assert_int_equal(world_publish(&w, &item), PUBLISH_OK);
    }
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 3), 2);
    claimed[0] = w.got[0].receipt;
    claimed[1] = w.got[1].receipt;
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    world_fini(&w);
    return 0;
}

/* Gives both messages back, and returns the count with which the first one is delivered next. */
static uint32_t give_back_and_claim(void)
{
    world_begin(&w, QUEUE_OP_SETTLE);
    queue_put_settle(&w.op, WORLD_TOPIC, SLICE_LIT("g"), 2);
    for (uint32_t i = 2; i-- > 0;) {
        struct settle_item item = {.kind = SETTLE_NACK, .mode = NACK_SILENT, .reason = SETTLE_UNSEEN};
        item.receipt = claimed[i];
        queue_put_settle_item(&w.op, &item);
    }
    world_apply(&w);
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 1);
    assert_int_equal(w.got[0].receipt.offset, 0);
    return w.got[0].deliveries;
}

static void test_a_message_is_not_counted_if_nothing_has_passed_it(void **state)
{
    (void)state;
    assert_int_equal(give_back_and_claim(), 1);
}

static void test_a_message_is_counted_if_one_that_its_claim_skipped_has_passed_it(void **state)
{
    (void)state;
    world_tick(&w, DELAY_MS);
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 1);
    assert_int_equal(w.got[0].receipt.offset, 1);
    assert_int_equal(world_ack(&w, "g", w.got[0].receipt), SETTLE_OK);
    assert_int_equal(give_back_and_claim(), 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_message_is_not_counted_if_nothing_has_passed_it, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_message_is_counted_if_one_that_its_claim_skipped_has_passed_it, set_up,
                                        tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
