/* Fills the tables of a queue state machine up to their limits, for snapshot tests (queue_full.h). */
#include "queue_full.h"

#include "utils/assert.h"
#include "utils/bounds.h"

#include <stdio.h>
#include <stdlib.h>

enum { DROPPED = 10000, FENCES = 100000, VERY_LATE_MS = 1 << 30 };

static void begin(struct queue_full *q, enum queue_op_kind kind)
{
    buf_clear(&q->op);
    queue_put_head(&q->op, &(struct queue_head){
                               .kind = kind, .req = {2, ++q->seq}, .low = 1, .wall_ms = 1700000000000 + q->time_ms});
}

static void apply(struct queue_full *q)
{
    queue_out_clear(&q->out);
    queue_sm_apply(q->sm, ++q->index, 1, q->time_ms, buf_slice(&q->op), &q->out);
}

struct queue_sm *queue_full_machine(const struct bounds *b)
{
    return queue_sm_new(&(struct queue_sm_options){.hash_key = 9 + (uint64_t)rand(),
                                                   .dedup_ms = bound_of(b, BOUND_IDEM_MS),
                                                   .dedup_count = (uint32_t)bound_of(b, BOUND_IDEM_ENTRIES),
                                                   .bounds = b});
}

void queue_full_init(struct queue_full *q, const struct bounds *b, uint32_t batch)
{
    *q = (struct queue_full){.time_ms = 1000, .bounds = b, .batch = batch, .sm = queue_full_machine(b)};
}

void queue_full_fini(struct queue_full *q)
{
    queue_sm_free(q->sm);
    queue_out_fini(&q->out);
    buf_fini(&q->op);
}

static bool full(const struct queue_full *q, enum bound which)
{
    return q->bounds->reached[which] > 0;
}

static void open_topic(struct queue_full *q, uint64_t id, struct topic_config config)
{
    static const uint8_t part[4];
    config.partitions = 1;
    begin(q, QUEUE_OP_OPEN);
    queue_put_open(&q->op, &(struct queue_open){.topic = id,
                                                .version = id,
                                                .name = SLICE_LIT("t"),
                                                .config = config,
                                                .n_parts = 1,
                                                .parts = slice_of(part, 4)});
    apply(q);
}

void queue_full_empty_topic(struct queue_full *q, uint64_t id)
{
    open_topic(q, id, (struct topic_config){0});
}

static void put_item(struct queue_full *q, struct publish_item it)
{
    it.body = SLICE_LIT("x");
    it.trim_maxlen = UINT64_MAX;
    queue_put_item(&q->op, &it);
}

void queue_full_publish(struct queue_full *q, uint64_t topic, uint32_t n, uint64_t delay_ms)
{
    begin(q, QUEUE_OP_PUBLISH);
    queue_put_publish(&q->op, n);
    for (uint32_t i = 0; i < n; i++) {
        put_item(q, (struct publish_item){
                        .topic = topic, .key_hash = (uint32_t)(q->index * n + i + 1), .delay_ms = delay_ms});
    }
    apply(q);
}

uint32_t queue_full_claim(struct queue_full *q, uint64_t topic, const char *consumer, uint32_t n, bool kill)
{
    static const uint8_t part[12];
    begin(q, QUEUE_OP_CLAIM);
    queue_put_claim(&q->op, &(struct queue_claim){.topic = topic,
                                                  .group = SLICE_LIT("g"),
                                                  .consumer = slice_str(consumer),
                                                  .count = n,
                                                  .n_parts = 1,
                                                  .parts = slice_of(part, 12)});
    apply(q);
    struct reader r = reader_of(buf_slice(&q->out.replies));
    uint8_t code = reader_u8(&r);
    uint32_t delivered = reader_u32(&r);
    syn_assert(code == QUEUE_DONE);
    if (kill) {
        struct delivery d;
        begin(q, QUEUE_OP_SETTLE);
        queue_put_settle(&q->op, topic, SLICE_LIT("g"), delivered);
        for (uint32_t i = 0; i < delivered; i++) {
            bool ok = queue_get_delivery(&r, &d);
            syn_assert(ok);
            queue_put_settle_item(&q->op, &(struct settle_item){.kind = SETTLE_NACK,
                                                                .mode = NACK_FATAL,
                                                                .receipt = d.receipt,
                                                                .reason = SLICE_LIT("cannot be done")});
        }
        apply(q);
    }
    return delivered;
}

void queue_full_dead(struct queue_full *q)
{
    open_topic(q, FULL_DEAD, (struct topic_config){.max_deliver = 3, .visibility_ms = VERY_LATE_MS});
    while (!full(q, BOUND_DEAD)) {
        queue_full_publish(q, FULL_DEAD, q->batch, 0);
        queue_full_claim(q, FULL_DEAD, "refuses", q->batch, true);
    }
}

/* Fills the table of pending deliveries. Two consumers claim alternately, so that their offsets interleave. */
static void fill_pending(struct queue_full *q)
{
    open_topic(q, FULL_ORDERED, (struct topic_config){.max_deliver = 3, .visibility_ms = VERY_LATE_MS, .ordered = 1});
    while (!full(q, BOUND_ORDERED)) {
        queue_full_publish(q, FULL_ORDERED, q->batch, 0);
    }
    for (uint32_t i = 0; queue_full_claim(q, FULL_ORDERED, i % 2 ? "one" : "two", (q->batch + 9) / 10, false) > 0;
         i++) {
    }
    syn_assert(full(q, BOUND_PENDING));
}

static void fill_erased(struct queue_full *q)
{
    uint8_t *offsets = malloc((size_t)q->batch * 8);
    syn_assert(offsets != NULL);
    queue_full_publish(q, FULL_STREAM, 1, 0);
    for (uint64_t next = 1; !full(q, BOUND_ERASED);) {
        queue_full_publish(q, FULL_STREAM, 2 * q->batch, 0);
        for (uint32_t i = 0; i < q->batch; i++, next += 2) {
            le64_put(offsets + (size_t)i * 8, next);
        }
        begin(q, QUEUE_OP_ERASE);
        queue_put_erase(
            &q->op, &(struct queue_erase){FULL_STREAM, 0, q->batch, slice_of(offsets, (size_t)q->batch * 8), false});
        apply(q);
    }
    free(offsets);
}

static void fill_consumers(struct queue_full *q)
{
    char name[32];
    for (uint32_t i = 0; !full(q, BOUND_POSITIONS) || !full(q, BOUND_CONSUMERS); i++) {
        bool group = !full(q, BOUND_POSITIONS);
        snprintf(name, sizeof name, "number %u", i);
        begin(q, QUEUE_OP_GROUP);
        queue_put_group(&q->op, &(struct queue_group){.topic = FULL_STREAM,
                                                      .group = group ? slice_str(name) : SLICE_LIT("number 0"),
                                                      .consumer = slice_str(name),
                                                      .action = group ? GROUP_CREATE : GROUP_CREATE_CONSUMER,
                                                      .start = SEEK_BEGIN});
        apply(q);
    }
}

/* Fills the tables of dropped topics and of fencing tokens, whose limits are not in struct bounds. */
static void fill_small(struct queue_full *q, uint32_t dropped, uint32_t fences)
{
    char name[32];
    for (uint32_t i = 0; i < dropped; i++) {
        open_topic(q, FULL_STREAM + 1 + i, (struct topic_config){.max_deliver = 3});
        begin(q, QUEUE_OP_DROP);
        queue_put_drop(&q->op, FULL_STREAM + 1 + i);
        apply(q);
    }
    for (uint32_t i = 0; i < fences; i++) {
        snprintf(name, sizeof name, "resource %u", i);
        begin(q, QUEUE_OP_PUBLISH);
        queue_put_publish(&q->op, 1);
        put_item(q, (struct publish_item){.topic = FULL_STREAM, .guard = slice_str(name), .token = i + 1});
        apply(q);
    }
}

void queue_full_fill(struct queue_full *q)
{
    queue_full_dead(q);
    fill_pending(q);
    open_topic(q, FULL_LATE, (struct topic_config){.max_deliver = 3});
    while (!full(q, BOUND_DELAYED)) {
        queue_full_publish(q, FULL_LATE, q->batch, VERY_LATE_MS);
    }
    open_topic(q, FULL_STREAM, (struct topic_config){.stream = 1});
    fill_erased(q);
    fill_consumers(q);
    bool small = q->batch < 10;
    fill_small(q, small ? 10 : DROPPED, small ? 10 : FENCES);
    while (!full(q, BOUND_IDEM_ENTRIES)) {
        queue_full_publish(q, FULL_STREAM, 1, 0);
    }
}
