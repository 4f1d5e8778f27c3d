/* Tests the arithmetic of a consumer group's limits, and that snapshots keep their state. */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/queue_internal.h"
#include "nodes/queue_node/machine/queue_limits.h"
#include "queue_world.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { MESSAGES = 20, HOUR_MS = 3600000, LIMITER_BYTES_IN_0_10 = 752 };

static struct queue_world w;

static int set_up(void **state)
{
    (void)state;
    world_init(&w);
    world_begin(&w, QUEUE_OP_OPEN); /* This Raft group has partitions 0 and 1 of four. */
    queue_put_open(&w.op, &(struct queue_open){
                              WORLD_TOPIC, 1, SLICE_LIT("t"), {.partitions = 4}, 2, SLICE_LIT("\0\0\0\0\1\0\0\0"), 0});
    world_apply(&w);
    for (uint32_t i = 0; i < 2 * MESSAGES; i++) {
        world_pub(&w, i % 2, "job");
    }
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    world_fini(&w);
    return 0;
}

/* Applies the last of `shares` shares. Returns false if the operation is malformed. */
static bool limit(struct group_limits limits, uint32_t shares)
{
    struct buf change = {0};
    limit_change_put(&change, &(struct limit_change){limits, shares - 1, shares, true, true});
    world_begin(&w, QUEUE_OP_CONTROL);
    queue_put_control(&w.op,
                      &(struct queue_control){WORLD_TOPIC, CONTROL_LIMIT, SLICE_LIT("g"), 0, buf_slice(&change)});
    world_apply(&w);
    buf_fini(&change);
    return w.answered;
}

static uint32_t restore_and_claim(uint32_t partition)
{
    world_restore(&w, 64);
    return world_claim(&w, "g", "c", partition, 1, MESSAGES);
}

static bool is_limited_after(uint64_t ms)
{
    return queue_sm_readiness(w.sm, WORLD_TOPIC, 1, SLICE_LIT("g"), w.time_ms + ms, w.wall_ms).is_limited;
}

static void partitions_share_the_slots(void **state)
{
    (void)state;
    world_claim(&w, "g", "c", 1, 1, 1);
    struct receipt earlier = w.got[0].receipt;
    limit((struct group_limits){.concurrency = 3}, 1);
    assert_int_equal(restore_and_claim(0), 2);
    assert_int_equal(restore_and_claim(1), 0);
    assert_true(is_limited_after(0) && !is_limited_after(HOUR_MS));
    world_ack(&w, "g", earlier);
    assert_true(world_woken(&w, 0) && world_woken(&w, 1));
    assert_int_equal(restore_and_claim(0), 1);
}

static void an_overtaken_partition_is_offered_without_room(void **state)
{
    (void)state;
    const uint8_t part[12] = {1};
    const struct queue_claim watch = {
        .topic = WORLD_TOPIC, .group = SLICE_LIT("g"), .n_parts = 1, .parts = {part, sizeof part}};
    limit((struct group_limits){.concurrency = 1}, 1);
    for (int claims = 1; claims <= 5; claims++) {
        assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 1);
        assert_int_equal(queue_sm_offer(w.sm, &watch).level, claims == 5);
        assert_false(queue_sm_available(w.sm, &watch));
        world_ack(&w, "g", w.got[0].receipt);
    }
}

/* Claims up to `count` messages from the first `n_parts` partitions, and returns their number. */
static uint32_t claim_from_all(uint32_t n_parts, uint32_t count)
{
    struct buf parts = {0};
    for (uint32_t i = 0; i < n_parts; i++) {
        buf_put_u32(&parts, i);
        buf_put_u64(&parts, 1);
    }
    world_begin(&w, QUEUE_OP_CLAIM);
    queue_put_claim(&w.op, &(struct queue_claim){.topic = WORLD_TOPIC,
                                                 .group = SLICE_LIT("g"),
                                                 .consumer = SLICE_LIT("c"),
                                                 .count = count,
                                                 .n_parts = n_parts,
                                                 .parts = buf_slice(&parts)});
    world_apply(&w);
    buf_fini(&parts);
    return w.n;
}

/* Makes a claim that must get exactly one message, acknowledges it, and returns its partition. */
static uint32_t work_on_any(uint32_t n_parts)
{
    assert_int_equal(claim_from_all(n_parts, MESSAGES), 1);
    struct receipt receipt = w.got[0].receipt;
    assert_int_equal(world_ack(&w, "g", receipt), SETTLE_OK);
    return receipt.partition;
}

/* Partition 1 is empty. The others have a backlog, and partition 0 also has a steady flow of urgent messages. */
static void partitions_with_a_backlog_take_strict_turns(void **state)
{
    (void)state;
    const uint32_t busy[] = {0, 2, 3, 4};
    world_init(&w);
    world_open(&w, 1, &(struct topic_config){.partitions = 5}, 5);
    for (uint32_t i = 0; i < 4 * MESSAGES; i++) {
        world_pub(&w, busy[i % 4], "job");
    }
    limit((struct group_limits){.concurrency = 1}, 1);
    for (uint32_t i = 0; i < 4 * MESSAGES; i++) {
        if (i % 2 == 0) {
            world_publish(&w, &(struct publish_item){.partition = 0, .priority = 1, .body = SLICE_LIT("urgent")});
            assert_int_equal(work_on_any(5), 0);
        }
        world_restore(&w, 64);
        assert_int_equal(work_on_any(5), busy[i % 4]);
    }
}

static void a_refused_claim_does_not_end_a_turn(void **state)
{
    (void)state;
    limit((struct group_limits){.concurrency = 1}, 1);
    assert_int_equal(work_on_any(2), 0);
    world_claim(&w, "g", "c", 1, 0, 1);
    assert_int_equal(w.code, QUEUE_OLD_GENERATION);
    assert_int_equal(work_on_any(2), 1);
}

/* A last attempt is delivered alone, so it needs a claim that begins at its partition. */
static void a_last_attempt_is_not_starved_by_a_trickle_elsewhere(void **state)
{
    (void)state;
    world_init(&w);
    world_open(&w, 1, &(struct topic_config){.partitions = 2, .max_deliver = 2}, 2);
    limit((struct group_limits){.concurrency = 5}, 1);
    world_pub(&w, 1, "fails");
    assert_int_equal(claim_from_all(2, MESSAGES), 1);
    world_nack(&w, "g", w.got[0].receipt, NACK_FAIL, 0);
    for (uint32_t partition = 0; partition < 2; partition++) {
        world_pub(&w, 0, "job");
        assert_int_equal(work_on_any(2), partition);
    }
}

static void leftover_room_does_not_count_as_a_turn(void **state)
{
    (void)state;
    world_init(&w);
    world_open(&w, 1, &(struct topic_config){.partitions = 2}, 2);
    limit((struct group_limits){.concurrency = MESSAGES}, 1);
    for (uint32_t i = 0; i < MESSAGES; i++) {
        world_pub(&w, 1, "backlog");
    }
    for (uint32_t claim = 0; claim < 4; claim++) {
        world_pub(&w, 0, "job");
        assert_int_equal(claim_from_all(2, 4), 4);
        assert_int_equal(w.got[0].receipt.partition, claim % 2);
    }
}

/* Every claim has an urgent message, so it cannot take partition 1's last attempt and ends there. */
static void a_waiting_last_attempt_does_not_block_other_partitions(void **state)
{
    (void)state;
    world_init(&w);
    world_open(&w, 1, &(struct topic_config){.partitions = 2, .max_deliver = 2}, 2);
    limit((struct group_limits){.concurrency = 4 * MESSAGES}, 1);
    world_pub(&w, 1, "fails");
    assert_int_equal(claim_from_all(2, 1), 1);
    world_nack(&w, "g", w.got[0].receipt, NACK_FAIL, 0);
    world_pub(&w, 0, "job");
    assert_int_equal(work_on_any(2), 0);
    uint32_t ordinary = 0;
    for (uint32_t i = 0; i < MESSAGES; i++) {
        world_pub(&w, 0, "job");
        world_publish(&w, &(struct publish_item){.partition = 0, .priority = 1, .body = SLICE_LIT("urgent")});
        ordinary += claim_from_all(2, MESSAGES) - 1;
    }
    assert_in_range(ordinary, MESSAGES / 2, MESSAGES);
}

/* Returns true if a waiting claim of this consumer must let others go first. This puts the consumer in line. */
static bool must_yield(const char *consumer, uint8_t partition)
{
    const uint8_t part[12] = {partition};
    const struct queue_claim claim = {.topic = WORLD_TOPIC,
                                      .group = SLICE_LIT("g"),
                                      .consumer = slice_str(consumer),
                                      .n_parts = 1,
                                      .parts = {part, sizeof part}};
    return queue_sm_must_yield(w.sm, &claim, 0, 0);
}

/* Publishes to partition 0 as many delayed messages as one claim examines. */
static void publish_delayed_run(void)
{
    const struct publish_item delayed = {.topic = WORLD_TOPIC, .delay_ms = HOUR_MS, .trim_maxlen = UINT64_MAX};
    const uint32_t batch = 1000;
    for (uint32_t published = 0; published < 2 * LIMIT_CLAIM_MESSAGES; published += batch) {
        world_begin(&w, QUEUE_OP_PUBLISH);
        queue_put_publish(&w.op, batch);
        for (uint32_t i = 0; i < batch; i++) {
            queue_put_item(&w.op, &delayed);
        }
        world_apply(&w);
    }
}

static void skipping_delayed_messages_does_not_end_a_consumers_turn(void **state)
{
    (void)state;
    world_init(&w);
    world_open(&w, 1, &(struct topic_config){.partitions = 2}, 2);
    limit((struct group_limits){.concurrency = 1}, 1);
    assert_int_equal(world_claim(&w, "g", "a", 0, 1, 1), 0);
    publish_delayed_run();
    for (uint32_t i = 0; i < 4; i++) {
        world_pub(&w, i % 2, "job");
    }
    assert_int_equal(world_claim(&w, "g", "b", 1, 1, 1), 1);
    must_yield("a", 0);
    must_yield("b", 1);
    world_ack(&w, "g", w.got[0].receipt);

    assert_int_equal(world_claim(&w, "g", "a", 0, 1, 1), 0);
    assert_false(must_yield("a", 0));
    assert_true(must_yield("b", 1));

    assert_int_equal(world_claim(&w, "g", "a", 0, 1, 1), 1);
    world_ack(&w, "g", w.got[0].receipt);
    assert_true(must_yield("a", 0));
    assert_false(must_yield("b", 1));
}

static const struct position *limited_position(void)
{
    return position_find(w.sm, topic_live(w.sm, WORLD_TOPIC)->parts[0], SLICE_LIT("g"));
}

static uint64_t limiter_record_bytes(void)
{
    struct buf record = {0};
    limiter_save(limited_position(), &record);
    uint64_t bytes = record.len;
    buf_fini(&record);
    return bytes;
}

/* In a cluster that still has nodes of 0.10.0, all replicas must count and store the same bytes. */
static void turns_are_recorded_only_after_the_upgrade(void **state)
{
    (void)state;
    queue_sm_set_version(w.sm, FEATURE_PARTITION_TURNS - 1);
    limit((struct group_limits){.concurrency = 1}, 1);
    uint64_t stored = limiter_record_bytes();
    work_on_any(2);
    assert_int_equal(limiter_record_bytes(), stored);
    assert_int_equal(limiter_bytes(limited_position()), LIMITER_BYTES_IN_0_10);
    queue_sm_set_version(w.sm, FEATURE_PARTITION_TURNS);
    work_on_any(2);
    assert_true(limiter_record_bytes() > stored);
}

static void setting_a_rate_again_keeps_the_tokens(void **state)
{
    (void)state;
    limit((struct group_limits){0, 3, 1000, 2}, 1);
    assert_int_equal(restore_and_claim(1), 2);
    world_tick(&w, 333);
    limit((struct group_limits){0, 3, 1000, 2}, 1);
    limit((struct group_limits){0, 180, 60000, 5}, 1);
    assert_int_equal(restore_and_claim(0), 0);
    world_tick(&w, 1);
    assert_true(world_woken(&w, 0) && world_woken(&w, 1));
    assert_int_equal(restore_and_claim(0), 1);
    world_tick(&w, HOUR_MS);
    assert_int_equal(restore_and_claim(0), 5);
}

static void a_share_may_be_less_than_one_delivery_a_period(void **state)
{
    (void)state;
    limit((struct group_limits){0, 1, 1000, 5}, 3);
    assert_int_equal(restore_and_claim(0), 1);
    world_tick(&w, 2999);
    assert_int_equal(restore_and_claim(0), 0);
    world_tick(&w, 1);
    assert_int_equal(restore_and_claim(0), 1);
}

static void extreme_and_malformed_limits(void **state)
{
    (void)state;
    assert_false(limit((struct group_limits){0, 1, 0, 1}, 1));
    assert_false(limit((struct group_limits){.concurrency = 1}, 0));
    assert_false(limit((struct group_limits){.concurrency = 1}, 2));
    assert_true(limit((struct group_limits){0, GROUP_LIMIT_MAX, 1, GROUP_LIMIT_MAX}, 3));
    assert_true(limit((struct group_limits){0, GROUP_LIMIT_MAX, RATE_MS_MAX, GROUP_LIMIT_MAX}, 3));
    world_tick(&w, UINT64_C(1) << 40);
    assert_int_equal(restore_and_claim(0), MESSAGES);
    queue_sm_set_version(w.sm, FEATURE_JOBS - 1);
    assert_false(limit((struct group_limits){.concurrency = 3}, 3));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(partitions_share_the_slots, set_up, tear_down),
        cmocka_unit_test_setup_teardown(an_overtaken_partition_is_offered_without_room, set_up, tear_down),
        cmocka_unit_test_teardown(partitions_with_a_backlog_take_strict_turns, tear_down),
        cmocka_unit_test_setup_teardown(a_refused_claim_does_not_end_a_turn, set_up, tear_down),
        cmocka_unit_test_teardown(a_last_attempt_is_not_starved_by_a_trickle_elsewhere, tear_down),
        cmocka_unit_test_teardown(leftover_room_does_not_count_as_a_turn, tear_down),
        cmocka_unit_test_teardown(a_waiting_last_attempt_does_not_block_other_partitions, tear_down),
        cmocka_unit_test_teardown(skipping_delayed_messages_does_not_end_a_consumers_turn, tear_down),
        cmocka_unit_test_setup_teardown(turns_are_recorded_only_after_the_upgrade, set_up, tear_down),
        cmocka_unit_test_setup_teardown(setting_a_rate_again_keeps_the_tokens, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_share_may_be_less_than_one_delivery_a_period, set_up, tear_down),
        cmocka_unit_test_setup_teardown(extreme_and_malformed_limits, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
