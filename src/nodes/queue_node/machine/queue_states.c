/* Implements queue_states.h. */
#include "nodes/queue_node/machine/queue_states.h"
#include "nodes/queue_node/machine/queue_batches.h"
#include "nodes/queue_node/machine/queue_outcomes.h"

#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_priority.h"
#include "nodes/queue_node/machine/queue_retries.h"
#include "utils/compare.h"

static struct state_row lasting_until(const struct state_query *q, enum job_state state, uint64_t log_ms)
{
    return (struct state_row){.state = (uint8_t)state, .ms = log_ms > q->now_log_ms ? log_ms - q->now_log_ms : 0};
}

/* A blocked pend has no timer, so only the time shows whether its delay has passed. */
static bool is_early(const struct state_query *q, const struct pend *r)
{
    return r->state == PEND_WAITING || (r->state == PEND_BLOCKED && r->not_before_ms > q->now_log_ms);
}

static struct state_row state_of_pend(const struct state_query *q, const struct pend *r)
{
    struct state_row row = {.state = r->state == PEND_BLOCKED ? JOB_BLOCKED : JOB_READY};
    if (r->state == PEND_IN_FLIGHT) {
        row = lasting_until(q, JOB_IN_FLIGHT, timer_armed(&r->due.timer) ? r->due.timer.at_ms : 0);
        row.text = consumer_name(r->consumer);
        row.running_ms = minus_or_zero(q->now_log_ms, r->delivered_ms);
    } else if (r->state == PEND_DEAD) {
        row = (struct state_row){.state = JOB_DEAD, .ms = r->note->wall_ms & ~DEATH_IS_ORDERED};
        row.text = slice_of(r->note->reason, r->note->len);
    } else if (is_early(q, r)) {
        row = lasting_until(q, r->deliveries > 0 ? JOB_RETRYING : JOB_DELAYED, r->not_before_ms);
    }
    row.text = r->state == PEND_IN_FLIGHT || r->state == PEND_DEAD ? row.text : retry_error(r);
    row.deliveries = r->deliveries;
    return row;
}

/* Returns the state of an unfinished message that has no pend. Its record `d` may be NULL. */
static struct state_row state_of_record(const struct state_query *q, const struct delayed *d)
{
    return d != NULL && !d->is_due ? lasting_until(q, JOB_DELAYED, d->due_ms) : (struct state_row){.state = JOB_READY};
}

static struct state_row state_at_position(const struct state_query *q, const struct position *pos, uint64_t offset)
{
    const struct pend *r = pend_find(pos, offset);
    if (r != NULL) {
        return state_of_pend(q, r);
    }
    const struct delayed *d = part_delayed(pos->part, offset);
    bool is_ahead = !part_deleted(pos->part, offset) && !position_has_taken(pos, offset);
    return is_ahead || delayed_has_slot(d, pos->slot) ? state_of_record(q, d)
                                                      : (struct state_row){.state = JOB_FINISHED};
}

/* Returns the state that the message would have in a new consumer group, as position_adopt() decides it. */
static struct state_row state_for_new_group(const struct state_query *q, const struct partition *p, uint64_t offset)
{
    if (queue_sm_deleted(q->sm, q->topic, p->number, offset)) {
        return (struct state_row){.state = JOB_FINISHED};
    }
    list_each (it, &p->positions_all) {
        const struct pend *r = pend_find(CONTAINER_OF(it, struct position, all), offset);
        if (r != NULL && r->delivery == 0 && is_early(q, r)) {
            return state_of_pend(q, r);
        }
    }
    return state_of_record(q, part_delayed(p, offset));
}

static struct state_row state_in_all_groups(const struct state_query *q, const struct partition *p, uint64_t offset)
{
    struct state_row lowest = {.state = JOB_FINISHED};
    list_each (it, &p->positions_all) {
        struct state_row row = state_at_position(q, CONTAINER_OF(it, struct position, all), offset);
        if (row.state != JOB_DELAYED && row.state < JOB_DEAD) {
            return (struct state_row){.state = JOB_READY};
        }
        lowest = row.state < lowest.state ? row : lowest;
    }
    lowest.deliveries = 0;
    lowest.text = lowest.state == JOB_DEAD ? lowest.text : SLICE_NONE;
    return lowest;
}

/* An outcome is the state of its message, except in a consumer group that has not decided it, or receives it again. */
static struct state_row with_outcome(const struct state_query *q, const struct partition *p, struct state_row row)
{
    const struct outcome_row *stored = outcome_find(p, row.offset);
    struct outcome o = stored != NULL ? outcome_unpack(stored) : (struct outcome){0};
    enum job_state state = outcome_state(p, row.offset, q->now_log_ms);
    bool is_other_group = q->group.len > 0 && o.group != 0 && o.group != (uint32_t)consumer_group_digest(q->group);
    if (state == JOB_FINISHED || is_other_group || (q->group.len > 0 && row.state != JOB_FINISHED)) {
        row.state = row.state == JOB_DELAYED && batch_holds(q->sm, p, row.offset) ? JOB_WAITING : row.state;
        return row;
    }
    return (struct state_row){
        .offset = row.offset, .state = (uint8_t)state, .deliveries = o.deliveries, .ms = o.ended_ms};
}

struct state_row queue_state_of(const struct state_query *q, const struct partition *p, uint64_t offset)
{
    if (p == NULL || offset < topic_first_offset(p->topic) || offset >= p->end) {
        return (struct state_row){.offset = offset, .state = JOB_UNKNOWN};
    }
    const struct position *pos = q->group.len > 0 ? position_find(q->sm, p, q->group) : NULL;
    const struct request_run *request = q->group.len == 0 ? job_request(p, offset) : NULL;
    struct state_row row = pos != NULL                               ? state_at_position(q, pos, offset)
                           : q->group.len > 0 || p->n_positions == 0 ? state_for_new_group(q, p, offset)
                                                                     : state_in_all_groups(q, p, offset);
    /* A message waits for the consumer group that it names, even if that is missing and the others are done with it. */
    bool lacks_group = request != NULL && request->group != 0 && position_by_digest(p, request->group) == NULL;
    if (request != NULL && (row.state == JOB_FINISHED || (row.state == JOB_DEAD && lacks_group))) {
        row = state_for_new_group(q, p, offset);
    }
    row.offset = offset;
    return p->jobs != NULL ? with_outcome(q, p, row) : row;
}

struct job_details job_details_of(const struct pend *r, uint64_t now_log_ms, uint64_t now_wall_ms)
{
    uint64_t delivered_ms =
        r->delivery != 0 ? minus_or_zero(now_wall_ms, minus_or_zero(now_log_ms, r->delivered_ms)) : 0;
    return (struct job_details){.deliveries = r->deliveries,
                                .started_ms = r->job != NULL       ? r->job->started_ms
                                              : r->deliveries == 1 ? delivered_ms
                                                                   : 0,
                                .error = r->note != NULL ? slice_of(r->note->reason, r->note->len) : retry_error(r),
                                .progress = pend_progress(r)};
}

void queue_put_states(const struct state_query *q, uint32_t count, slice_t messages, struct buf *out)
{
    const struct topic *t = topic_live(q->sm, q->topic);
    buf_put_u8(out, t != NULL ? QUEUE_DONE : QUEUE_NO_TOPIC);
    if (t == NULL) {
        return;
    }
    buf_put_u32(out, count);
    for (struct reader r = reader_of(messages); count > 0; count--) {
        const struct partition *p = topic_part(t, reader_u32(&r));
        struct state_row row = queue_state_of(q, p, reader_u64(&r));
        state_row_put(out, &row);
    }
}

/* Returns the first offset in [from, to) whose pend may have the state, or `to`. */
static uint64_t next_pend(const struct position *pos, enum job_state state, uint64_t from, uint64_t to)
{
    const struct pend *r = NULL;
    if (state == JOB_DEAD) {
        r = tree_from(pos->dead, from);
    } else if ((state == JOB_IN_FLIGHT ? pos->n_in_flight : pos->n_waiting) > 0) {
        r = position_seek(pos, from, (struct stream_id){0, 0});
    }
    return r != NULL && r->offset < to ? r->offset : to;
}

/* Returns the first offset from `from` on that may have the state, or UINT64_MAX. If `pos` is NULL, the pends of all
 * positions count. */
static uint64_t next_candidate(const struct partition *p, const struct position *pos, enum job_state state,
                               uint64_t from)
{
    if (state == JOB_WAITING) {
        const struct index_row *last = rows_from(job_table(p, JOB_BATCH_BY_OFFSET), from);
        return last != NULL ? last->key : UINT64_MAX;
    }
    const struct delayed *d =
        state == JOB_DELAYED && p->n_delayed > 0 ? delayed_next(p, &(struct delayed_cursor){from, 0}) : NULL;
    uint64_t next = d != NULL ? d->offset : UINT64_MAX;
    if (pos != NULL) {
        return next_pend(pos, state, from, next);
    }
    list_each (it, &p->positions_all) {
        next = next_pend(CONTAINER_OF(it, struct position, all), state, from, next);
    }
    return next;
}

void queue_put_scan(const struct state_query *q, const struct state_scan *scan, struct buf *out)
{
    const struct topic *t = topic_live(q->sm, q->topic);
    const struct partition *p = t != NULL ? topic_part(t, scan->partition) : NULL;
    buf_put_u8(out, p != NULL ? QUEUE_DONE : QUEUE_NO_TOPIC);
    if (p == NULL) {
        return;
    }
    const struct position *pos = q->group.len > 0 ? position_find(q->sm, p, q->group) : NULL;
    uint64_t cost = pos != NULL ? 1 : 1 + p->n_positions, examined = 0;
    uint64_t offset = next_candidate(p, pos, scan->state, scan->from);
    uint32_t count = 0;
    size_t count_at = out->len;
    buf_put_u32(out, 0);
    while (offset != UINT64_MAX && count < scan->count && examined + cost <= scan->records &&
           out->len - count_at < STATE_PAGE_BYTES) {
        struct state_row row = queue_state_of(q, p, offset);
        if (row.state == scan->state) {
            state_row_put(out, &row);
            count++;
        }
        examined += cost;
        offset = next_candidate(p, pos, scan->state, offset + 1);
    }
    le32_put(out->ptr + count_at, count);
    buf_put_u64(out, offset);
    buf_put_u64(out, examined);
}
