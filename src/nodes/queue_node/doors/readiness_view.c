/* Implements readiness_view.h. */
#include "nodes/queue_node/doors/readiness_view.h"

#include "communication/resp_fields.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/compare.h"

struct queue_readiness readiness_now(const struct node *n, uint32_t raft_group, uint64_t topic,
                                     const struct group_lag *at)
{
    const struct node_group *g = &n->groups[raft_group];
    return queue_sm_readiness(queue_machine(g)->sm, topic, at->partition, at->name, group_log_now(n, g), n->wall_ms);
}

void readiness_add(struct queue_readiness *sum, const struct queue_readiness *part)
{
    sum->ready += part->ready;
    sum->delayed += part->delayed;
    sum->retrying += part->retrying;
    sum->blocked += part->blocked;
    sum->oldest_ready_ms = part->oldest_ready_ms > sum->oldest_ready_ms ? part->oldest_ready_ms : sum->oldest_ready_ms;
    bool is_endless =
        (sum->is_paused && sum->pause_remaining_ms == 0) || (part->is_paused && part->pause_remaining_ms == 0);
    sum->pause_remaining_ms = is_endless ? 0 : max_u64(sum->pause_remaining_ms, part->pause_remaining_ms);
    sum->is_paused |= part->is_paused;
    sum->is_limited |= part->is_limited;
    sum->limits = part->limits.concurrency > 0 || part->limits.rate > 0 ? part->limits : sum->limits;
}

struct queue_readiness readiness_read(struct reader *r)
{
    struct queue_readiness readiness = {0};
    readiness_row_get(r, &readiness);
    return readiness;
}

void readiness_put(struct buf *out, struct queue_readiness readiness)
{
    resp_field_u64(out, "ready", readiness.ready);
    resp_field_u64(out, "delayed", readiness.delayed);
    resp_field_u64(out, "oldest_ready_ms", readiness.oldest_ready_ms);
    resp_bulk_str(out, "paused");
    resp_bool(out, readiness.is_paused);
    resp_field_u64(out, "concurrency", readiness.limits.concurrency);
    resp_field_u64(out, "rate", readiness.limits.rate);
    resp_field_u64(out, "rate_ms", readiness.limits.rate_ms);
    resp_field_u64(out, "burst", readiness.limits.burst);
    resp_bulk_str(out, "limited");
    resp_bool(out, readiness.is_limited);
    resp_field_u64(out, "pause_remaining_ms", readiness.pause_remaining_ms);
    resp_field_u64(out, "retrying", readiness.retrying);
    resp_field_u64(out, "blocked", readiness.blocked);
}

static uint64_t number_in(slice_t map, const char *name)
{
    struct resp_value v = {0};
    return resp_map_get(map, name, &v) ? (uint64_t)v.num : 0;
}

void readiness_put_total(const struct multi *m, struct buf *out)
{
    struct queue_readiness sum = {0};
    for (uint32_t i = 0; i < m->n_order; i++) {
        slice_t row = slice_of(m->out.ptr + m->order[i].off, m->order[i].len);
        struct group_limits limits = {(uint32_t)number_in(row, "concurrency"), (uint32_t)number_in(row, "rate"),
                                      (uint32_t)number_in(row, "rate_ms"), (uint32_t)number_in(row, "burst")};
        readiness_add(&sum, &(struct queue_readiness){number_in(row, "ready"), number_in(row, "delayed"),
                                                      number_in(row, "oldest_ready_ms"), number_in(row, "paused") != 0,
                                                      number_in(row, "limited") != 0, limits,
                                                      number_in(row, "pause_remaining_ms"), number_in(row, "retrying"),
                                                      number_in(row, "blocked")});
    }
    readiness_put(out, sum);
}
