/* Tests what the partitions and the topic directory admit at each level of a database. */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/queue_node/machine/topics_budget.h"
#include "queue_world.h"
#include "topic_world.h"
#include "utils/bounds.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

static struct queue_world w;
static struct topic_world directory;

static int set_up(void **state)
{
    (void)state;
    world_init(&w);
    topic_world_init(&directory);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    world_fini(&w);
    topic_world_fini(&directory);
    return 0;
}

static void set_level(uint8_t level)
{
    const struct tenant_levels levels = {.queues = {level}, .topics = {level}};
    queue_sm_set_levels(w.sm, &levels, &w.out);
    topics_set_levels(directory.t, &levels, w.sm);
}

/* Validates a transaction that publishes a message and settles the same delivery, each `times` times. */
static bool validate(enum settle_kind kind, struct receipt receipt, uint32_t times, uint64_t delay_ms, struct buf *why)
{
    struct buf all = {0};
    for (uint32_t i = 0; i < times; i++) {
        world_begin(&w, QUEUE_OP_PUBLISH);
        queue_put_publish(&w.op, 1);
        queue_put_item(
            &w.op, &(struct publish_item){
                       .topic = WORLD_TOPIC, .delay_ms = delay_ms, .trim_maxlen = UINT64_MAX, .body = SLICE_LIT("x")});
        queue_txn_add(&all, buf_slice(&w.op));
        world_begin(&w, QUEUE_OP_SETTLE);
        queue_put_settle(&w.op, WORLD_TOPIC, SLICE_LIT("g"), 1);
        queue_put_settle_item(&w.op, &(struct settle_item){.kind = kind, .receipt = receipt});
        queue_txn_add(&all, buf_slice(&w.op));
    }
    bool is_valid = queue_sm_validate(w.sm, buf_slice(&all), why);
    buf_fini(&all);
    return is_valid;
}

static bool admits(enum settle_kind kind, struct receipt receipt, uint32_t times, uint64_t delay_ms)
{
    struct buf why = {0};
    bool is_valid = validate(kind, receipt, times, delay_ms, &why);
    assert_true(is_valid || memcmp(why.ptr, "-OOM", 4) == 0 || memcmp(why.ptr, "-FULL", 5) == 0);
    buf_fini(&why);
    return is_valid;
}

static void test_draining_is_bounded(void **state)
{
    (void)state;
    world_open(&w, 1, &(struct topic_config){.partitions = 1}, 1);
    world_claim(&w, "slow", "c", 0, 1, 1);
    world_pub(&w, 0, "job");
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 1);
    struct receipt receipt = w.got[0].receipt;
    set_level(LEVEL_FULL);
    assert_true(admits(SETTLE_ACK, receipt, 1, 5));
    assert_false(admits(SETTLE_ACK, receipt, 2, 0));
    assert_false(admits(SETTLE_NACK, receipt, 1, 0));
    set_level(LEVEL_EXHAUSTED);
    assert_false(admits(SETTLE_ACK, receipt, 1, 0));
    world_claim(&w, "slow", "c", 0, 1, 1);
    world_ack(&w, "slow", w.got[0].receipt);
    assert_true(admits(SETTLE_ACK, receipt, 1, 0));
    assert_false(admits(SETTLE_ACK, receipt, 1, 5));
}

static void test_only_the_last_level_of_the_disk_stops_draining(void **state)
{
    (void)state;
    world_open(&w, 1, &(struct topic_config){.partitions = 1}, 1);
    world_pub(&w, 0, "job");
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 1);
    struct receipt receipt = w.got[0].receipt;
    for (uint32_t version = FEATURE_OVERDRAFT - 1; version <= FEATURE_OVERDRAFT; version++) {
        queue_sm_set_version(w.sm, version);
        uint8_t last = version < FEATURE_OVERDRAFT ? LEVEL_EXHAUSTED : LEVEL_OVERDRAWN;
        for (uint8_t level = LEVEL_FULL; level <= last; level++) {
            queue_sm_set_levels(w.sm, &(struct tenant_levels){.disk = {level}}, &w.out);
            assert_int_equal(admits(SETTLE_ACK, receipt, 1, 0), level < last);
            assert_false(admits(SETTLE_NACK, receipt, 1, 0));
        }
    }
}

static void test_a_full_database_reports_a_stale_receipt(void **state)
{
    (void)state;
    world_open(&w, 1, &(struct topic_config){.partitions = 1}, 1);
    world_pub(&w, 0, "job");
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 1);
    struct receipt receipt = w.got[0].receipt;
    world_ack(&w, "g", receipt);
    const struct tenant_levels full[] = {{.disk = {LEVEL_FULL}}, {.queues = {LEVEL_FULL}}};
    for (size_t i = 0; i < sizeof full / sizeof *full; i++) {
        struct buf why = {0};
        queue_sm_set_levels(w.sm, &full[i], &w.out);
        queue_sm_set_version(w.sm, FEATURE_LATE_ACKS - 1);
        assert_false(admits(SETTLE_ACK, receipt, 1, 5));
        queue_sm_set_version(w.sm, FEATURE_LATE_ACKS);
        assert_false(validate(SETTLE_ACK, receipt, 1, 5, &why));
        assert_memory_equal(why.ptr, "-STALERECEIPT ", 14);
        buf_fini(&why);
    }
}

static void test_a_partition_full_of_delayed_messages_reports_a_stale_receipt(void **state)
{
    (void)state;
    static struct bounds bounds;
    bounds = BOUNDS_DEFAULT;
    queue_sm_free(w.sm);
    w.sm = queue_sm_new(
        &(struct queue_sm_options){.hash_key = 5, .dedup_ms = 120000, .dedup_count = 1000, .bounds = &bounds});
    queue_sm_set_version(w.sm, FEATURE_LATE_ACKS);
    world_open(&w, 1, &(struct topic_config){.partitions = 1}, 1);
    world_pub(&w, 0, "job");
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 1);
    struct receipt receipt = w.got[0].receipt;
    bounds.max[BOUND_DELAYED] = 0;
    struct buf why = {0};
    assert_false(validate(SETTLE_ACK, receipt, 1, 5, &why));
    assert_memory_equal(why.ptr, "-BUSY ", 6);
    world_ack(&w, "g", receipt);
    buf_clear(&why);
    assert_false(validate(SETTLE_ACK, receipt, 1, 5, &why));
    assert_memory_equal(why.ptr, "-STALERECEIPT ", 14);
    buf_fini(&why);
}

/* Starts an operation that publishes one message with a fencing token. */
static void put_fenced_publish(uint64_t token)
{
    world_begin(&w, QUEUE_OP_PUBLISH);
    queue_put_publish(&w.op, 1);
    queue_put_item(&w.op, &(struct publish_item){.topic = WORLD_TOPIC,
                                                 .trim_maxlen = UINT64_MAX,
                                                 .body = SLICE_LIT("x"),
                                                 .guard = SLICE_LIT("lock"),
                                                 .token = token});
}

static void test_a_stale_receipt_is_reported_before_an_old_token(void **state)
{
    (void)state;
    queue_sm_set_version(w.sm, FEATURE_LATE_ACKS);
    world_open(&w, 1, &(struct topic_config){.partitions = 1}, 1);
    put_fenced_publish(9);
    world_apply(&w);
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 1);
    struct receipt receipt = w.got[0].receipt;
    struct buf all = {0}, why = {0};
    put_fenced_publish(8);
    queue_txn_add(&all, buf_slice(&w.op));
    world_begin(&w, QUEUE_OP_SETTLE);
    queue_put_settle(&w.op, WORLD_TOPIC, SLICE_LIT("g"), 1);
    queue_put_settle_item(&w.op, &(struct settle_item){.kind = SETTLE_ACK, .receipt = receipt});
    queue_txn_add(&all, buf_slice(&w.op));
    assert_false(queue_sm_validate(w.sm, buf_slice(&all), &why));
    assert_memory_equal(why.ptr, "-FENCED ", 8);
    world_ack(&w, "g", receipt);
    buf_clear(&why);
    assert_false(queue_sm_validate(w.sm, buf_slice(&all), &why));
    assert_memory_equal(why.ptr, "-STALERECEIPT ", 14);
    buf_fini(&why);
    buf_fini(&all);
}

static void test_failed_messages_stop_deliveries_only_in_an_exhausted_database(void **state)
{
    (void)state;
    world_open(&w, 1, &(struct topic_config){.partitions = 1}, 1);
    for (int i = 0; i < 302; i++) {
        world_pub(&w, 0, "job");
    }
    set_level(LEVEL_FULL);
    for (int i = 0; i < 300; i++) {
        assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 1);
        world_nack(&w, "g", w.got[0].receipt, i % 2 == 0 ? NACK_FATAL : NACK_FAIL, 60000);
    }
    set_level(LEVEL_EXHAUSTED);
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 0);
    set_level(LEVEL_FULL);
    assert_true(world_woken(&w, 0));
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 1);

    /* The level that cluster version 10 records keeps its effect. */
    world_begin(&w, QUEUE_OP_MEMORY);
    buf_put_u8(&w.op, QUEUE_MEMORY_FULL);
    world_apply(&w);
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 0);
}

static uint64_t directory_bytes(void)
{
    struct queue_usage usage[DATABASES] = {0};
    topics_add_usage(directory.t, usage);
    return usage[0].memory;
}

static void test_an_exhausted_database_gets_a_bounded_number_of_consumers(void **state)
{
    (void)state;
    uint64_t crowded = topic_world_create(&directory, "crowded", 1), idle = topic_world_create(&directory, "idle", 1);
    set_level(LEVEL_EXHAUSTED);
    assert_int_equal(topic_world_create(&directory, "new", 1), 0);
    assert_int_not_equal(topic_world_create(&directory, "{db#1}new", 1), 0);
    char name[16];
    unsigned members = 0;
    do {
        snprintf(name, sizeof name, "%u", members++);
    } while (topic_world_join(&directory, crowded, "g", name, 1000) == TOPIC_DONE);
    assert_in_range(members, 1000, 2000);
    assert_int_equal(topic_world_join(&directory, idle, "g", "first", 1000), TOPIC_DONE);
    assert_int_equal(topic_world_join(&directory, idle, "g", "restarted", 1000), TOPIC_DONE);
    uint64_t bytes = directory_bytes();
    assert_int_equal(topic_world_join(&directory, idle, "second", "c", 1000), TOPIC_NO_MEMORY_FOR_GROUP);

    /* The partitions refute a node that claims that the consumer group has positions. */
    topic_world_begin(&directory, TOPIC_OP_JOIN);
    topic_put_join(&directory.op, 1);
    topic_put_join_item(&directory.op, &(struct topic_join){idle, SLICE_LIT("second"), SLICE_LIT("c"), 1000, 1});
    topic_put_join_terms(&directory.op, &(struct topic_join_terms){.subscribed_as_of = SUBSCRIBED_BY_SEEK});
    topic_world_apply(&directory);
    assert_int_equal(directory.joined[0].code, TOPIC_NO_MEMORY_FOR_GROUP);

    topic_world_restore(&directory);
    assert_int_equal(directory_bytes(), bytes);
    topic_world_delete(&directory, "crowded");
    topic_world_delete(&directory, "idle");
    assert_int_equal(directory_bytes(), 0);
}

static unsigned create_until_refused(const char *prefix)
{
    for (unsigned count = 0;; count++) {
        char name[32];
        snprintf(name, sizeof name, "%s%u", prefix, count);
        if (topic_world_create(&directory, name, 1) == 0) {
            return count;
        }
    }
}

static void test_small_databases_have_a_reserve_of_topics(void **state)
{
    (void)state;
    static struct bounds bounds;
    bounds = BOUNDS_DEFAULT;
    bounds.max[BOUND_TOPICS] = 160;
    topics_free(directory.t);
    directory.t =
        topics_new(&(struct topics_options){.groups = 1, .dedup_ms = 1000, .dedup_count = 10, .bounds = &bounds});
    topics_set_version(directory.t, FEATURE_TENANTS - 1);
    assert_int_equal(create_until_refused(""), 160);
    assert_int_equal(create_until_refused("{db#1}"), 0);
    topics_set_version(directory.t, FEATURE_TENANTS);
    assert_int_equal(create_until_refused("more"), 0);
    assert_int_equal(create_until_refused("{db#1}"), 10);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_draining_is_bounded, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_only_the_last_level_of_the_disk_stops_draining, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_full_database_reports_a_stale_receipt, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_partition_full_of_delayed_messages_reports_a_stale_receipt, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_a_stale_receipt_is_reported_before_an_old_token, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_failed_messages_stop_deliveries_only_in_an_exhausted_database, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_an_exhausted_database_gets_a_bounded_number_of_consumers, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_small_databases_have_a_reserve_of_topics, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
