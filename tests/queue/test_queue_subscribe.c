/* Tests GROUP_SUBSCRIBE, which gives a consumer group a position at each partition of a topic in one Raft group. */
#include "queue_world.h"

#include "../utils/test.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/state_machine/request_origin.h"
#include "nodes/queue_node/machine/queue_authorize.h"

enum { PARTITIONS = 2 };

static struct queue_world w;

static void open_at_version(uint32_t version)
{
    world_init(&w);
    queue_sm_free(w.sm);
    w.sm = queue_sm_new(&(struct queue_sm_options){.hash_key = 5, .dedup_ms = 120000, .dedup_count = 1000});
    queue_sm_set_version(w.sm, version);
    w.origin = origin_make(1, 1);
    world_open(&w, 1, &(struct topic_config){.visibility_ms = 30000}, PARTITIONS);
}

static enum queue_code change_group(enum group_action action, const char *group, uint64_t as_of)
{
    world_begin(&w, QUEUE_OP_GROUP);
    queue_put_group(&w.op, &(struct queue_group){
                               .topic = WORLD_TOPIC, .group = slice_str(group), .action = action, .as_of = as_of});
    world_apply(&w);
    return w.code;
}

static void subscribe(const char *group)
{
    change_group(GROUP_SUBSCRIBE, group, 0);
}

static void consume_one(const char *group, uint32_t partition)
{
    assert_int_equal(world_claim(&w, group, "c", partition, 1, 1), 1);
    assert_int_equal(world_ack(&w, group, w.got[0].receipt), SETTLE_OK);
}

static void other_groups_do_not_delete_its_messages(void **state)
{
    (void)state;
    open_at_version(FEATURE_ENGINE);
    subscribe("slow");
    assert_int_equal(w.value, PARTITIONS);
    assert_true(queue_authorize(w.sm, buf_slice(&w.op), w.origin));
    world_restore(&w, 7);
    for (uint32_t partition = 0; partition < PARTITIONS; partition++) {
        world_pub(&w, partition, "m");
        consume_one("fast", partition);
        consume_one("slow", partition);
        assert_int_equal(world_part(&w, partition).start, 1);
    }
    world_fini(&w);
}

static void existing_positions_are_unchanged(void **state)
{
    (void)state;
    open_at_version(FEATURE_ENGINE);
    subscribe("idle");
    world_pub(&w, 0, "m");
    consume_one("g", 0);
    subscribe("g");
    assert_int_equal(w.value, PARTITIONS - 1);
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 1), 0);
    world_fini(&w);
}

/* Otherwise a new consumer group would claim at every empty Raft group before it reached those with messages. */
static void a_new_position_offers_only_its_messages(void **state)
{
    (void)state;
    uint8_t parts[PARTITIONS][12];
    for (uint32_t partition = 0; partition < PARTITIONS; partition++) {
        le32_put(parts[partition], partition);
        le64_put(parts[partition] + 4, 1);
    }
    const struct queue_claim claim = {.topic = WORLD_TOPIC,
                                      .group = slice_str("g"),
                                      .consumer = slice_str("c"),
                                      .count = 1,
                                      .shared = true,
                                      .n_parts = PARTITIONS,
                                      .parts = slice_of(parts, sizeof parts)};
    open_at_version(FEATURE_SHARED_GROUPS);
    subscribe("g");
    assert_int_equal(queue_sm_offer(w.sm, &claim).level, 0);
    world_pub(&w, 1, "m");
    assert_int_equal(queue_sm_offer(w.sm, &claim).level, 1);
    assert_int_equal(queue_sm_offer(w.sm, &claim).messages, 1);
    world_fini(&w);
}

/* An older release cannot decode the operation, so a newer replica in the same cluster must not apply it. */
static void an_older_cluster_version_refuses_it(void **state)
{
    (void)state;
    open_at_version(FEATURE_ENGINE - 1);
    subscribe("g");
    assert_int_equal(world_part(&w, 0).groups, 0);
    assert_false(queue_authorize(w.sm, buf_slice(&w.op), w.origin));
    world_fini(&w);
}

static void a_late_forget_spares_a_newer_group_of_the_same_name(void **state)
{
    (void)state;
    open_at_version(FEATURE_SHARED_GROUPS);
    change_group(GROUP_SUBSCRIBE, "g", 10);
    change_group(GROUP_SUBSCRIBE, "g", 30);
    world_restore(&w, 7);
    assert_int_equal(change_group(GROUP_DESTROY, "g", 20), QUEUE_NO_GROUP);
    assert_int_equal(world_part(&w, 0).groups, 1);
    assert_int_equal(change_group(GROUP_DESTROY, "g", 40), QUEUE_DONE);
    assert_int_equal(world_part(&w, 0).groups, 0);
    world_fini(&w);
}

static void late_requests_do_not_revive_a_forgotten_group(void **state)
{
    (void)state;
    open_at_version(FEATURE_SHARED_GROUPS);
    change_group(GROUP_DESTROY, "g", 20);
    world_restore(&w, 7);
    assert_int_equal(change_group(GROUP_SUBSCRIBE, "g", 10), QUEUE_NO_GROUP);
    world_claim(&w, "g", "c", 0, 1, 1);
    assert_int_equal(w.code, QUEUE_NO_GROUP);
    assert_int_equal(world_part(&w, 0).groups, 0);
    assert_int_equal(change_group(GROUP_SUBSCRIBE, "g", 30), QUEUE_DONE);
    assert_int_equal(world_part(&w, 0).groups, 1);
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(other_groups_do_not_delete_its_messages),
        cmocka_unit_test(existing_positions_are_unchanged),
        cmocka_unit_test(a_new_position_offers_only_its_messages),
        cmocka_unit_test(an_older_cluster_version_refuses_it),
        cmocka_unit_test(a_late_forget_spares_a_newer_group_of_the_same_name),
        cmocka_unit_test(late_requests_do_not_revive_a_forgotten_group),
    };
    return cmocka_run_group_tests_name("queue_subscribe", tests, NULL, NULL);
}
