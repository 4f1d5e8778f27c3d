/* Tests what the topic directory records about a consumer group's mode and subscription. */
#include "topic_world.h"

#include "../utils/test.h"

static struct topic_world w;
static uint64_t topic;

static int open_world(void **state)
{
    (void)state;
    topic_world_init(&w);
    topic = topic_world_create(&w, "t", 4);
    return 0;
}

static int close_world(void **state)
{
    (void)state;
    topic_world_fini(&w);
    return 0;
}

static enum topic_code join(const char *consumer, bool shared, uint64_t subscribed_as_of)
{
    topic_world_begin(&w, TOPIC_OP_JOIN);
    topic_put_join(&w.op, 1);
    topic_put_join_item(&w.op, &(struct topic_join){topic, SLICE_LIT("g"), slice_str(consumer), 1000, 1});
    topic_put_join_terms(&w.op, &(struct topic_join_terms){shared, subscribed_as_of});
    topic_world_apply(&w);
    return w.joined[0].code;
}

static void a_subscription_outlasts_its_member(void **state)
{
    (void)state;
    join("a", false, 0);
    assert_int_equal(w.subscription, SUBSCRIPTION_PENDING);
    join("a", false, w.as_of);
    topic_world_leave(&w, topic, "g", "a");
    join("b", false, 0);
    assert_int_equal(w.subscription, SUBSCRIPTION_COMPLETE);
}

static void the_subscription_of_a_forgotten_group_does_not_count(void **state)
{
    (void)state;
    join("a", false, 0);
    uint64_t old = w.as_of;
    topic_world_leave(&w, topic, "g", "a");
    assert_int_equal(topic_world_forget(&w, topic, "g"), TOPIC_DONE);
    join("a", false, old);
    assert_int_equal(w.subscription, SUBSCRIPTION_PENDING);
}

static void a_group_of_an_older_version_is_recorded_later(void **state)
{
    (void)state;
    topic_world_join(&w, topic, "g", "a", 1000);
    assert_int_equal(join("b", true, 0), TOPIC_NOT_SHARED);
    join("b", false, 0);
    assert_int_equal(w.subscription, SUBSCRIPTION_UNRECORDED);
    join("b", false, w.as_of);
    assert_int_equal(w.subscription, SUBSCRIPTION_COMPLETE);
}

static void members_of_a_shared_group_do_not_disturb_each_other(void **state)
{
    (void)state;
    join("a", true, 0);
    uint64_t generation = w.joined[0].generation;
    assert_int_equal(join("b", true, 0), TOPIC_DONE);
    assert_int_equal(w.joined[0].generation, generation);
    assert_int_equal(w.out.n_changed, 0);
    assert_int_equal(join("c", false, 0), TOPIC_IS_SHARED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_subscription_outlasts_its_member, open_world, close_world),
        cmocka_unit_test_setup_teardown(the_subscription_of_a_forgotten_group_does_not_count, open_world, close_world),
        cmocka_unit_test_setup_teardown(a_group_of_an_older_version_is_recorded_later, open_world, close_world),
        cmocka_unit_test_setup_teardown(members_of_a_shared_group_do_not_disturb_each_other, open_world, close_world),
    };
    return cmocka_run_group_tests_name("topic_subscription", tests, NULL, NULL);
}
