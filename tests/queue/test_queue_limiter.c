/* Tests the arithmetic of a consumer group's limits, and that snapshots keep their state. */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/queue_limits.h"
#include "queue_world.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { MESSAGES = 20, HOUR_MS = 3600000 };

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
        cmocka_unit_test_setup_teardown(setting_a_rate_again_keeps_the_tokens, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_share_may_be_less_than_one_delivery_a_period, set_up, tear_down),
        cmocka_unit_test_setup_teardown(extreme_and_malformed_limits, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
