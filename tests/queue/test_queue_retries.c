/* Tests what a consumer group receives while its queue of retries is long (queue_retries.h). */
#include "nodes/queue_node/machine/queue_budget.h"
#include "queue_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

/* POSTPONED retries make a long queue while memory is scarce. */
enum { POSTPONED = 300, DELAYED = 20, DELAY_MS = 1000 };

static struct queue_world w;

static int set_up(void **state)
{
    (void)state;
    world_init(&w);
    world_open(&w, 1, &(struct topic_config){.partitions = 1}, 1);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    world_fini(&w);
    return 0;
}

static void publish(uint32_t count, uint64_t delay_ms)
{
    const struct publish_item item = {.delay_ms = delay_ms, .trim_maxlen = UINT64_MAX, .body = SLICE_LIT("x")};
    for (uint32_t i = 0; i < count; i++) {
        assert_int_equal(world_publish(&w, &item), PUBLISH_OK);
    }
}

static struct receipt take(void)
{
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 1);
    return w.got[0].receipt;
}

/* Postpones a delivery, and lets it become due again. */
static void postpone(struct receipt receipt)
{
    world_nack(&w, "g", receipt, NACK_SILENT, 1);
    world_tick(&w, 1);
}

/* Postpones this many deliveries, and returns the highest offset among them. */
static uint64_t postpone_next(uint32_t count)
{
    uint64_t highest = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct receipt receipt = take();
        highest = receipt.offset > highest ? receipt.offset : highest;
        postpone(receipt);
    }
    return highest;
}

static void set_memory(enum tenant_level level)
{
    queue_sm_set_levels(w.sm, &(struct tenant_levels){.queues = {level}}, &w.out);
}

/* Leaves delayed messages that are due, a long queue of newer retries, and a backlog behind those. */
static void queue_retries_behind_delayed(enum tenant_level level)
{
    publish(DELAYED, DELAY_MS);
    publish(POSTPONED, 0);
    postpone_next(POSTPONED);
    publish(POSTPONED, 0);
    world_tick(&w, DELAY_MS);
    set_memory(level);
}

static void test_only_older_messages_go_before_a_long_queue(void **state)
{
    (void)state;
    queue_retries_behind_delayed(LEVEL_SCARCE);
    for (uint64_t offset = 0; offset < DELAYED; offset++) {
        struct receipt receipt = take();
        assert_int_equal(receipt.offset, offset);
        world_ack(&w, "g", receipt);
    }
    assert_int_equal(postpone_next(2 * POSTPONED), DELAYED + POSTPONED - 1);
}

static void test_no_message_goes_before_a_long_queue_when_memory_is_exhausted(void **state)
{
    (void)state;
    queue_retries_behind_delayed(LEVEL_EXHAUSTED);
    assert_int_equal(take().offset, DELAYED);
}

/* A retry takes more memory than a delayed message. */
static void test_an_outage_turns_no_newer_delayed_message_into_a_retry(void **state)
{
    (void)state;
    publish(POSTPONED, 0);
    publish(DELAYED, DELAY_MS);
    postpone_next(POSTPONED + 1);
    set_memory(LEVEL_SCARCE);
    world_tick(&w, DELAY_MS);
    assert_int_equal(postpone_next(2 * POSTPONED), POSTPONED - 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_only_older_messages_go_before_a_long_queue, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_no_message_goes_before_a_long_queue_when_memory_is_exhausted, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_an_outage_turns_no_newer_delayed_message_into_a_retry, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
