/* Tests streams as keys: how the topic directory deletes, expires and renames them, and how the group that holds their
 * partition finds, lists and counts them. */
#include "queue_world.h" /* first: stdio.h has its own SEEK_END */
#include "topic_world.h"

#include "../utils/test.h"
#include "nodes/legacy/replay/queue_keys.h"
#include "stream_key_writer.h"
#include "test_cluster_version.h"
#include "utils/database.h"
#include "utils/hash_ring.h"

static struct topic_world w;
static struct queue_world q;

static int begin(void **state)
{
    (void)state;
    topic_world_init(&w);
    world_init(&q);
    return 0;
}

/* Checks that the state that a test left survives a snapshot, and frees it. */
static int end(void **state)
{
    (void)state;
    topic_world_restore(&w);
    topic_world_fini(&w);
    world_restore(&q, 100);
    world_fini(&q);
    return 0;
}

/* --- The topic directory */

static const struct topic_config STREAM = {.partitions = 1, .stream = 1};

static uint64_t stream(const char *name)
{
    topic_world_begin(&w, TOPIC_OP_CREATE);
    topic_put_create(&w.op, &(struct topic_create){.name = slice_str(name), .maybe = true, .config = STREAM});
    topic_world_apply(&w);
    return w.row.id;
}

static bool exists(const char *name)
{
    struct topic_row row;
    return topics_find(w.t, slice_str(name), &row);
}

static uint64_t delete_two(uint64_t a, uint64_t b)
{
    const uint64_t both[] = {a, b};
    topic_world_begin(&w, TOPIC_OP_END);
    topic_put_end(&w.op, both, 2);
    topic_world_apply(&w);
    return w.value;
}

static enum expired expire(uint64_t topic, uint8_t flags, uint64_t ms)
{
    topic_world_begin(&w, TOPIC_OP_EXPIRE);
    topic_put_expire(&w.op,
                     &(struct topic_expire){.topic = topic, .flags = flags, .left_ms = ms, .unix_ms = 1000000 + ms});
    topic_world_apply(&w);
    return (enum expired)w.value;
}

static enum topic_code rename_as(uint64_t topic, const char *to, bool only_new, uint64_t instead)
{
    topic_world_begin(&w, TOPIC_OP_RENAME);
    topic_put_rename(&w.op, topic, slice_str(to), only_new, instead);
    topic_world_apply(&w);
    return w.code;
}

static void only_streams_are_deleted_as_keys(void **state)
{
    (void)state;
    uint64_t a = stream("a"), b = stream("b"), topic = topic_world_create(&w, "t", 1);
    assert_int_equal(delete_two(a, topic), 1);
    assert_true(!exists("a") && exists("b") && exists("t"));
    assert_int_equal(delete_two(a, b), 1);
    assert_int_equal(expire(topic, 0, 1), EXPIRE_NONE);
    assert_int_equal(rename_as(topic, "u", false, 0), TOPIC_UNKNOWN);
}

static void a_stream_expires(void **state)
{
    (void)state;
    uint64_t a = stream("a"), b = stream("b"), left, unix_ms;
    assert_int_equal(expire(a, 0, 100), EXPIRE_SET);
    assert_int_equal(expire(b, 0, 100), EXPIRE_SET);
    assert_int_equal(expire(b, EXPIRE_NEVER, 0), EXPIRE_SET);
    assert_int_equal(expire(b, EXPIRE_NEVER, 0), EXPIRE_REFUSED);
    assert_true(topics_expiry(w.t, a, w.time_ms + 40, &left, &unix_ms) && left == 60 && unix_ms == 1000100);
    assert_false(topics_expiry(w.t, b, w.time_ms, &left, &unix_ms));
    assert_true(topics_next_due_ms(w.t) <= w.time_ms + 100);
    topic_world_restore(&w);
    topic_world_tick(&w, 99);
    assert_true(exists("a"));
    topic_world_tick(&w, 1);
    assert_true(!exists("a") && exists("b"));
    assert_int_equal(expire(b, 0, 0), EXPIRE_GONE);
    assert_false(exists("b"));
}

static void conditions_are_those_of_redis(void **state)
{
    (void)state;
    static const struct {
        uint8_t flags;
        enum expired never, shorter, longer;
    } rows[] = {
        /* The columns are the results for a stream without a TTL, and for a new TTL below and above an existing 1,000
         * ms. */
        {EXPIRE_NX, EXPIRE_SET, EXPIRE_REFUSED, EXPIRE_REFUSED},
        {EXPIRE_XX, EXPIRE_REFUSED, EXPIRE_SET, EXPIRE_SET},
        {EXPIRE_GT, EXPIRE_REFUSED, EXPIRE_REFUSED, EXPIRE_SET},
        {EXPIRE_LT, EXPIRE_SET, EXPIRE_SET, EXPIRE_REFUSED},
    };
    uint64_t a = stream("a");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        expire(a, EXPIRE_NEVER, 0);
        assert_int_equal(expire(a, rows[i].flags, 500), rows[i].never);
        expire(a, 0, 1000);
        assert_int_equal(expire(a, rows[i].flags, 500), rows[i].shorter);
        expire(a, 0, 1000);
        assert_int_equal(expire(a, rows[i].flags, 2000), rows[i].longer);
    }
}

/* A delete by a stale topic ID has no effect. This happens when it loses a race with another delete or with a
 * rename. */
static void a_stale_id_deletes_nothing(void **state)
{
    (void)state;
    uint64_t a = stream("{x}a"), b = stream("{x}b");
    assert_int_equal(delete_two(a, a), 1);
    assert_int_equal(delete_two(a, a), 0);
    assert_int_equal(rename_as(b, "{x}c", false, 0), TOPIC_DONE);
    assert_true(delete_two(b, b) == 0 && exists("{x}c"));
    assert_int_equal(expire(b, 0, 1), EXPIRE_NONE);
}

static void a_renamed_stream_has_another_id_and_the_same_root(void **state)
{
    (void)state;
    uint64_t a = stream("{x}a"), b = stream("{x}b"), c = stream("{x}c");
    expire(a, 0, 100);
    assert_int_equal(rename_as(a, "{x}b", false, 0), TOPIC_DONE);
    assert_int_equal(w.value, b);
    assert_true(w.row.id != a && topic_root(w.row.id) == a && w.row.version == w.index &&
                slice_eq(w.row.name, SLICE_LIT("{x}b")));
    assert_true(!exists("{x}a") && exists("{x}b"));
    uint64_t now = w.row.id, left, unix_ms;
    assert_true(topics_expiry(w.t, now, w.time_ms, &left, &unix_ms) && left == 100);
    assert_int_equal(rename_as(a, "{x}d", false, 0), TOPIC_UNKNOWN); /* The stream's former ID is unknown. */
    assert_int_equal(rename_as(now, "{x}c", true, 0), TOPIC_EXISTS);
    assert_int_equal(rename_as(now, "{x}c", true, c), TOPIC_DONE);
    assert_int_equal(w.value, c);
    topic_world_create(&w, "{x}t", 1);
    assert_int_equal(rename_as(w.row.id, "{x}t", false, 0), TOPIC_UNKNOWN);
    assert_int_equal(rename_as(topic_renamed(now), "{x}t", false, 0), TOPIC_EXISTS);
    const char *elsewhere =
        name_group(SLICE_LIT("{y}"), TOPIC_WORLD_GROUPS) != name_group(SLICE_LIT("{x}"), TOPIC_WORLD_GROUPS) ? "{y}"
                                                                                                             : "{z}";
    assert_int_equal(rename_as(topic_renamed(now), elsewhere, false, 0), TOPIC_BAD_CHANGE);
}

/* --- The group that holds a stream's partition */

static void open_named(uint64_t id, uint64_t version, const char *name)
{
    static const uint8_t parts[4] = {0};
    world_begin(&q, QUEUE_OP_OPEN);
    queue_put_open(&q.op, &(struct queue_open){.topic = id,
                                               .version = version,
                                               .name = slice_str(name),
                                               .config = STREAM,
                                               .n_parts = 1,
                                               .parts = slice_of(parts, 4)});
    world_apply(&q);
}

static enum publish_status add(uint64_t id)
{
    world_begin(&q, QUEUE_OP_PUBLISH);
    queue_put_publish(&q.op, 1);
    queue_put_item(&q.op, &(struct publish_item){.topic = id, .trim_maxlen = UINT64_MAX, .body = SLICE_LIT("x")});
    world_apply(&q);
    return (enum publish_status)q.status[0];
}

static uint64_t key(const char *name)
{
    struct stream_key k = {0};
    return queue_sm_key(q.sm, slice_str(name), &k) ? k.id : 0;
}

static void a_stream_is_a_key_once_it_was_used(void **state)
{
    (void)state;
    open_named(20, 20, "a");
    open_named(21, 21, "b");
    assert_true(key("a") == 0 && queue_sm_key_count(q.sm, 0) == 0);
    assert_int_equal(add(20), PUBLISH_OK);
    assert_true(key("a") == 20 && queue_sm_key_count(q.sm, 0) == 1);
    world_begin(&q, QUEUE_OP_GROUP);
    queue_put_group(&q.op, &(struct queue_group){
                               .topic = 21, .group = SLICE_LIT("g"), .action = GROUP_CREATE, .start = SEEK_BEGIN});
    world_apply(&q);
    assert_true(key("b") == 21 && queue_sm_key_count(q.sm, 0) == 2);
    world_restore(&q, 64);
    assert_true(key("a") == 20 && key("b") == 21 && queue_sm_key_count(q.sm, 0) == 2);
    world_begin(&q, QUEUE_OP_DROP);
    queue_put_drop(&q.op, 20);
    queue_put_drop(&q.op, 21);
    world_apply(&q);
    assert_true(key("a") == 0 && key("b") == 0 && queue_sm_key_count(q.sm, 0) == 0);
}

static bool was_reported(const char *name)
{
    struct reader r = reader_of(buf_slice(&q.out.keys));
    return reader_left(&r) > 0 && slice_eq(reader_bytes(&r), slice_str(name)) && reader_done(&r);
}

static void created_and_removed_keys_are_reported(void **state)
{
    (void)state;
    uint64_t now = topic_renamed(20);
    open_named(20, 20, "a");
    assert_int_equal(q.out.keys.len, 0);
    add(20);
    assert_true(was_reported("a"));
    add(20);
    assert_int_equal(q.out.keys.len, 0);
    open_named(now, 30, "b");
    struct reader r = reader_of(buf_slice(&q.out.keys));
    assert_true(slice_eq(reader_bytes(&r), SLICE_LIT("a")) && slice_eq(reader_bytes(&r), SLICE_LIT("b")) &&
                reader_done(&r));
    world_begin(&q, QUEUE_OP_DROP);
    queue_put_drop(&q.op, now);
    world_apply(&q);
    assert_true(was_reported("b"));
}

/* Returns true if a transaction passes validation that adds an entry to stream `id`, or acknowledges one. */
static bool transaction_is_valid(uint64_t id, enum queue_op_kind kind)
{
    struct buf all = {0}, op = {0}, why = {0};
    queue_put_head(&op, &(struct queue_head){.kind = kind});
    if (kind == QUEUE_OP_PUBLISH) {
        queue_put_publish(&op, 1);
        queue_put_item(&op, &(struct publish_item){.topic = id, .trim_maxlen = UINT64_MAX, .body = SLICE_LIT("x")});
    } else {
        queue_put_settle(&op, id, SLICE_LIT("g"), 1);
        queue_put_settle_item(&op, &(struct settle_item){.kind = SETTLE_ACK, .by_id = true, .id = {1, 1}});
    }
    queue_txn_add(&all, buf_slice(&op));
    bool valid = queue_sm_validate(q.sm, buf_slice(&all), &why);
    assert_true(valid || (why.len > 8 && memcmp(why.ptr, "-NOTOPIC", 8) == 0));
    buf_fini(&all);
    buf_fini(&op);
    buf_fini(&why);
    return valid;
}

static void the_newest_of_a_name_counts(void **state)
{
    (void)state;
    open_named(20, 20, "a");
    add(20);
    open_named(30, 30, "a"); /* Topic 20 was deleted, but its DROP has not reached this group yet. */
    assert_int_equal(key("a"), 0);
    assert_int_equal(add(20), PUBLISH_NO_TOPIC); /* This comes from a node that still uses the old ID. */
    assert_false(transaction_is_valid(20, QUEUE_OP_PUBLISH) || transaction_is_valid(20, QUEUE_OP_SETTLE));
    assert_true(transaction_is_valid(30, QUEUE_OP_PUBLISH) && transaction_is_valid(30, QUEUE_OP_SETTLE));
    add(30);
    assert_true(key("a") == 30 && queue_sm_key_count(q.sm, 0) == 1);
    world_begin(&q, QUEUE_OP_DROP);
    queue_put_drop(&q.op, 20);
    world_apply(&q);
    assert_int_equal(key("a"), 30);
}

static void a_former_id_drops_nothing(void **state)
{
    (void)state;
    open_named(20, 20, "a");
    add(20);
    open_named(topic_renamed(20), 25, "b");
    world_begin(&q, QUEUE_OP_DROP);
    queue_put_drop(&q.op, 20);
    world_apply(&q);
    assert_int_equal(key("b"), topic_renamed(20));
    assert_int_equal(add(topic_renamed(20)), PUBLISH_OK);
}

/* PBFT replicas compare their snapshots, and each writes its own at a different pace. */
static void a_rename_changes_no_snapshot_that_has_begun(void **state)
{
    (void)state;
    struct buf before = {0}, meanwhile = {0};
    open_named(20, 20, "a");
    open_named(21, 21, "c");
    add(20);
    add(21);
    queue_sm_snapshot_begin(q.sm);
    while (!queue_sm_snapshot_step(q.sm, 16, &before)) {
    }
    queue_sm_snapshot_begin(q.sm);
    assert_false(queue_sm_snapshot_step(q.sm, 1, &meanwhile));
    open_named(topic_renamed(20), 25, "b");
    while (!queue_sm_snapshot_step(q.sm, 16, &meanwhile)) {
    }
    assert_true(slice_eq(buf_slice(&before), buf_slice(&meanwhile)));
    buf_fini(&before);
    buf_fini(&meanwhile);
}

static void nobody_finds_a_renamed_stream_by_its_former_id(void **state)
{
    (void)state;
    uint64_t now = topic_renamed(20);
    open_named(20, 20, "a");
    open_named(25, 25, "b");
    add(20);
    add(25);
    open_named(now, 40, "b");
    assert_true(key("a") == 0 && key("b") == now && queue_sm_key_count(q.sm, 0) == 1);
    assert_int_equal(add(20), PUBLISH_NO_TOPIC);
    assert_int_equal(add(25), PUBLISH_NO_TOPIC);
    assert_int_equal(add(now), PUBLISH_OK);
    assert_int_equal(q.offset, 1);
    assert_true(queue_sm_needs(q.sm, 20, 0, 0, 1) && queue_sm_topic_now(q.sm, 20) == now);
    open_named(20, 20, "a"); /* A delayed OPEN arrives with the former ID. */
    assert_int_equal(key("a"), 0);
    world_restore(&q, 64);
    assert_int_equal(key("b"), now);
}

#define T(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    static const struct CMUnitTest tests[] = {
        T(only_streams_are_deleted_as_keys),
        T(a_stream_expires),
        T(conditions_are_those_of_redis),
        T(a_renamed_stream_has_another_id_and_the_same_root),
        T(a_stream_is_a_key_once_it_was_used),
        T(created_and_removed_keys_are_reported),
        T(the_newest_of_a_name_counts),
        T(a_stale_id_deletes_nothing),
        T(a_former_id_drops_nothing),
        T(a_rename_changes_no_snapshot_that_has_begun),
        T(nobody_finds_a_renamed_stream_by_its_former_id),
    };
    if (test_cluster_version() < FEATURE_STREAM_KEYS) {
        return 77; /* Skip the test: streams are not keys at this cluster version. */
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
