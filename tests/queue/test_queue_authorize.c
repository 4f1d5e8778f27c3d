/* Tests which queue, stream and topic operations a node may propose under PBFT, for every kind of operation. The chaos
 * tests, which flip bits in operations, show that authorised operations leave a consistent state. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "queue_world.h"

#include "nodes/state_machine/request_origin.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/queue_node/machine/queue_authorize.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/queue_node/machine/topics.h"
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/queue_outcomes.h"

enum { LIAR = 3, OTHER = 1, INCARNATION = 5, MANY = WORLD_TOPIC, ONE = 8, GONE = 9, NODE = 4 };

static struct queue_world w;

static uint64_t liar(void)
{
    return origin_make(LIAR, INCARNATION);
}

static void open_topic(uint64_t topic, uint32_t partitions)
{
    uint8_t parts[8] = {0, 0, 0, 0, 1, 0, 0, 0};
    world_begin(&w, QUEUE_OP_OPEN);
    queue_put_open(&w.op, &(struct queue_open){.topic = topic,
                                               .version = 1,
                                               .name = SLICE_LIT("t"),
                                               .config = {.partitions = partitions, .visibility_ms = 100},
                                               .n_parts = partitions,
                                               .parts = slice_of(parts, partitions * 4UL)});
    world_apply(&w);
}

static int setup(void **state)
{
    (void)state;
    world_init(&w);
    queue_sm_enable_key_streams(w.sm, true);
    open_topic(MANY, 2);
    open_topic(ONE, 1);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    world_fini(&w);
    return 0;
}

/* Appends the body of a well-formed operation of this kind, as a node would encode it for a client. */
static void put_body(struct buf *b, uint32_t kind, uint64_t topic)
{
    static const uint8_t eight[12] = {0};
    slice_t name = SLICE_LIT("g"), offset = slice_of(eight, 8);
    switch ((enum queue_op_kind)kind) {
    case QUEUE_OP_OPEN:
        queue_put_open(b, &(struct queue_open){topic, 9, name, {.partitions = 1}, 1, slice_of(eight, 4), 0});
        break;
    case QUEUE_OP_DROP:
    case QUEUE_OP_MANAGE_STREAM:
        queue_put_drop(b, topic);
        break;
    case QUEUE_OP_PUBLISH:
        queue_put_publish(b, 1);
        queue_put_item(b, &(struct publish_item){.topic = topic, .trim_maxlen = UINT64_MAX, .body = name});
        break;
    case QUEUE_OP_CLAIM:
        queue_put_claim(b, &(struct queue_claim){.topic = topic,
                                                 .group = name,
                                                 .consumer = name,
                                                 .count = 1,
                                                 .n_parts = 1,
                                                 .parts = slice_of(eight, 12)});
        break;
    case QUEUE_OP_SETTLE:
        queue_put_settle(b, topic, name, 1);
        queue_put_settle_item(b, &(struct settle_item){.kind = SETTLE_ACK, .delay_ms = SETTLE_DELAY_DEFAULT});
        break;
    case QUEUE_OP_RELEASE:
        queue_put_release(b, &(struct queue_release){.topic = topic, .group = name, .consumer = name});
        break;
    case QUEUE_OP_GROUP:
        queue_put_group(b, &(struct queue_group){.topic = topic, .group = name, .action = GROUP_DESTROY});
        break;
    case QUEUE_OP_SEEK:
        queue_put_seek(b, &(struct queue_seek){.topic = topic, .group = name, .to = SEEK_END});
        break;
    case QUEUE_OP_REDRIVE:
        queue_put_redrive(b, &(struct queue_redrive){.topic = topic, .group = name, .count = 1});
        break;
    case QUEUE_OP_CONTROL:
        queue_put_control(b, &(struct queue_control){.topic = topic, .action = CONTROL_PAUSE, .group = name});
        break;
    case QUEUE_OP_MEMORY:
    case QUEUE_OP_EVICT:
        kind == QUEUE_OP_EVICT ? queue_put_evict(b, 0, (struct outcome_usage){0}) : buf_put_u8(b, 0);
        break;
    case QUEUE_OP_TRIM:
    case QUEUE_OP_PURGE:
        queue_put_trim(b, &(struct queue_trim){.topic = topic});
        break;
    case QUEUE_OP_ERASE:
        queue_put_erase(b, &(struct queue_erase){.topic = topic, .n = 1, .offsets = offset});
        break;
    case QUEUE_OP_SET_ID:
        queue_put_set_id(b, &(struct queue_set_id){.topic = topic});
        break;
    case QUEUE_OP_TAKE:
        queue_put_take(
            b, &(struct queue_take){.topic = topic, .group = name, .consumer = name, .n = 1, .offsets = offset});
        break;
    case QUEUE_OP_RAISE_FENCE:
    case QUEUE_OP_RESET_FENCE:
        queue_put_reset_fence(b, &(struct queue_reset_fence){.topic = topic, .resource = name});
        break;
    case QUEUE_OP_AGAIN:
        queue_put_again(
            b, &(struct queue_again){.topic = topic, .group = name, .consumer = name, .n = 1, .offsets = offset});
        break;
    case QUEUE_OP_TICK:
    case QUEUE_OP_MAX:;
    }
}

static bool is_authorized(uint32_t kind, uint64_t origin, uint64_t topic)
{
    struct buf b = {0};
    queue_put_head(&b, &(struct queue_head){
                           .kind = (enum queue_op_kind)kind, .req = {origin, origin != 0 ? 7 : 0}, .low = origin != 0});
    if (topic != 0 || kind == QUEUE_OP_MEMORY || kind == QUEUE_OP_EVICT) {
        put_body(&b, kind, topic);
    }
    bool yes = queue_authorize(w.sm, buf_slice(&b), liar());
    buf_fini(&b);
    return yes;
}

static void authorization_of_every_kind(void **state)
{
    static const enum queue_authorization expected[] = {
        [QUEUE_OP_OPEN] = QUEUE_ALLOW_NOBODY,          [QUEUE_OP_DROP] = QUEUE_ALLOW_NOBODY,
        [QUEUE_OP_PUBLISH] = QUEUE_ALLOW_CLIENT,       [QUEUE_OP_CLAIM] = QUEUE_ALLOW_CLIENT,
        [QUEUE_OP_SETTLE] = QUEUE_ALLOW_CLIENT,        [QUEUE_OP_RELEASE] = QUEUE_ALLOW_CLIENT,
        [QUEUE_OP_TICK] = QUEUE_ALLOW_EMPTY,           [QUEUE_OP_GROUP] = QUEUE_ALLOW_CLIENT,
        [QUEUE_OP_SEEK] = QUEUE_ALLOW_CLIENT,          [QUEUE_OP_REDRIVE] = QUEUE_ALLOW_CLIENT,
        [QUEUE_OP_TRIM] = QUEUE_ALLOW_STREAM,          [QUEUE_OP_ERASE] = QUEUE_ALLOW_STREAM,
        [QUEUE_OP_SET_ID] = QUEUE_ALLOW_STREAM,        [QUEUE_OP_TAKE] = QUEUE_ALLOW_STREAM,
        [QUEUE_OP_AGAIN] = QUEUE_ALLOW_STREAM,         [QUEUE_OP_RESET_FENCE] = QUEUE_ALLOW_CLIENT,
        [QUEUE_OP_MANAGE_STREAM] = QUEUE_ALLOW_CLIENT, [QUEUE_OP_PURGE] = QUEUE_ALLOW_CLIENT,
        [QUEUE_OP_CONTROL] = QUEUE_ALLOW_CLIENT,       [QUEUE_OP_MEMORY] = QUEUE_ALLOW_EMPTY,
        [QUEUE_OP_RAISE_FENCE] = QUEUE_ALLOW_CLIENT,   [QUEUE_OP_EVICT] = QUEUE_ALLOW_EMPTY,
    };
    (void)state;
    /* This fails when a kind of operation is added. Decide whether a Byzantine node may propose it, and list it
     * above. */
    assert_int_equal(sizeof expected / sizeof expected[0], QUEUE_OP_MAX);
    assert_int_equal(queue_authorization_of(0), QUEUE_ALLOW_UNSET);
    assert_int_equal(queue_authorization_of(QUEUE_OP_MAX), QUEUE_ALLOW_UNSET);
    for (uint32_t kind = 1; kind < QUEUE_OP_MAX; kind++) {
        enum queue_authorization m = expected[kind];
        bool client = m == QUEUE_ALLOW_CLIENT || m == QUEUE_ALLOW_STREAM;
        assert_int_equal(queue_authorization_of(kind), m);
        assert_int_equal(is_authorized(kind, liar(), ONE), client);
        assert_int_equal(is_authorized(kind, liar() | 1, GONE), client);
        assert_int_equal(is_authorized(kind, liar(), MANY), m == QUEUE_ALLOW_CLIENT);
        assert_false(is_authorized(kind, origin_make(OTHER, INCARNATION), ONE) ||
                     is_authorized(kind, origin_make(LIAR, INCARNATION - 1), ONE));
        assert_int_equal(is_authorized(kind, 0, 0), m == QUEUE_ALLOW_EMPTY);
        assert_int_equal(is_authorized(kind, 0, ONE), m == QUEUE_ALLOW_EMPTY);
    }
    assert_false(queue_authorize(w.sm, SLICE_LIT("\x03garbage"), liar()) || queue_authorize(w.sm, SLICE_NONE, liar()));
}

static bool body_is_authorized(const struct buf *body, enum queue_op_kind kind)
{
    struct buf b = {0};
    queue_put_head(&b, &(struct queue_head){.kind = kind, .req = {liar(), 7}});
    buf_append_slice(&b, buf_slice(body));
    bool yes = queue_authorize(w.sm, buf_slice(&b), liar());
    buf_fini(&b);
    return yes;
}

/* Stream features are refused on a topic with several partitions, which stream commands cannot reach. Explicit message
 * IDs would permanently distort such a queue's timestamps. */
static void stream_features_need_a_single_partition(void **state)
{
    static const struct publish_item items[] = {{.flags = MESSAGE_ID, .trim_maxlen = UINT64_MAX},
                                                {.flags = MESSAGE_ID_AUTO_SEQ, .trim_maxlen = UINT64_MAX},
                                                {.trim_maxlen = 1}};
    (void)state;
    for (uint64_t topic = MANY; topic <= GONE; topic++) {
        struct buf b = {0};
        for (size_t i = 0; i < sizeof items / sizeof items[0]; i++) {
            struct publish_item plain = {.topic = MANY, .trim_maxlen = UINT64_MAX}, it = items[i];
            it.topic = topic;
            buf_clear(&b);
            queue_put_publish(&b, 2);
            queue_put_item(&b, &plain);
            queue_put_item(&b, &it);
            assert_int_equal(body_is_authorized(&b, QUEUE_OP_PUBLISH), topic != MANY);
        }
        buf_clear(&b);
        queue_put_settle(&b, topic, SLICE_LIT("g"), 1);
        queue_put_settle_item(
            &b, &(struct settle_item){.kind = SETTLE_ACK, .by_id = true, .delay_ms = SETTLE_DELAY_DEFAULT});
        assert_int_equal(body_is_authorized(&b, QUEUE_OP_SETTLE), topic != MANY);
        buf_clear(&b);
        queue_put_group(&b, &(struct queue_group){
                                .topic = topic, .group = SLICE_LIT("g"), .action = GROUP_CREATE, .start = SEEK_BEGIN});
        assert_int_equal(body_is_authorized(&b, QUEUE_OP_GROUP), topic != MANY);
        buf_fini(&b);
    }
}

static bool topic_op_is_authorized(uint32_t kind, uint64_t origin, bool bare, uint64_t node)
{
    struct buf b = {0};
    topic_put_head(&b, &(struct topic_head){.kind = (enum topic_op_kind)kind, .req = {origin, origin != 0 ? 7 : 0}});
    if (!bare) {
        topic_put_join(&b, 2);
        topic_put_join_item(
            &b, &(struct topic_join){
                    .topic = 1, .group = SLICE_LIT("g"), .consumer = SLICE_LIT("c"), .ttl_ms = 100, .node = NODE});
        topic_put_join_item(
            &b, &(struct topic_join){
                    .topic = 1, .group = SLICE_LIT("g"), .consumer = SLICE_LIT("d"), .ttl_ms = 100, .node = node});
    }
    bool yes = topics_authorize(buf_slice(&b), liar(), NODE, FEATURE_BOUNDED_PAUSES);
    buf_fini(&b);
    return yes;
}

static void authorization_of_every_topic_kind(void **state)
{
    static const enum queue_authorization expected[] = {
        [TOPIC_OP_CREATE] = QUEUE_ALLOW_CLIENT,  [TOPIC_OP_ALTER] = QUEUE_ALLOW_CLIENT,
        [TOPIC_OP_DELETE] = QUEUE_ALLOW_CLIENT,  [TOPIC_OP_CONFIRM] = QUEUE_ALLOW_NOBODY,
        [TOPIC_OP_JOIN] = QUEUE_ALLOW_OWN_NODE,  [TOPIC_OP_LEAVE] = QUEUE_ALLOW_CLIENT,
        [TOPIC_OP_FORGET] = QUEUE_ALLOW_CLIENT,  [TOPIC_OP_TICK] = QUEUE_ALLOW_EMPTY,
        [TOPIC_OP_RENEW] = QUEUE_ALLOW_OWN_NODE, [TOPIC_OP_END] = QUEUE_ALLOW_CLIENT,
        [TOPIC_OP_EXPIRE] = QUEUE_ALLOW_CLIENT,  [TOPIC_OP_RENAME] = QUEUE_ALLOW_CLIENT,
    };
    (void)state;
    assert_int_equal(sizeof expected / sizeof expected[0], TOPIC_OP_MAX);
    assert_int_equal(topics_authorization_of(0), QUEUE_ALLOW_UNSET);
    assert_int_equal(topics_authorization_of(TOPIC_OP_MAX), QUEUE_ALLOW_UNSET);
    for (uint32_t kind = 1; kind < TOPIC_OP_MAX; kind++) {
        enum queue_authorization m = expected[kind];
        assert_int_equal(topics_authorization_of(kind), m);
        assert_int_equal(topic_op_is_authorized(kind, liar(), false, NODE),
                         m == QUEUE_ALLOW_CLIENT || m == QUEUE_ALLOW_OWN_NODE);
        assert_int_equal(topic_op_is_authorized(kind, liar(), false, OTHER), m == QUEUE_ALLOW_CLIENT);
        assert_false(topic_op_is_authorized(kind, origin_make(OTHER, INCARNATION), false, NODE));
        assert_int_equal(topic_op_is_authorized(kind, 0, true, NODE), m == QUEUE_ALLOW_EMPTY);
        assert_false(topic_op_is_authorized(kind, 0, false, NODE));
    }
    assert_false(topics_authorize(SLICE_NONE, liar(), NODE, FEATURE_BOUNDED_PAUSES));
}

/* A fake assignment, in which only consumer "c" of group "g" owns partition 0, since generation 3. */
static bool only_c(void *arg, uint64_t topic, slice_t group, slice_t consumer, uint32_t partition, uint64_t generation,
                   uint64_t *since)
{
    (void)arg;
    *since = 3;
    return topic == WORLD_TOPIC && slice_eq(group, SLICE_LIT("g")) && slice_eq(consumer, SLICE_LIT("c")) &&
           partition == 0 && generation == 3;
}

/* A claim with an invented generation must be refused. It would lock out the real members until they reached that
 * generation. */
static void claims_must_match_the_assignment(void **state)
{
    (void)state;
    world_fini(&w);
    w = (struct queue_world){
        .sm = queue_sm_new(&(struct queue_sm_options){.dedup_ms = 1000, .dedup_count = 10, .assigned = only_c}),
        .index = 1,
        .time_ms = 1000,
        .wall_ms = 1000,
        .origin = 2};
    queue_sm_set_version(w.sm, FEATURE_BFT);
    open_topic(WORLD_TOPIC, 2);
    world_pub(&w, 0, "m");
    assert_int_equal(world_claim(&w, "g", "d", 0, 3, 1), 0);
    assert_int_equal(w.code, QUEUE_OLD_GENERATION);
    assert_int_equal(world_claim(&w, "g", "c", 0, UINT64_MAX, 1), 0);
    assert_int_equal(w.code, QUEUE_OLD_GENERATION);
    assert_int_equal(w.value, 3);
    assert_int_equal(world_claim(&w, "h", "c", 0, 3, 1), 0);
    /* A refused claim creates no consumer group, which nothing could remove. */
    assert_int_equal(world_part(&w, 0).groups, 0);
    assert_int_equal(world_claim(&w, "g", "c", 0, 3, 1), 1);
}

/* Message IDs never decrease, so one timestamp from the far future would affect all later messages. It is capped. */
static void future_timestamps_are_capped(void **state)
{
    (void)state;
    uint64_t now = w.wall_ms;
    queue_sm_set_wall(w.sm, now + 5);
    w.wall_ms = UINT64_MAX;
    world_pub(&w, 0, "from the future");
    assert_int_equal(w.id.ms, now + 5);
    queue_sm_set_wall(w.sm, now + 10);
    w.wall_ms = now + 7;
    world_pub(&w, 0, "honest");
    assert_int_equal(w.id.ms, now + 7);
}

/* An older release cannot decode these operations. If a newer one applied them, their checkpoints would differ. */
static void what_the_cluster_version_lacks_is_refused(void **state)
{
    (void)state;
    slice_t name = SLICE_LIT("g");
    struct buf publish = {0};
    queue_put_publish(&publish, 1);
    queue_put_item(&publish, &(struct publish_item){
                                 .topic = ONE, .trim_maxlen = UINT64_MAX, .body = name, .dedup = name, .user = 7});
    assert_true(body_is_authorized(&publish, QUEUE_OP_PUBLISH) && is_authorized(QUEUE_OP_RESET_FENCE, liar(), ONE));
    queue_sm_free(w.sm);
    w.sm = queue_sm_new(&(struct queue_sm_options){.hash_key = 5, .dedup_ms = 120000, .dedup_count = 1000});
    queue_sm_set_version(w.sm, FEATURE_SCOPED_IDS - 1);
    assert_false(body_is_authorized(&publish, QUEUE_OP_PUBLISH));
    assert_false(is_authorized(QUEUE_OP_RESET_FENCE, liar(), ONE));
    queue_sm_set_version(w.sm, FEATURE_ENGINE - 1);
    assert_false(is_authorized(QUEUE_OP_PURGE, liar(), ONE));
    buf_fini(&publish);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(authorization_of_every_kind, setup, teardown),
        cmocka_unit_test_setup_teardown(what_the_cluster_version_lacks_is_refused, setup, teardown),
        cmocka_unit_test_setup_teardown(stream_features_need_a_single_partition, setup, teardown),
        cmocka_unit_test(authorization_of_every_topic_kind),
        cmocka_unit_test_setup_teardown(future_timestamps_are_capped, setup, teardown),
        cmocka_unit_test_setup_teardown(claims_must_match_the_assignment, setup, teardown),
    };
    return cmocka_run_group_tests_name("queue_authorize", tests, NULL, NULL);
}
