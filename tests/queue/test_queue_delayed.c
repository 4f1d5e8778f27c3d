/* Tests the rules of FEATURE_QUEUE_CONTROL: delayed messages, their counts, keys, control and the memory budget. */
#include "queue_world.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/queue_node/machine/message.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/queue_readiness.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

static struct queue_world w;

static int set_up(void **state)
{
    (void)state;
    world_init(&w);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    world_fini(&w);
    return 0;
}

static void open_topic(struct topic_config config)
{
    config.partitions = 1;
    world_open(&w, 1, &config, 1);
}

static enum publish_status publish(uint64_t delay_ms, const char *key, uint32_t hash)
{
    struct buf body = {0};
    slice_t name = key != NULL ? slice_str(key) : SLICE_NONE;
    message_put(&body, 0, key != NULL ? &name : NULL, 0, NULL, SLICE_LIT("x"));
    enum publish_status status = world_publish(
        &w, &(struct publish_item){
                .delay_ms = delay_ms, .key_hash = hash, .trim_maxlen = UINT64_MAX, .body = buf_slice(&body)});
    buf_fini(&body);
    return status;
}

static uint32_t claim(const char *group, uint32_t count)
{
    return world_claim(&w, group, "consumer", 0, 1, count);
}

static uint64_t control(enum control_action action, const char *group, uint64_t offset)
{
    uint8_t message[12] = {0};
    le64_put(message + 4, offset);
    world_begin(&w, QUEUE_OP_CONTROL);
    queue_put_control(
        &w.op, &(struct queue_control){WORLD_TOPIC, action, slice_str(group), 100, slice_of(message, sizeof message)});
    world_apply(&w);
    assert_int_equal(w.code, QUEUE_DONE);
    return w.value;
}

static void set_memory(enum queue_memory_level level)
{
    world_begin(&w, QUEUE_OP_MEMORY);
    buf_put_u8(&w.op, (uint8_t)level);
    world_apply(&w);
}

static void expect_counts(const char *group, uint64_t ready, uint64_t delayed, uint64_t oldest_ms)
{
    struct queue_readiness r = queue_sm_readiness(w.sm, WORLD_TOPIC, 0, slice_str(group), w.time_ms, w.wall_ms);
    assert_int_equal(r.ready, ready);
    assert_int_equal(r.delayed, delayed);
    assert_int_equal(r.oldest_ready_ms, oldest_ms);
}

static void test_consumer_groups_share_the_memory_of_delayed_messages(void **state)
{
    (void)state;
    enum { MESSAGES = 300, GROUPS = 70 };
    open_topic((struct topic_config){.ordered = 1});
    char name[16];
    for (uint32_t i = 0; i < MESSAGES; i++) {
        publish(1000 - i, "key", 1 + i);
    }
    for (int i = 0; i < GROUPS; i++) {
        snprintf(name, sizeof name, "g%d", i);
        assert_int_equal(claim(name, 1), 0);
    }
    world_restore(&w, 1000);
    world_tick(&w, 1000);
    assert_in_range(queue_sm_budgeted_bytes(w.sm), MESSAGES * 100, MESSAGES * 300 + GROUPS * 1000);
    assert_int_equal(claim(name, 1000), MESSAGES);
    assert_int_equal(claim(name, 1), 0);
    expect_counts("g0", MESSAGES, 0, MESSAGES - 1);
}

static void test_counts_follow_delays_retries_and_redrives(void **state)
{
    (void)state;
    open_topic((struct topic_config){0});
    claim("polls", 1);
    claim("sleeps", 1);
    publish(5000, NULL, 0);
    publish(1000, NULL, 0);
    claim("polls", 1);
    expect_counts("polls", 0, 2, 0);
    expect_counts("sleeps", 0, 2, 0);
    world_tick(&w, 1200);
    publish(0, NULL, 0);
    world_tick(&w, 100);
    world_restore(&w, 100);
    expect_counts("polls", 2, 1, 300);
    expect_counts("sleeps", 2, 1, 300);
    claim("sleeps", 1);
    world_nack(&w, "sleeps", w.got[0].receipt, NACK_FAIL, 50);
    expect_counts("sleeps", 1, 2, 100);
    claim("sleeps", 1);
    world_nack(&w, "sleeps", w.got[0].receipt, NACK_FATAL, 0);
    world_tick(&w, 50);
    world_tick(&w, 7);
    assert_int_equal(control(CONTROL_REDRIVE, "sleeps", 1), 0);
    assert_int_equal(control(CONTROL_REDRIVE, "sleeps", 2), 1);
    world_restore(&w, 100);
    expect_counts("sleeps", 2, 1, 7);
}

static void test_maxage_counts_from_the_due_time(void **state)
{
    (void)state;
    open_topic((struct topic_config){.max_age_ms = 1000});
    claim("sleeps", 1);
    publish(0, NULL, 0);
    publish(5000, NULL, 0);
    claim("polls", 9);
    world_ack(&w, "polls", w.got[0].receipt);
    claim("stops", 9);
    world_ack(&w, "stops", w.got[0].receipt);
    world_tick(&w, 2000);
    assert_int_equal(world_part(&w, 0).expired, 1);
    world_restore(&w, 100);
    world_tick(&w, 3999);
    world_restore(&w, 100);
    for (const char *const *group = (const char *const[]){"polls", "sleeps", "new", NULL}; *group != NULL; group++) {
        assert_int_equal(claim(*group, 9), 1);
        world_ack(&w, *group, w.got[0].receipt);
    }
    world_tick(&w, 1);
    assert_int_equal(claim("stops", 9), 0);
    assert_int_equal(world_part(&w, 0).expired, 2);
    assert_int_equal(world_part(&w, 0).start, 2);
}

static void test_a_short_delay_extends_maxage_too(void **state)
{
    (void)state;
    open_topic((struct topic_config){.max_age_ms = 6400});
    publish(100, NULL, 0);
    world_tick(&w, 6499);
    assert_int_equal(world_part(&w, 0).start, 0);
    world_tick(&w, 1);
    assert_int_equal(world_part(&w, 0).start, 1);
}

static void test_retention_spares_a_delayed_message_that_nobody_has_polled(void **state)
{
    (void)state;
    open_topic((struct topic_config){.retention_bytes = 100});
    claim("g", 1);
    for (int i = 0; i < 30; i++) {
        publish(i == 0 ? 1000 : 0, NULL, 0);
    }
    world_tick(&w, 1000);
    assert_in_range(claim("g", 30), 2, 15);
    assert_int_equal(w.got[0].receipt.offset, 0);
}

static void test_keys_with_one_hash_do_not_wait_for_each_other(void **state)
{
    (void)state;
    open_topic((struct topic_config){.ordered = 1});
    publish(1000, "ann", 5);
    publish(0, "bob", 5);
    publish(0, "ann", 5);
    world_restore(&w, 100);
    assert_int_equal(claim("g", 9), 1);
    assert_int_equal(w.got[0].receipt.offset, 1);
}

static void test_keys_keep_their_order_across_the_upgrade(void **state)
{
    (void)state;
    queue_sm_set_version(w.sm, FEATURE_QUEUE_CONTROL - 1);
    open_topic((struct topic_config){.ordered = 1});
    publish(0, "ann", 5);
    queue_sm_set_version(w.sm, FEATURE_QUEUE_CONTROL);
    publish(0, "ann", 5);
    publish(0, "bob", 5);
    publish(0, "bob", 5);
    assert_int_equal(claim("g", 9), 1);
    world_restore(&w, 100);
    world_ack(&w, "g", w.got[0].receipt);
    assert_int_equal(claim("g", 9), 2);
}

static void test_only_the_poison_of_a_batch_dies(void **state)
{
    (void)state;
    open_topic((struct topic_config){.max_deliver = 3, .visibility_ms = 10});
    for (int i = 0; i < 10; i++) {
        publish(0, NULL, 0);
    }
    for (uint32_t n; (n = claim("g", 10)) > 0; world_tick(&w, 10)) {
        if (n == 1 && w.got[0].receipt.offset != 4) {
            world_ack(&w, "g", w.got[0].receipt);
        }
    }
    assert_int_equal(world_group(&w, 0, "g").acked, 9);
    publish(0, NULL, 0);
    assert_int_equal(control(CONTROL_DISCARD, "g", 0), 1);
    assert_int_equal(world_part(&w, 0).start, 10);
}

static void test_cancel_removes_all_but_messages_in_flight(void **state)
{
    (void)state;
    open_topic((struct topic_config){0});
    for (int i = 0; i < 6; i++) {
        publish(i == 0 || i == 5 ? 1000 : 0, NULL, 0);
    }
    claim("g", 2);
    world_nack(&w, "g", w.got[0].receipt, NACK_FATAL, 0);
    for (uint64_t offset = 7; offset-- > 0;) {
        assert_int_equal(control(CONTROL_CANCEL, "", offset), offset != 2 && offset != 6);
        assert_int_equal(control(CONTROL_CANCEL, "", offset), 0);
    }
    expect_counts("g", 0, 0, 0);
    world_tick(&w, 1000);
    assert_int_equal(claim("g", 9), 0);
}

static uint64_t pause_for(uint64_t ms)
{
    uint8_t duration[sizeof ms];
    le64_put(duration, ms);
    world_begin(&w, QUEUE_OP_CONTROL);
    queue_put_control(&w.op, &(struct queue_control){WORLD_TOPIC, CONTROL_PAUSE_FOR, SLICE_LIT("g"), 0,
                                                     slice_of(duration, sizeof duration)});
    world_apply(&w);
    assert_int_equal(w.code, QUEUE_DONE);
    return w.value;
}

static void test_a_timed_pause_ends_and_is_never_shortened(void **state)
{
    (void)state;
    open_topic((struct topic_config){0});
    claim("g", 1);
    publish(0, NULL, 0);
    publish(0, NULL, 0);
    assert_int_equal(pause_for(500), 1);
    assert_int_equal(pause_for(1000), 1);
    assert_int_equal(pause_for(10), 0);
    world_restore(&w, 100);
    world_tick(&w, 900);
    assert_int_equal(claim("g", 1), 0);
    world_tick(&w, 100);
    assert_true(world_woken(&w, 0));
    assert_int_equal(claim("g", 1), 1);

    assert_int_equal(pause_for(10), 1);
    assert_int_equal(control(CONTROL_PAUSE, "g", 0), 1);
    assert_int_equal(pause_for(10), 0);
    world_tick(&w, 100);
    assert_int_equal(claim("g", 1), 0);
}

static void test_a_paused_consumer_group_gets_nothing(void **state)
{
    (void)state;
    open_topic((struct topic_config){0});
    claim("g", 1);
    publish(0, NULL, 0);
    assert_int_equal(control(CONTROL_PAUSE, "g", 0), 1);
    world_restore(&w, 100);
    assert_int_equal(claim("g", 1), 0);
    assert_int_equal(claim("other", 1), 1);
    assert_int_equal(control(CONTROL_RESUME, "g", 0), 1);
    assert_true(world_woken(&w, 0));
    assert_int_equal(claim("g", 1), 1);
}

static void test_full_memory_refuses_work_and_lets_consumers_drain(void **state)
{
    (void)state;
    open_topic((struct topic_config){0});
    set_memory(QUEUE_MEMORY_SCARCE);
    assert_int_equal(publish(1, NULL, 0), PUBLISH_NO_MEMORY);
    for (int i = 0; i < 300; i++) {
        assert_int_equal(publish(0, NULL, 0), PUBLISH_OK);
    }
    set_memory(QUEUE_MEMORY_FULL);
    world_restore(&w, 100);
    assert_int_equal(publish(0, NULL, 0), PUBLISH_NO_MEMORY);
    assert_int_equal(claim("g", 1000), 256);
    world_ack(&w, "g", w.got[0].receipt);
    assert_true(world_woken(&w, 0));
    assert_int_equal(claim("g", 1000), 1);
    claim("second", 1);
    assert_int_equal(w.code, QUEUE_LIMIT);
    set_memory(QUEUE_MEMORY_AMPLE);
    assert_int_equal(claim("g", 1000), 43);
}

static void test_retention_counts_from_the_due_time(void **state)
{
    (void)state;
    open_topic((struct topic_config){.retention_bytes = 100, .ordered = 1});
    claim("idle", 1);
    for (int i = 0; i < 200; i++) {
        publish(20, "key", 1 + i / 2);
        world_tick(&w, 1);
    }
    assert_in_range(world_part(&w, 0).start, 170, 180);
}

static void test_changes_of_maxage_apply_to_delayed_messages(void **state)
{
    (void)state;
    open_topic((struct topic_config){.max_age_ms = 500});
    publish(2500, NULL, 0);
    world_tick(&w, 1000);
    world_open(&w, 2, &(struct topic_config){0}, 1);
    world_tick(&w, 2000);
    world_open(&w, 3, &(struct topic_config){.max_age_ms = 501}, 1);
    world_restore(&w, 100);
    assert_int_equal(world_part(&w, 0).start, 0);
    world_open(&w, 4, &(struct topic_config){.max_age_ms = 500}, 1);
    assert_int_equal(world_part(&w, 0).start, 1);
}

static void test_maxage_waits_for_memory_instead_of_exceeding_it(void **state)
{
    (void)state;
    open_topic((struct topic_config){.max_age_ms = 500, .ordered = 1});
    claim("idle", 1);
    for (int i = 0; i < 10; i++) {
        publish(9000, "key", 1);
    }
    set_memory(QUEUE_MEMORY_SCARCE);
    world_tick(&w, 1000);
    assert_int_equal(world_group(&w, 0, "idle").waiting, 1);
    assert_true(queue_sm_next_due_ms(w.sm) > w.time_ms);
    set_memory(QUEUE_MEMORY_AMPLE);
    world_tick(&w, 1000);
    assert_int_equal(world_group(&w, 0, "idle").waiting, 10);
    world_tick(&w, 7500);
    assert_int_equal(world_part(&w, 0).expired, 10);
    assert_int_equal(claim("idle", 1), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_consumer_groups_share_the_memory_of_delayed_messages, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_counts_follow_delays_retries_and_redrives, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_maxage_counts_from_the_due_time, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_short_delay_extends_maxage_too, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_retention_spares_a_delayed_message_that_nobody_has_polled, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_keys_with_one_hash_do_not_wait_for_each_other, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_keys_keep_their_order_across_the_upgrade, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_only_the_poison_of_a_batch_dies, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_cancel_removes_all_but_messages_in_flight, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_timed_pause_ends_and_is_never_shortened, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_paused_consumer_group_gets_nothing, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_full_memory_refuses_work_and_lets_consumers_drain, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_retention_counts_from_the_due_time, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_changes_of_maxage_apply_to_delayed_messages, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_maxage_waits_for_memory_instead_of_exceeding_it, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
