/* Tests the deadlines of messages. They depend only on log time, so all replicas agree, and each TICK entry processes a
 * bounded number of them. */
#include "nodes/base_node/membership/cluster_version.h"
#include "queue_world.h"
#include "utils/limits.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { MANY = 3 * LIMIT_DUE_PER_ENTRY, DAY_MS = 24 * 60 * 60 * 1000 };

static const struct topic_config config = {
    .max_deliver = 3, .visibility_ms = 30000, .backoff_ms = 10, .backoff_ms_max = 10, .max_age_ms = DAY_MS / 2};
static struct queue_world w;

static int begin(void **state)
{
    (void)state;
    world_init(&w);
    queue_sm_set_version(w.sm, CLUSTER_VERSION_NEWEST);
    world_open(&w, 1, &config, 1);
    return 0;
}

static int end(void **state)
{
    (void)state;
    world_fini(&w);
    return 0;
}

static void many_deliveries_expire_at_once(void **state)
{
    (void)state;
    for (int i = 0; i < MANY; i++) {
        assert_int_equal(world_pub(&w, 0, "m"), PUBLISH_OK);
    }
    for (int i = 0; i < MANY; i += 512) {
        assert_int_equal(world_claim(&w, "g", "c", 0, 1, 512), 512);
    }
    w.time_ms += config.visibility_ms;
    for (uint64_t left = MANY; left > 0; left -= LIMIT_DUE_PER_ENTRY) {
        assert_true(world_group(&w, 0, "g").pending == left && queue_sm_next_due_ms(w.sm) <= w.time_ms);
        world_tick(&w, 0);
        world_restore(&w, 1000);
    }
    assert_true(world_group(&w, 0, "g").pending == 0 && world_group(&w, 0, "g").waiting == MANY);
    assert_true(queue_sm_next_due_ms(w.sm) > w.time_ms);
}

static uint64_t pending_after_tick(uint64_t horizon_ms)
{
    world_begin(&w, QUEUE_OP_TICK);
    buf_put_u64(&w.op, horizon_ms);
    world_apply(&w);
    return world_group(&w, 0, "g").pending;
}

/* Under PBFT any replica chooses the horizon, so it can go back or lie in the future. */
static void deliveries_expire_up_to_the_horizon(void **state)
{
    (void)state;
    uint64_t first_ms = w.time_ms + config.visibility_ms;
    for (int i = 0; i < 4; i++, w.time_ms += 1000) {
        world_pub(&w, 0, "m");
        assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 1);
    }
    w.time_ms = first_ms + 2500;
    assert_int_equal(pending_after_tick(first_ms - 1), 4);
    assert_int_equal(pending_after_tick(first_ms), 3);
    world_restore(&w, 1000);
    assert_int_equal(pending_after_tick(0), 3);
    assert_int_equal(queue_sm_class_due_ms(w.sm, DEADLINE_RENEWABLE), first_ms + 1000);
    assert_int_equal(pending_after_tick(UINT64_MAX), 1);
}

/* Messages are published by a node whose clock is a day ahead, and then by one whose clock is a year behind. */
static void wall_clocks_expire_no_message(void **state)
{
    (void)state;
    world_pub(&w, 0, "old");
    w.wall_ms += DAY_MS;
    world_pub(&w, 0, "from the day after");
    world_tick(&w, 0);
    assert_int_equal(world_part(&w, 0).start, 0);
    w.wall_ms -= 365ull * DAY_MS;
    world_pub(&w, 0, "from last year");
    world_tick(&w, config.max_age_ms - 1);
    assert_int_equal(world_part(&w, 0).start, 0);
    world_restore(&w, 100);
    world_tick(&w, 1);
    assert_true(world_part(&w, 0).start > 0); /* By log time, the message has now reached its maximum age. */
}

/* At cluster version 1, the publishers' wall clocks expire messages. After an upgrade, expired messages stay deleted
 * and only log time counts. */
static void retention_continues_after_an_upgrade(void **state)
{
    (void)state;
    world_fini(&w);
    world_init(&w);
    struct queue_sm *first =
        queue_sm_new(&(struct queue_sm_options){.hash_key = 5, .dedup_ms = 120000, .dedup_count = 1000});
    queue_sm_free(w.sm);
    w.sm = first;
    world_open(&w, 1, &config, 1);
    world_pub(&w, 0, "old");
    w.wall_ms += DAY_MS;
    world_pub(&w, 0, "new");
    assert_int_equal(world_part(&w, 0).start, 1);
    queue_sm_set_version(w.sm, CLUSTER_VERSION_NEWEST);
    w.wall_ms += DAY_MS;
    world_pub(&w, 0, "newer");
    world_tick(&w, config.max_age_ms - 1);
    assert_int_equal(world_part(&w, 0).start, 1);
    world_tick(&w, 1);
    assert_int_equal(world_part(&w, 0).start, 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(many_deliveries_expire_at_once, begin, end),
        cmocka_unit_test_setup_teardown(deliveries_expire_up_to_the_horizon, begin, end),
        cmocka_unit_test_setup_teardown(wall_clocks_expire_no_message, begin, end),
        cmocka_unit_test_setup_teardown(retention_continues_after_an_upgrade, begin, end),
    };
    return cmocka_run_group_tests_name("queue_due", tests, NULL, NULL);
}
