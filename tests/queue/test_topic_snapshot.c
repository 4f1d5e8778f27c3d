/* Tests snapshots of the topic directory with every table at its limit: no step does much of the work, and the restored
 * copy writes the same bytes. test_topic_chaos.c checks that concurrent operations do not change a snapshot. */
#include "topic_world.h" /* before stdio.h, which has a SEEK_END of its own */

#include "nodes/queue_node/machine/topics_internal.h"

#include "../state_machine/steps.h"

#include <stdlib.h>

enum { STEP_BYTES = 256 * 1024, SNAPSHOT_BYTES = 100 << 20, NODES_GROUPS = 4, JOINS = 100 };

struct table {
    struct topics *t;
    struct topics_out out;
    struct buf op;
    uint64_t index, seq;
};

static struct topics *empty(uint64_t hash_key)
{
    return topics_new(&(struct topics_options){
        .groups = NODES_GROUPS, .hash_key = hash_key, .dedup_ms = LIMIT_IDEM_MS, .dedup_count = LIMIT_IDEM_ENTRIES});
}

static void begin(struct table *x, enum topic_op_kind kind)
{
    buf_clear(&x->op);
    topic_put_head(&x->op, &(struct topic_head){kind, {2, ++x->seq}, 1});
}

static void apply(struct table *x)
{
    topics_out_clear(&x->out);
    topics_apply(x->t, ++x->index, 1, 1000, buf_slice(&x->op), &x->out);
    assert_int_equal(x->out.n_results, 1);
    assert_int_equal(x->out.replies.ptr[0], TOPIC_DONE);
}

static uint64_t create(struct table *x, uint32_t number, uint32_t partitions)
{
    char name[32];
    snprintf(name, sizeof name, "topic %u", number);
    begin(x, TOPIC_OP_CREATE);
    topic_put_create(&x->op, &(struct topic_create){.name = slice_str(name), .config = topic_world_config(partitions)});
    apply(x);
    return x->index;
}

static void join(struct table *x, uint64_t topic, uint32_t group, uint32_t first, uint32_t n)
{
    char name[32], consumer[32];
    snprintf(name, sizeof name, "group %u", group);
    begin(x, TOPIC_OP_JOIN);
    topic_put_join(&x->op, n);
    for (uint32_t i = first; i < first + n; i++) {
        snprintf(consumer, sizeof consumer, "consumer %u", i);
        topic_put_join_item(&x->op,
                            &(struct topic_join){topic, slice_str(name), slice_str(consumer), LIMIT_TTL_MS_MAX, 3});
    }
    apply(x);
}

/* Creates the maximum number of topics, of consumer groups in one topic, and of members in one group, which also fills
 * the deduplication table. Returns the ID of the topic that has the groups. */
static uint64_t fill(struct table *x)
{
    uint64_t wide = create(x, 0, LIMIT_PARTITIONS);
    for (uint32_t i = 1; i < LIMIT_TOPICS; i++) {
        create(x, i, 1);
    }
    for (uint32_t i = 0; i < LIMIT_GROUPS_PER_TOPIC; i++) {
        join(x, wide, i, 0, 1);
    }
    for (uint32_t i = 0; i < LIMIT_MEMBERS_PER_GROUP; i += JOINS) {
        join(x, wide, 0, i, JOINS);
    }
    return wide;
}

static void write_all(struct table *x, uint64_t wide, struct buf *out)
{
    struct steps writing = {0};
    clock_t began = clock();
    topics_snapshot_begin(x->t);
    steps_add(&writing, began);
    steps_assert_small(&x->t->snap_writer);
    for (bool done = false; !done;) {
        size_t before = out->len;
        began = clock();
        done = topics_snapshot_step(x->t, STEP_BYTES, out);
        steps_add(&writing, began);
        steps_assert_small(&x->t->snap_writer);
        assert_true(out->len - before <= STEP_BYTES);
        if (wide != 0) {
            join(x, wide, (uint32_t)(x->index % LIMIT_GROUPS_PER_TOPIC), 0, 1);
        }
    }
    steps_print("writing", &writing);
}

static void read_all(struct topics *t, slice_t bytes)
{
    struct steps reading = {0};
    for (size_t at = 0; at < bytes.len; at += STEP_BYTES) {
        size_t left = bytes.len - at;
        clock_t began = clock();
        assert_true(topics_restore_piece(t, slice_of(bytes.ptr + at, left < STEP_BYTES ? left : STEP_BYTES)));
        steps_add(&reading, began);
    }
    clock_t began = clock();
    assert_true(topics_restore_end(t));
    steps_add(&reading, began);
    steps_print("reading", &reading);
}

static void no_step_is_long_at_the_limits(void **state)
{
    (void)state;
    struct table x = {.t = empty(5)}, twin = {.t = empty(6)};
    struct buf snapshot = {0}, again = {0};
    uint64_t wide = fill(&x), hash = topics_state_hash(x.t);
    struct topics_stats s;
    topics_stats(x.t, &s);
    assert_true(s.topics == LIMIT_TOPICS && s.groups == LIMIT_GROUPS_PER_TOPIC &&
                s.members == LIMIT_MEMBERS_PER_GROUP + LIMIT_GROUPS_PER_TOPIC - 1);
    /* Touch the buffers first, so that page faults are not timed. */
    memset(buf_reserve(&snapshot, SNAPSHOT_BYTES), 0, SNAPSHOT_BYTES);
    memset(buf_reserve(&again, SNAPSHOT_BYTES), 0, SNAPSHOT_BYTES);
    write_all(&x, wide, &snapshot);
    read_all(twin.t, buf_slice(&snapshot));
    topics_check(twin.t);
    assert_true(topics_state_hash(twin.t) == hash);
    write_all(&twin, 0, &again);
    assert_true(slice_eq(buf_slice(&snapshot), buf_slice(&again)));
    topics_free(x.t);
    topics_free(twin.t);
    topics_out_fini(&x.out);
    buf_fini(&x.op);
    buf_fini(&snapshot);
    buf_fini(&again);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_step_is_long_at_the_limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
