/* Tests the streams that belong to keys in the queue machine: small streams, snapshots, flushing and adoption. */
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/legacy/replay/queue_keys.h"
#include "queue_world.h"
#include "utils/limits.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

enum { BODY_BYTES = 1000, SMALL_MESSAGES = SMALL_STREAM_BYTES / (BODY_BYTES + 13) };

static struct queue_world w;

static int setup(void **state)
{
    (void)state;
    world_init(&w);
    queue_sm_enable_key_streams(w.sm, true);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    world_fini(&w);
    return 0;
}

static void begin(void)
{
    queue_out_clear(&w.out);
    queue_sm_begin(w.sm, ++w.index, 1, w.time_ms, false, &w.out);
}

static void restore(void)
{
    world_restore(&w, 100);
    queue_sm_enable_key_streams(w.sm, true);
    queue_sm_check(w.sm);
}

static uint64_t create(void)
{
    uint64_t id = queue_sm_next_stream_id(w.sm);
    begin();
    queue_sm_create_stream(w.sm, id, SLICE_LIT("s"));
    queue_sm_end(w.sm);
    return id;
}

/* Appends a message whose bytes are all `fill`, in the older format that names the stream by its ID. */
static void append(uint64_t id, uint8_t fill, uint64_t maxlen)
{
    static uint8_t body[BODY_BYTES];
    memset(body, fill, sizeof body);
    world_begin(&w, QUEUE_OP_PUBLISH);
    queue_put_publish(&w.op, 1);
    queue_put_item(&w.op, &(struct publish_item){.topic = id, .trim_maxlen = maxlen, .body = {body, sizeof body}});
    world_apply(&w);
}

static int small_fill(uint64_t id, uint64_t offset)
{
    struct queue_appended m;
    return queue_sm_small_message(w.sm, id, offset, &m) ? m.body.ptr[BODY_BYTES - 1] : -1;
}

static void small_stream_spills_and_becomes_small_again(void **state)
{
    (void)state;
    uint64_t id = create();
    for (uint8_t i = 0; i < SMALL_MESSAGES; i++) {
        append(id, i, UINT64_MAX);
        assert_int_equal(w.out.n_appended, 0);
    }
    restore();
    assert_int_equal(small_fill(id, 7), 7);
    assert_true(queue_sm_stream_bytes(w.sm) > SMALL_MESSAGES * BODY_BYTES);

    append(id, SMALL_MESSAGES, UINT64_MAX);
    assert_int_equal(w.out.n_appended, SMALL_MESSAGES + 1);
    for (uint32_t i = 0; i <= SMALL_MESSAGES; i++) {
        assert_int_equal(w.out.appended[i].offset, i);
        assert_int_equal(w.out.appended[i].body.ptr[0], i);
    }
    restore();
    assert_false(queue_sm_stream_is_small(w.sm, id));
    assert_int_equal(queue_sm_stream_bytes(w.sm), STREAM_OVERHEAD_BYTES + 1);

    append(id, 0, 0);
    assert_true(queue_sm_stream_is_small(w.sm, id));
    assert_int_equal(w.out.trimmed[w.out.n_trimmed - 1].start, UINT64_MAX);
}

static void trimmed_stream_stays_small(void **state)
{
    (void)state;
    uint64_t id = create();
    for (uint8_t i = 0; i < 200; i++) {
        append(id, i, 3);
    }
    assert_int_equal(small_fill(id, 196), -1);
    assert_int_equal(small_fill(id, 197), 197);
}

static void snapshot_shows_the_streams_of_its_beginning(void **state)
{
    (void)state;
    uint64_t changed = create(), dropped = create(), renamed = create();
    append(changed, 1, UINT64_MAX);
    append(dropped, 2, UINT64_MAX);
    uint64_t hash = queue_sm_state_hash(w.sm);
    queue_sm_snapshot_begin(w.sm);
    append(changed, 3, 1);
    begin();
    queue_sm_drop_stream(w.sm, dropped);
    queue_sm_rename_stream(w.sm, renamed, SLICE_LIT("longer name"));
    queue_sm_end(w.sm);
    queue_sm_check(w.sm);

    struct buf snapshot = {0};
    while (!queue_sm_snapshot_step(w.sm, 64, &snapshot)) {
    }
    struct queue_sm *copy = queue_sm_new(&(struct queue_sm_options){.dedup_ms = 1000000, .dedup_count = 1000});
    assert_true(queue_sm_restore_piece(copy, buf_slice(&snapshot)) && queue_sm_restore_end(copy));
    queue_sm_check(copy);
    assert_int_equal(queue_sm_state_hash(copy), hash);
    queue_sm_free(copy);
    buf_fini(&snapshot);
}

static void flush_hides_all_streams_and_frees_them_in_steps(void **state)
{
    (void)state;
    uint64_t last = 0;
    for (uint32_t i = 0; i < 2 * LIMIT_DUE_PER_ENTRY + 1; i++) {
        last = create();
    }
    begin();
    queue_sm_flush_streams(w.sm);
    queue_sm_end(w.sm);
    assert_int_equal(queue_sm_stream_count(w.sm), LIMIT_DUE_PER_ENTRY + 1);
    assert_int_equal(queue_sm_stream_bytes(w.sm), 0);
    uint64_t survivor = create();
    restore();
    append(last, 0, UINT64_MAX);
    assert_int_equal(w.status[0], PUBLISH_NO_TOPIC);
    while (queue_sm_next_due_ms(w.sm) <= w.time_ms) {
        world_tick(&w, 1);
    }
    assert_int_equal(queue_sm_stream_count(w.sm), 1);
    assert_int_equal(queue_sm_topic_now(w.sm, survivor), survivor);
}

static void adopted_stream_takes_the_name_of_its_row(void **state)
{
    (void)state;
    struct topic_config config = {.partitions = 1, .stream = 1};
    queue_sm_enable_key_streams(w.sm, false);
    world_open(&w, 1, &config, 1);
    world_pub(&w, 0, "kept");
    queue_sm_enable_key_streams(w.sm, true);
    assert_int_equal(queue_sm_directory_streams(w.sm), 1);
    for (int first = 1; first >= 0; first--) {
        begin();
        assert_int_equal(queue_sm_adopt_stream(w.sm, WORLD_TOPIC, topic_renamed(WORLD_TOPIC), SLICE_LIT("new")), first);
        queue_sm_end(w.sm);
    }
    world_open(&w, 2, &config, 1); /* A late OPEN changes nothing. */
    restore();
    assert_int_equal(queue_sm_directory_streams(w.sm), 0);
    assert_int_equal(queue_sm_topic_without_key(w.sm, SLICE_LIT("new"), &config), topic_renamed(WORLD_TOPIC));
    assert_true(queue_sm_stream_is_used(w.sm, topic_renamed(WORLD_TOPIC)));
}

/* Opens an unattached stream as a request in the older format does, and gives its name to another stream, which is
 * either renamed or, as for COPY, created. Returns the status of a message that is then sent to the ID of the
 * unattached one. */
static enum publish_status publish_after_name_is_taken(bool used, bool renames)
{
    struct topic_config config = {.partitions = 1, .stream = 1};
    slice_t name;
    world_open(&w, 1, &config, 1);
    assert_true(queue_sm_topic(w.sm, WORLD_TOPIC, NULL, &name, NULL));
    struct buf own_name = {0};
    buf_append_slice(&own_name, name);
    if (used) {
        append(WORLD_TOPIC, 1, UINT64_MAX);
    }
    uint64_t id = renames ? create() : queue_sm_next_stream_id(w.sm);
    begin();
    if (renames) {
        queue_sm_rename_stream(w.sm, id, buf_slice(&own_name));
    } else {
        queue_sm_create_stream(w.sm, id, buf_slice(&own_name));
    }
    queue_sm_end(w.sm);
    queue_sm_check(w.sm);
    assert_int_equal(queue_sm_topic_without_key(w.sm, buf_slice(&own_name), &config),
                     queue_sm_topic_now(w.sm, WORLD_TOPIC));
    buf_fini(&own_name);
    assert_int_equal(queue_sm_topic_now(w.sm, id), renames ? topic_renamed(id) : id);
    append(WORLD_TOPIC, 2, UINT64_MAX);
    return w.status[0];
}

static void rename_replaces_an_unused_unattached_stream(void **state)
{
    (void)state;
    assert_int_equal(publish_after_name_is_taken(false, true), PUBLISH_NO_TOPIC);
    assert_int_equal(queue_sm_stream_count(w.sm), 1);
}

static void rename_keeps_the_messages_of_an_unattached_stream(void **state)
{
    (void)state;
    assert_int_equal(publish_after_name_is_taken(true, true), PUBLISH_NO_TOPIC);
    assert_int_equal(small_fill(WORLD_TOPIC, 0), 1);
}

static void copy_keeps_the_messages_of_an_unattached_stream(void **state)
{
    (void)state;
    assert_int_equal(publish_after_name_is_taken(true, false), PUBLISH_NO_TOPIC);
    assert_int_equal(small_fill(WORLD_TOPIC, 0), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(small_stream_spills_and_becomes_small_again, setup, teardown),
        cmocka_unit_test_setup_teardown(trimmed_stream_stays_small, setup, teardown),
        cmocka_unit_test_setup_teardown(snapshot_shows_the_streams_of_its_beginning, setup, teardown),
        cmocka_unit_test_setup_teardown(flush_hides_all_streams_and_frees_them_in_steps, setup, teardown),
        cmocka_unit_test_setup_teardown(adopted_stream_takes_the_name_of_its_row, setup, teardown),
        cmocka_unit_test_setup_teardown(rename_replaces_an_unused_unattached_stream, setup, teardown),
        cmocka_unit_test_setup_teardown(rename_keeps_the_messages_of_an_unattached_stream, setup, teardown),
        cmocka_unit_test_setup_teardown(copy_keeps_the_messages_of_an_unattached_stream, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
