/* Tests that all operations agree on which messages are stored. Two machines get the same random operations, but only
 * one of them gets the claims that deliver nothing. Both must store the same messages, and a consumer group must
 * receive exactly those from the target of its seek on, and the earlier ones that the seek has spared.
 *
 * test_queue_stored [LAST_SEED [FIRST_SEED]] */
#include "queue_world.h"

#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/queue_jobs.h"
#include "nodes/queue_node/machine/queue_stored.h"
#include "utils/prng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

enum { STEPS = 120, MESSAGES = 63, GROUPS = 2, DELAY_MS = 400, FOR_EVER_MS = 1000000 };
enum policy { UNTIL_FINISHED, BY_AGE, BY_SIZE, ALTERED, POLICIES };

static const char *const NAMES[GROUPS] = {"a", "b"};
static uint64_t first_seed = 1, last_seed = 200;

struct run {
    struct queue_world w;
    struct prng prng;
    struct topic_config config;
    struct receipt receipts[GROUPS][MESSAGES + 1];
    struct stream_id ids[MESSAGES];
    uint64_t due_ms[MESSAGES];
    uint64_t end;
    enum policy policy;
    bool has_priorities;
};

static uint32_t below(struct run *r, uint64_t n)
{
    return (uint32_t)prng_below(&r->prng, n);
}

/* Returns the stored offsets as a bit set, after checking that the count and the search by ID agree with it. */
static uint64_t stored(struct run *r)
{
    uint64_t set = 0;
    for (uint64_t offset = 0; offset < r->end; offset++) {
        if (!queue_sm_deleted(r->w.sm, WORLD_TOPIC, 0, offset)) {
            set |= UINT64_C(1) << offset;
            assert_int_equal(queue_sm_find_id(r->w.sm, WORLD_TOPIC, 0, r->ids[offset]), offset);
        }
    }
    struct partition_info p = world_part(&r->w, 0);
    assert_int_equal(p.end - p.start - p.deleted, __builtin_popcountll(set));
    return set;
}

/* Returns the delivered offsets as a bit set. */
static uint64_t claim(struct run *r, uint32_t group, uint32_t count)
{
    uint64_t set = 0;
    /* A claim can free a key after it has looked for available messages. Its leader then proposes it again. */
    for (int attempt = 0; attempt < 2 && count > 0; attempt++, count -= r->w.n) {
        for (uint32_t i = world_claim(&r->w, NAMES[group], "c", 0, 1, count); i-- > 0;) {
            struct receipt receipt = r->w.got[i].receipt;
            assert_true(r->due_ms[receipt.offset] <= r->w.time_ms);
            r->receipts[group][receipt.offset] = receipt;
            set |= UINT64_C(1) << receipt.offset;
        }
    }
    return set;
}

static void publish(struct run *r)
{
    struct publish_item it = {.body = SLICE_LIT("xxxx"), .key_hash = below(r, 4)};
    it.delay_ms = below(r, 2) > 0 ? below(r, DELAY_MS) : 0;
    it.priority = r->has_priorities ? (uint8_t)below(r, PRIORITIES) : 0;
    assert_int_equal(world_publish(&r->w, &it), PUBLISH_OK);
    r->due_ms[r->end] = r->w.time_ms + it.delay_ms;
    r->ids[r->end++] = r->w.id;
}

static void seek(struct run *r, uint32_t group, uint64_t offset)
{
    struct queue_seek o = {WORLD_TOPIC, 0, slice_str(NAMES[group]), SEEK_OFFSET, .offset = offset};
    if (offset > 0 && below(r, 2) == 0) {
        o.to = SEEK_ID;
        o.id = r->ids[offset - 1];
    }
    uint64_t before = stored(r);
    world_begin(&r->w, QUEUE_OP_REDRIVE); /* A seek leaves most of the consumer group's own dead letters alone. */
    queue_put_redrive(&r->w.op, &(struct queue_redrive){WORLD_TOPIC, o.group, MESSAGES});
    world_apply(&r->w);
    world_begin(&r->w, QUEUE_OP_SEEK);
    queue_put_seek(&r->w.op, &o);
    world_apply(&r->w);
    assert_int_equal(stored(r) >> offset, before >> offset);
}

static void set_max_age(struct run *r, uint64_t max_age_ms)
{
    r->config.max_age_ms = max_age_ms;
    world_open(&r->w, r->w.index + 1, &r->config, 1);
}

static void administer(struct run *r, uint32_t group, uint64_t offset)
{
    struct queue_world *w = &r->w;
    uint32_t choice = below(r, 12);
    uint8_t message[12] = {0};
    le64_put(message + 4, offset);
    if (choice < 6) {
        world_begin(w, QUEUE_OP_GROUP);
        queue_put_group(&w->op, &(struct queue_group){.topic = WORLD_TOPIC,
                                                      .group = slice_str(NAMES[group]),
                                                      .action = GROUP_DESTROY,
                                                      .start = SEEK_BEGIN});
    } else if (choice < 11) {
        world_begin(w, QUEUE_OP_CONTROL);
        queue_put_control(&w->op, &(struct queue_control){.topic = WORLD_TOPIC,
                                                          .action = CONTROL_CANCEL,
                                                          .messages = slice_of(message, sizeof message)});
    } else {
        world_begin(w, QUEUE_OP_TRIM);
        queue_put_trim(&w->op, &(struct queue_trim){WORLD_TOPIC, 0, offset});
    }
    world_apply(w);
}

static void step(struct run *r)
{
    uint32_t group = below(r, GROUPS), choice = below(r, 24);
    uint64_t offset = r->end - below(r, (r->end < 8 ? r->end : 8) + 1);
    if (choice < 6 && r->end < MESSAGES) {
        publish(r);
    } else if (choice < 14) {
        world_ack(&r->w, NAMES[group], r->receipts[group][offset]);
    } else if (choice < 16) {
        world_nack(&r->w, NAMES[group], r->receipts[group][offset], below(r, 3), 30);
    } else if (choice < 20) {
        world_tick(&r->w, below(r, 100));
    } else if (choice < 22) {
        administer(r, group, offset);
    } else if (choice < 23) {
        seek(r, group, offset);
    } else if (r->policy == ALTERED) {
        set_max_age(r, FOR_EVER_MS - r->config.max_age_ms);
    }
}

/* Takes a step while a snapshot is being written, which must not show that step. */
static void step_during_snapshot(struct run *r)
{
    struct buf snapshots[2] = {{0}};
    for (int k = 0; k < 2; k++) {
        queue_sm_snapshot_begin(r->w.sm);
        bool is_done = false;
        for (uint64_t i = r->w.index % 20; i > 0 && !is_done; i--) {
            is_done = queue_sm_snapshot_step(r->w.sm, 100, &snapshots[k]);
        }
        if (k == 1) {
            step(r);
        }
        while (!is_done) {
            is_done = queue_sm_snapshot_step(r->w.sm, 10000, &snapshots[k]);
        }
    }
    assert_true(slice_eq(buf_slice(&snapshots[0]), buf_slice(&snapshots[1])));
    buf_fini(&snapshots[0]);
    buf_fini(&snapshots[1]);
}

static void check_replay(struct run *r)
{
    uint64_t from = below(r, r->end + 1), expected = stored(r) >> from << from, received = 0;
    seek(r, 0, from);
    const struct position *pos =
        position_find(r->w.sm, topic_part(topic_find(r->w.sm, WORLD_TOPIC), 0), slice_str(NAMES[0]));
    for (uint64_t offset = 0; offset < from; offset++) {
        expected |= (uint64_t)(position_has_unfinished(pos, offset) && stored(r) >> offset & 1) << offset;
    }
    r->config.retention_bytes = 0;
    set_max_age(r, 0);
    world_tick(&r->w, DELAY_MS);
    world_tick(&r->w, DELAY_MS);
    for (uint64_t one; (one = claim(r, 0, 1)) != 0; received |= one) {
        assert_int_equal(received & one, 0);
        assert_int_equal(world_ack(&r->w, NAMES[0], r->w.got[0].receipt), SETTLE_OK);
    }
    assert_int_equal(received, expected);
}

static void compare(uint64_t seed)
{
    static struct run runs[2];
    struct run *idle = &runs[0], *polled = &runs[1];
    struct prng polls;
    prng_init(&polls, ~seed);
    for (struct run *r = runs; r < runs + 2; r++) {
        *r = (struct run){.has_priorities = seed & 2, .policy = seed / 4 % POLICIES};
        r->config = (struct topic_config){
            .visibility_ms = 200, .ordered = seed & 1, .retention_bytes = r->policy == BY_SIZE ? 24 : 0};
        prng_init(&r->prng, seed);
        world_init(&r->w);
        set_max_age(r, r->policy == BY_AGE ? 160 : 0);
    }
    for (int i = 0; i < STEPS; i++) {
        step(idle);
        step_during_snapshot(polled);
        uint32_t group = (uint32_t)prng_below(&polls, UINT64_C(3) * GROUPS), count = i % 2 == 0 ? MESSAGES : 1;
        if (group < GROUPS) {
            bool exists = queue_sm_group(idle->w.sm, WORLD_TOPIC, 0, slice_str(NAMES[group]), &(struct group_info){0});
            count = idle->config.ordered && idle->has_priorities ? MESSAGES : count;
            uint64_t delivered = claim(polled, group, count);
            if ((delivered != 0 || !exists) && claim(idle, group, count) != delivered) {
                fail_msg("seed %d, step %d: the deliveries differ", (int)seed, i);
            }
        }
        if (stored(idle) != stored(polled)) {
            fail_msg("seed %d, step %d, operation %d: %lx is stored, and %lx after empty polls", (int)seed, i,
                     idle->w.op.ptr[0], stored(idle), stored(polled));
        }
        if (i % 11 == 0) {
            world_restore(&polled->w, 500);
        }
    }
    for (struct run *r = runs; r < runs + 2; r++) {
        check_replay(r);
        world_fini(&r->w);
    }
}

static void test_empty_polls_and_replays_keep_the_stored_messages(void **state)
{
    (void)state;
    for (uint64_t seed = first_seed; seed <= last_seed; seed++) {
        compare(seed);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_empty_polls_and_replays_keep_the_stored_messages)};
    last_seed = argc > 1 ? strtoull(argv[1], NULL, 10) : last_seed;
    first_seed = argc > 2 ? strtoull(argv[2], NULL, 10) : first_seed;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
