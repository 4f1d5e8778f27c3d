/* Tests priorities, and the limits that keep waiting messages from blocking others. */
#include "queue_world.h"

#include "../utils/test.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "utils/bounds.h"

enum { PENDING = 4, DELAYED = 2, NO_KEY = 0 };

static struct queue_world w;
static struct bounds tiny;

static void open_topic(uint32_t version, struct topic_config config, bool has_tiny_limits)
{
    tiny = BOUNDS_DEFAULT;
    tiny.max[BOUND_PENDING] = PENDING;
    tiny.max[BOUND_DELAYED] = DELAYED;
    world_init(&w);
    queue_sm_free(w.sm);
    w.sm = queue_sm_new(&(struct queue_sm_options){
        .hash_key = 5, .dedup_ms = 120000, .dedup_count = 1000, .bounds = has_tiny_limits ? &tiny : NULL});
    queue_sm_set_version(w.sm, version);
    world_open(&w, 1, &config, 1);
}

static int close_topic(void **state)
{
    (void)state;
    world_fini(&w);
    return 0;
}

static enum publish_status publish(uint8_t priority, uint32_t key, uint64_t delay_ms)
{
    return world_publish(&w, &(struct publish_item){.priority = priority,
                                                    .key_hash = key,
                                                    .delay_ms = delay_ms,
                                                    .trim_maxlen = UINT64_MAX,
                                                    .body = SLICE_LIT("m")});
}

static struct receipt expect_next(const char *group, uint64_t offset)
{
    assert_int_equal(world_claim(&w, group, "c", 0, 1, 1), 1);
    assert_int_equal(w.got[0].receipt.offset, offset);
    return w.got[0].receipt;
}

static void finish_next(const char *group, uint64_t offset)
{
    assert_int_equal(world_ack(&w, group, expect_next(group, offset)), SETTLE_OK);
}

static void expect_nothing(const char *group)
{
    assert_int_equal(world_claim(&w, group, "c", 0, 1, 1), 0);
}

static uint64_t stored(void)
{
    struct partition_info p = world_part(&w, 0);
    return p.end - p.start - p.deleted;
}

static void higher_priorities_come_first_and_each_message_once(void **state)
{
    static const uint8_t priorities[] = {0, 1, 3, 0, 2, 3, 1}, order[] = {2, 5, 4, 1, 6, 0, 3};
    (void)state;
    open_topic(FEATURE_SHARED_GROUPS, (struct topic_config){0}, false);
    for (size_t i = 0; i < sizeof priorities; i++) {
        publish(priorities[i], NO_KEY, 0);
    }
    for (size_t i = 0; i < sizeof order; i++) {
        finish_next("g", order[i]);
        world_restore(&w, 7);
        assert_int_equal(world_group(&w, 0, "g").lag, sizeof order - i - 1);
        assert_int_equal(stored(), sizeof order - i - 1);
    }
    expect_nothing("g");
    assert_int_equal(world_part(&w, 0).start, sizeof order);
}

static void a_redelivery_keeps_its_priority(void **state)
{
    (void)state;
    open_topic(FEATURE_SHARED_GROUPS, (struct topic_config){0}, false);
    publish(0, NO_KEY, 0);
    world_nack(&w, "g", expect_next("g", 0), NACK_FAIL, 0);
    publish(1, NO_KEY, 0);
    publish(2, NO_KEY, 0);
    world_nack(&w, "g", expect_next("g", 2), NACK_FAIL, 0);
    world_restore(&w, 7);
    finish_next("g", 2);
    finish_next("g", 1);
    finish_next("g", 0);
}

static void a_message_waits_for_its_key_and_then_overtakes_the_rest(void **state)
{
    (void)state;
    open_topic(FEATURE_SHARED_GROUPS, (struct topic_config){.ordered = 1}, false);
    static const uint32_t keys[] = {1, 7, 2, 7, 3};
    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++) {
        publish(0, keys[i], 0);
    }
    publish(3, 7, 0);
    publish(3, 9, 0);
    static const uint8_t order[] = {6, 0, 1, 2, 3, 5, 4};
    for (size_t i = 0; i < sizeof order; i++) {
        finish_next("g", order[i]);
        world_restore(&w, 7);
    }
    expect_nothing("g");
}

static void a_message_stops_waiting_for_one_that_has_expired(void **state)
{
    (void)state;
    open_topic(FEATURE_SHARED_GROUPS, (struct topic_config){.ordered = 1, .max_age_ms = 1000}, false);
    publish(0, 1, 0);
    publish(0, 7, 0);
    publish(3, 7, 0);
    finish_next("g", 0);
    world_tick(&w, 2000);
    assert_int_equal(world_part(&w, 0).expired, 1);
    finish_next("g", 2);
}

static void a_new_group_gets_what_is_still_stored(void **state)
{
    (void)state;
    open_topic(FEATURE_SHARED_GROUPS, (struct topic_config){0}, false);
    publish(0, NO_KEY, 0);
    publish(1, NO_KEY, 0);
    publish(1, NO_KEY, 0);
    finish_next("old", 1);
    expect_next("old", 2);
    expect_next("new", 2);
    assert_int_equal(stored(), 2);
    finish_next("new", 0);
    expect_nothing("new");
}

static void blocked_messages_do_not_keep_out_a_priority(void **state)
{
    (void)state;
    open_topic(FEATURE_SHARED_GROUPS, (struct topic_config){.ordered = 1}, true);
    for (int i = 0; i < 3 * PENDING; i++) {
        publish(0, 7, 0);
    }
    expect_next("g", 0);
    expect_nothing("g");
    assert_int_equal(world_group(&w, 0, "g").waiting, PENDING);
    publish(1, 7, 0);
    publish(1, 9, 0);
    expect_next("g", w.offset);
}

static void blocked_priorities_do_not_keep_out_their_predecessor(void **state)
{
    (void)state;
    open_topic(FEATURE_SHARED_GROUPS, (struct topic_config){.ordered = 1}, true);
    for (int i = 0; i < 10 * PENDING; i++) {
        publish(i < 2 ? 0 : 3, 7, 0);
    }
    for (int i = 0; i < 10 * PENDING; i++) {
        finish_next("g", (uint64_t)i);
    }
}

static void delayed_messages_are_limited_and_block_no_others(void **state)
{
    const uint64_t year_ms = 366ull * 24 * 60 * 60 * 1000;
    (void)state;
    open_topic(FEATURE_SHARED_GROUPS, (struct topic_config){0}, true);
    for (int i = 0; i < DELAYED * LIMIT_DELAYED_FACTOR; i++) {
        assert_int_equal(publish(0, NO_KEY, year_ms), PUBLISH_OK);
    }
    assert_int_equal(publish(0, NO_KEY, 1), PUBLISH_LIMIT);
    publish(0, NO_KEY, 0);
    finish_next("g", w.offset);
    assert_int_equal(publish(0, NO_KEY, 1), PUBLISH_LIMIT);
    world_tick(&w, year_ms - 1);
    expect_nothing("g");
    world_tick(&w, 1);
    assert_int_equal(publish(1, NO_KEY, 0), PUBLISH_OK);
    finish_next("g", w.offset);
    finish_next("g", 0);
}

static void an_older_cluster_version_keeps_its_rules(void **state)
{
    (void)state;
    open_topic(FEATURE_SHARED_GROUPS - 1, (struct topic_config){0}, true);
    for (int i = 0; i <= DELAYED; i++) {
        assert_int_equal(publish(0, NO_KEY, 1), i < DELAYED ? PUBLISH_OK : PUBLISH_LIMIT);
    }
    world_begin(&w, QUEUE_OP_PUBLISH);
    queue_put_publish(&w.op, 1);
    queue_put_item(&w.op, &(struct publish_item){.topic = WORLD_TOPIC, .priority = 1, .trim_maxlen = UINT64_MAX});
    world_apply(&w);
    assert_false(w.answered);
}

static void a_key_keeps_its_order_after_its_oldest_message_has_gone(void **state)
{
    enum { KEY = 7 };
    (void)state;
    open_topic(FEATURE_SHARED_GROUPS, (struct topic_config){.ordered = 1}, false);
    publish(0, KEY, 0);
    publish(0, KEY + 1, 0);
    publish(0, KEY, 0);
    publish(3, KEY + 2, 0); /* The first priority makes the partition index its keys. */
    finish_next("g", 3);
    finish_next("g", 0);
    publish(3, KEY, 0); /* This message must wait for offset 2. */
    finish_next("g", 1);
    finish_next("g", 2);
    finish_next("g", 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(higher_priorities_come_first_and_each_message_once, close_topic),
        cmocka_unit_test_teardown(a_redelivery_keeps_its_priority, close_topic),
        cmocka_unit_test_teardown(a_message_waits_for_its_key_and_then_overtakes_the_rest, close_topic),
        cmocka_unit_test_teardown(a_message_stops_waiting_for_one_that_has_expired, close_topic),
        cmocka_unit_test_teardown(a_new_group_gets_what_is_still_stored, close_topic),
        cmocka_unit_test_teardown(blocked_messages_do_not_keep_out_a_priority, close_topic),
        cmocka_unit_test_teardown(blocked_priorities_do_not_keep_out_their_predecessor, close_topic),
        cmocka_unit_test_teardown(delayed_messages_are_limited_and_block_no_others, close_topic),
        cmocka_unit_test_teardown(an_older_cluster_version_keeps_its_rules, close_topic),
        cmocka_unit_test_teardown(a_key_keeps_its_order_after_its_oldest_message_has_gone, close_topic),
    };
    return cmocka_run_group_tests_name("queue_priority", tests, NULL, NULL);
}
