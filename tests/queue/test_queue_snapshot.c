/* Tests snapshots of the queue state machine with its tables at their limits: no step does much of the work, and the
 * restored state is equal. test_queue_chaos.c checks that concurrent operations do not change a snapshot.
 * It also tests that the loaders refuse inconsistent streams, and accept unusual ones. */
#include "nodes/queue_node/machine/queue_snapshot.h" /* before stdio.h, which has a SEEK_END of its own */

#include "queue_full.h"
#include "queue_world.h"

#include "../state_machine/full.h"

enum { BATCH = 1000, BACKLOG = 1000 * 1000, ERASED = 200 * 1000, STEP_BYTES = 256 * 1024, SNAPSHOT_BYTES = 400 << 20 };

/* This test uses the production limits, except for two whose tables would take a minute to fill. */
static void no_step_is_long_at_the_limits(void **state)
{
    (void)state;
    uint64_t reached[BOUND_COUNT] = {0};
    struct bounds b = BOUNDS_DEFAULT;
    struct queue_full m;
    struct steps writing = {0}, reading = {0};
    struct buf snapshot = {0};
    b.reached = reached;
    b.max[BOUND_ORDERED] = BACKLOG;
    b.max[BOUND_ERASED] = ERASED;
    queue_full_init(&m, &b, BATCH);
    queue_full_fill(&m);
    struct queue_sm *twin = queue_full_machine(&b);
    uint64_t hash = queue_sm_state_hash(m.sm);
    /* Touch the buffer first, so that page faults are not timed. */
    memset(buf_reserve(&snapshot, SNAPSHOT_BYTES), 0, SNAPSHOT_BYTES);
    clock_t began = clock();
    queue_sm_snapshot_begin(m.sm);
    steps_add(&writing, began);
    steps_assert_small(&m.sm->snap_writer);
    for (bool done = false; !done;) {
        size_t before = snapshot.len;
        began = clock();
        done = queue_sm_snapshot_step(m.sm, STEP_BYTES, &snapshot);
        steps_add(&writing, began);
        steps_assert_small(&m.sm->snap_writer);
        assert_true(snapshot.len - before <= STEP_BYTES);
        uint64_t topic = FULL_DEAD + m.index % FULL_STREAM;
        queue_full_publish(&m, topic, 1, 0);
        if (topic != FULL_STREAM) {
            queue_full_claim(&m, topic, "late", 3, false);
        }
    }
    for (size_t at = 0; at < snapshot.len; at += STEP_BYTES) {
        size_t left = snapshot.len - at;
        began = clock();
        assert_true(queue_sm_restore_piece(twin, slice_of(snapshot.ptr + at, left < STEP_BYTES ? left : STEP_BYTES)));
        steps_add(&reading, began);
    }
    began = clock();
    assert_true(queue_sm_restore_end(twin));
    steps_add(&reading, began);
    assert_true(queue_sm_state_hash(twin) == hash);
    steps_print("writing", &writing);
    steps_print("reading", &reading);
    queue_full_fini(&m);
    queue_sm_free(twin);
    buf_fini(&snapshot);
}

static void begin(void *m)
{
    queue_sm_snapshot_begin(m);
}

static bool step(void *m, size_t max, struct buf *out)
{
    return queue_sm_snapshot_step(m, max, out);
}

static bool read_piece(void *m, slice_t piece)
{
    return queue_sm_restore_piece(m, piece);
}

static bool end(void *m)
{
    return queue_sm_restore_end(m);
}

static void full_tables_are_read_back(void **state)
{
    static const struct full_machine machine = {begin, step, read_piece, end};
    (void)state;
    for (uint64_t seed = 1; seed <= (full_size() ? 1 : FULL_SEEDS); seed++) {
        struct full f;
        struct queue_full q;
        full_begin(&f, seed);
        full_draw(&f, BOUND_PENDING, 1, 30);
        full_draw(&f, BOUND_DEAD, 1, 30);
        full_draw(&f, BOUND_DELAYED, 1, 20);
        full_draw(&f, BOUND_ERASED, 1, 20);
        full_draw(&f, BOUND_ORDERED, 31, 100);
        full_draw(&f, BOUND_CONSUMERS, 3, 10);
        full_draw(&f, BOUND_POSITIONS, 2, 6);
        full_draw(&f, BOUND_IDEM_ENTRIES, 1, 100);
        queue_full_init(&q, &f.bounds, f.production_size ? BATCH : 1);
        queue_full_fill(&q);
        struct queue_sm *copy = queue_full_machine(&f.bounds);
        full_copy(&f, &machine, q.sm, copy);
        queue_sm_check(copy);
        full_assert_same(&machine, q.sm, copy);
        queue_sm_free(copy);
        queue_full_fini(&q);
    }
}

/* A step visits a bounded number of objects. With this many small partitions, one ends right after a partition. */
static void a_step_may_end_between_partitions(void **state)
{
    (void)state;
    struct queue_full m;
    struct buf snapshot = {0};
    queue_full_init(&m, &BOUNDS_DEFAULT, 1);
    for (uint64_t id = 1; id <= 5000; id++) {
        queue_full_empty_topic(&m, id);
    }
    queue_sm_snapshot_begin(m.sm);
    uint32_t steps = 1;
    while (!queue_sm_snapshot_step(m.sm, SNAPSHOT_BYTES, &snapshot)) {
        steps++;
    }
    assert_true(steps > 2);
    struct queue_sm *copy = queue_full_machine(&BOUNDS_DEFAULT);
    assert_true(queue_sm_restore_piece(copy, buf_slice(&snapshot)));
    assert_true(queue_sm_restore_end(copy));
    assert_true(queue_sm_state_hash(copy) == queue_sm_state_hash(m.sm));
    queue_sm_free(copy);
    queue_full_fini(&m);
    buf_fini(&snapshot);
}

/* Creates a stream with two messages, and returns its partition. */
static struct partition *stream_of(struct queue_world *w, struct stream_id first, struct stream_id second)
{
    world_init(w);
    world_open(w, 1, &(struct topic_config){.stream = 1}, 1);
    for (int i = 0; i < 2; i++) {
        struct publish_item it = {.flags = MESSAGE_ID, .id = i == 0 ? first : second, .body = SLICE_LIT("m")};
        assert_int_equal(world_publish(w, &it), PUBLISH_OK);
    }
    return topic_find(w->sm, WORLD_TOPIC)->parts[0];
}

/* Asserts whether the state machine's snapshot is accepted. */
static void assert_accepted(struct queue_sm *sm, bool expected)
{
    struct buf snapshot = {0};
    struct queue_sm *copy = queue_full_machine(&BOUNDS_DEFAULT);
    queue_sm_snapshot_begin(sm);
    while (!queue_sm_snapshot_step(sm, STEP_BYTES, &snapshot)) {
    }
    assert_int_equal(queue_sm_restore_piece(copy, buf_slice(&snapshot)) && queue_sm_restore_end(copy), expected);
    queue_sm_free(copy);
    buf_fini(&snapshot);
}

static void inconsistent_streams_are_refused(void **state)
{
    enum { ABOVE_LAST_ID, ZERO_ID, REPEATED_ID, START_BELOW_FLOOR, IDS_BEYOND_END, OFFSET_OVERFLOW, FAULTS };
    (void)state;
    for (int fault = 0; fault < FAULTS; fault++) {
        struct queue_world w;
        struct partition *p = stream_of(&w, (struct stream_id){0, 1}, (struct stream_id){0, fault == ZERO_ID ? 2 : 5});
        struct id_block *b = *(struct id_block **)vec_last(&p->ids.blocks, sizeof b);
        assert_accepted(w.sm, true);
        if (fault == ABOVE_LAST_ID) {
            p->last_id.seq--;
        } else if (fault == ZERO_ID) {
            b->base.seq = b->run.seq = 0;
        } else if (fault == REPEATED_ID) {
            b->run = b->base;
        } else if (fault == START_BELOW_FLOOR) {
            p->floor++;
        } else {
            p->end = p->marks.len = 0;
            b->first = fault == OFFSET_OVERFLOW ? UINT64_MAX - 1 : 0;
            b->run_first = b->first + 1;
        }
        assert_accepted(w.sm, false);
        world_fini(&w);
    }
}

static void the_highest_sequence_number_is_accepted(void **state)
{
    (void)state;
    struct queue_world w;
    stream_of(&w, (struct stream_id){1, UINT64_MAX}, (struct stream_id){UINT64_MAX, UINT64_MAX});
    assert_accepted(w.sm, true);
    world_restore(&w, STEP_BYTES);
    world_fini(&w);
}

/* Deletes the last message, then both, and each time sets the lowest ID that XSETID allows. */
static void a_lowered_last_id_is_accepted(void **state)
{
    (void)state;
    struct queue_world w;
    struct partition *p = stream_of(&w, (struct stream_id){1, 0}, (struct stream_id){2, 0});
    for (uint64_t offset = 2; offset-- > 0;) {
        uint8_t bytes[sizeof offset];
        le64_put(bytes, offset);
        world_begin(&w, QUEUE_OP_ERASE);
        queue_put_erase(&w.op,
                        &(struct queue_erase){.topic = WORLD_TOPIC, .n = 1, .offsets = slice_of(bytes, sizeof bytes)});
        world_apply(&w);
        world_begin(&w, QUEUE_OP_SET_ID);
        queue_put_set_id(&w.op,
                         &(struct queue_set_id){.topic = WORLD_TOPIC, .id = part_lowest_last_id(p), .may_lower = true});
        world_apply(&w);
        assert_int_equal(p->last_id.ms, offset > 0 ? 2 : 0);
        assert_accepted(w.sm, true);
    }
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(inconsistent_streams_are_refused), cmocka_unit_test(the_highest_sequence_number_is_accepted),
        cmocka_unit_test(a_lowered_last_id_is_accepted),    cmocka_unit_test(a_step_may_end_between_partitions),
        cmocka_unit_test(full_tables_are_read_back),        cmocka_unit_test(no_step_is_long_at_the_limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
