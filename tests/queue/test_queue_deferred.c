/* A deferred message must behave exactly like the pend that it replaces. Two machines get the same random operations.
 * One stays at cluster version 9, which has only pends, and the other is upgraded at some point and often restored.
 *
 * test_queue_deferred [SEEDS] */
#include "queue_world.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/queue_node/machine/queue_readiness.h"
#include "utils/prng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

enum { OLD_VERSION = 9, STEPS = 400, GROUPS = 3, RECEIPTS = 8 };

static const char *const NAMES[GROUPS] = {"a", "b", "c"};
static uint64_t seeds = 60;

struct run {
    struct queue_world w;
    struct prng prng;
    struct receipt receipts[GROUPS][RECEIPTS];
    bool has_priorities;
};

static uint32_t below(struct run *r, uint64_t n)
{
    return (uint32_t)prng_below(&r->prng, n);
}

static void publish(struct run *r)
{
    struct publish_item it = {.trim_maxlen = UINT64_MAX, .body = SLICE_LIT("x"), .key_hash = below(r, 12)};
    it.delay_ms = below(r, 3) > 0 ? below(r, 400) : 0;
    it.priority = r->has_priorities ? (uint8_t)below(r, LIMIT_PRIORITY + 1) : 0;
    world_publish(&r->w, &it);
}

static void administer(struct run *r, slice_t group)
{
    struct queue_world *w = &r->w;
    uint64_t offset = below(r, world_part(w, 0).end + 1);
    uint32_t choice = below(r, 16);
    if (choice < 7) {
        world_begin(w, QUEUE_OP_SEEK);
        queue_put_seek(&w->op, &(struct queue_seek){WORLD_TOPIC, 0, group, SEEK_BEGIN + choice % 3, .offset = offset});
    } else if (choice < 10) {
        world_begin(w, QUEUE_OP_GROUP);
        queue_put_group(
            &w->op,
            &(struct queue_group){.topic = WORLD_TOPIC, .group = group, .action = GROUP_DESTROY, .start = SEEK_BEGIN});
    } else if (choice < 14) {
        world_begin(w, QUEUE_OP_REDRIVE);
        queue_put_redrive(&w->op, &(struct queue_redrive){WORLD_TOPIC, group, 2});
    } else {
        world_begin(w, choice == 14 ? QUEUE_OP_TRIM : QUEUE_OP_PURGE);
        queue_put_trim(&w->op, &(struct queue_trim){WORLD_TOPIC, 0, offset});
    }
    world_apply(w);
}

static void step(struct run *r)
{
    uint32_t group = below(r, GROUPS), choice = below(r, 20);
    struct receipt receipt = r->receipts[group][below(r, RECEIPTS)];
    if (choice < 4) {
        publish(r);
    } else if (choice < 10) {
        for (uint32_t i = world_claim(&r->w, NAMES[group], "c", 0, 1, 1 + below(r, 4)); i-- > 0;) {
            r->receipts[group][below(r, RECEIPTS)] = r->w.got[i].receipt;
        }
    } else if (choice < 15) {
        world_ack(&r->w, NAMES[group], receipt);
    } else if (choice < 17) {
        world_nack(&r->w, NAMES[group], receipt, below(r, 3), 30);
    } else if (choice < 19) {
        world_tick(&r->w, below(r, 60));
    } else {
        administer(r, slice_str(NAMES[group]));
    }
}

/* Writes the last reply, and everything that queries can see. */
static void observe(struct queue_world *w, struct buf *out)
{
    struct partition_info p = world_part(w, 0);
    buf_clear(out);
    for (size_t i = 0; i < w->out.replies.len; i++) {
        buf_printf(out, "%x", w->out.replies.ptr[i]);
    }
    buf_printf(out, " partition %d %d %d ", (int)p.start, (int)p.deleted, (int)p.delayed);
    for (uint64_t offset = p.start; offset < p.end; offset++) {
        buf_printf(out, "%d%d", queue_sm_deleted(w->sm, WORLD_TOPIC, 0, offset),
                   queue_sm_there(w->sm, WORLD_TOPIC, 0, offset, offset % 2) == offset);
    }
    for (int i = 0; i < GROUPS; i++) {
        struct group_info g;
        if (queue_sm_group(w->sm, WORLD_TOPIC, 0, slice_str(NAMES[i]), &g)) {
            struct queue_readiness r = queue_sm_readiness(w->sm, WORLD_TOPIC, 0, g.name, 0, 0);
            buf_printf(out, " %s %d %d %d %d", NAMES[i], (int)g.next, (int)g.available, (int)g.waiting, (int)r.ready);
        }
    }
    buf_put_u8(out, 0);
}

static void compare(uint64_t seed)
{
    static struct run runs[2];
    struct buf seen[2] = {{0}};
    uint64_t upgrade_at = seed % 3 * STEPS / 4;
    for (struct run *r = runs; r < runs + 2; r++) {
        *r = (struct run){.has_priorities = seed & 2};
        prng_init(&r->prng, seed);
        world_init(&r->w);
        queue_sm_set_version(r->w.sm, OLD_VERSION);
        world_open(&r->w, 1, &(struct topic_config){.partitions = 1, .visibility_ms = 200, .ordered = seed & 1}, 1);
    }
    for (uint64_t i = 0; i < STEPS; i++) {
        if (i % 23 == 0) {
            world_restore(&runs[1].w, 500);
        }
        queue_sm_set_version(runs[1].w.sm, i < upgrade_at ? OLD_VERSION : FEATURE_QUEUE_CONTROL);
        for (int k = 0; k < 2; k++) {
            step(&runs[k]);
            observe(&runs[k].w, &seen[k]);
        }
        if (!slice_eq(buf_slice(&seen[0]), buf_slice(&seen[1]))) {
            fail_msg("seed %d, step %d, operation %d:\n%s\n%s", (int)seed, (int)i, runs[0].w.op.ptr[0], seen[0].ptr,
                     seen[1].ptr);
        }
    }
    for (int k = 0; k < 2; k++) {
        world_fini(&runs[k].w);
        buf_fini(&seen[k]);
    }
}

static void test_deferred_messages_behave_like_pends(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        compare(seed);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_deferred_messages_behave_like_pends)};
    seeds = argc > 1 ? strtoull(argv[1], NULL, 10) : seeds;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
