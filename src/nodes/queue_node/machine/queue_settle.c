/* How a delivery ends: ACK, NACK, EXTEND, the visibility deadline, RELEASE; and REDRIVE, which begins a dead message anew.
 *
 * Invariants: Q6 only the newest delivery of a message can settle it, until its deadline (an ACK: until the next delivery), whoever has the partition by then (S51, S53; before
 * FEATURE_RECEIPTS under the position's generation alone); Q7 what is not acknowledged comes back, counted unless SILENT or released; Q8 a message is
 * dead exactly when its deliveries reached the limit or it was refused for good.
 *
 * Deadlines that pass in one entry are done in the order of (time, topic, partition, kind, position, offset), whatever order they were set in:
 * a restored replica does the same. */
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_outcomes.h"
#include "nodes/queue_node/machine/queue_internal.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "nodes/queue_node/machine/queue_ordered_keys.h"
#include "nodes/queue_node/machine/queue_limits.h"
#include "nodes/queue_node/machine/queue_retries.h"

static uint64_t backoff_ms(const struct pend *r)
{
    const struct topic_config *c = &r->pos->part->topic->config;
    uint64_t ms = c->backoff_ms;
    for (uint32_t i = 1; i < pend_attempts(r) && ms > 0 && ms < c->backoff_ms_max; i++) {
        ms *= 2;
    }
    return ms < c->backoff_ms_max ? ms : c->backoff_ms_max;
}

void pend_acknowledge(struct queue_sm *sm, struct pend *r, const struct settle_item *ack)
{
    struct partition *p = r->pos->part;
    r->pos->acked++;
    sm->stats.acked++;
    queue_event(sm, QUEUE_EV_ACKED, p->topic, r->pos);
    if (r->state == PEND_DEAD) {
        queue_emit_woken(sm, p); /* The limit of dead letters may have held up a consumer. */
    }
    if (p->jobs != NULL || (ack != NULL && ack->outcome_ms > 0)) {
        job_finish(sm, r, JOB_SUCCEEDED, ack);
    }
    if (MUTANT("Q6") && r->state == PEND_IN_FLIGHT && r->job == NULL) {
        pend_return(sm, r, 0);
    } else {
        pend_done(sm, r);
    }
}

static void fail(struct queue_sm *sm, struct pend *r, uint64_t delay_ms, slice_t reason, enum delivery_ending ending)
{
    queue_snap_pend(sm, r);
    r->ending = (sm->cluster_version >= FEATURE_DELIVERY_ENDINGS ? ending : ENDING_UNKNOWN) & 3u;
    r->has_timed_out = ending == ENDING_TIMEOUT && sm->cluster_version >= FEATURE_LATE_ACKS;
    if (pend_is_acknowledged(r)) {
        pend_acknowledge(sm, r, NULL);
    } else if (pend_exhausted(r)) {
        pend_die(sm, r, reason);
    } else {
        uint64_t delay = delay_ms == SETTLE_DELAY_DEFAULT ? backoff_ms(r) : delay_ms;
        retry_record(sm, r, reason);
        pend_return(sm, r, delay > 0 ? add_sat(sm->time_ms, delay) : 0);
    }
}

/* Returns true if `next` was delivered directly after `r`, and has just been given back without being counted. */
static bool is_back_behind(const struct queue_sm *sm, const struct pend *r, const struct pend *next)
{
    return next != NULL && next->delivery == r->delivery + 1 && next->priority == r->priority &&
           next->deliveries == 0 && next->ready_ms == sm->time_ms;
}

/* The range of consecutive deliveries that an operation has given back. It ends with the partition's newest one. */
struct returned_range {
    const struct partition *part;
    uint64_t oldest;
};

/* Adds a delivery to the range and returns true if every later delivery of its partition has been given back. */
static bool extend_range(struct returned_range *range, const struct pend *r)
{
    const struct partition *p = r->pos->part;
    bool belongs = r->delivery == p->deliveries || (range->part == p && range->oldest == r->delivery + 1);
    if (belongs) {
        *range = (struct returned_range){p, r->delivery};
    }
    return belongs;
}

/* Returns true if a first delivery could not be repeated in order, because a later message may have been delivered. */
static bool is_overtaken(const struct queue_sm *sm, struct pend *r, struct returned_range *range)
{
    bool is_newest = extend_range(range, r);
    if (sm->cluster_version < FEATURE_SIZED_CLAIMS || !r->pos->part->is_upgraded || r->deliveries != 1 || r->key != 0) {
        return false;
    }
    /* If the claim's next message is uncounted, nothing after that one has been delivered. This does not hold for a
     * message with an ORDERED key, which is never counted. */
    struct pend *next = pend_next(r);
    while (sm->cluster_version >= FEATURE_ORDERED_RETURNS && is_back_behind(sm, r, next)) {
        if (next->offset != r->offset + 1 && !is_newest) {
            return true; /* The claim has skipped messages, and a later delivery may have been one of them. */
        }
        if (next->key == 0) {
            break;
        }
        r = next;
        next = pend_next(r);
    }
    return !is_back_behind(sm, r, next) && stream_id_cmp(r->id, r->pos->last_id) < 0;
}

static void nack(struct queue_sm *sm, struct pend *r, const struct settle_item *it, struct returned_range *range)
{
    sm->stats.nacked++;
    queue_event(sm, QUEUE_EV_NACKED, r->pos->part->topic, r->pos);
    slice_t reason = it->reason.len > 0 ? it->reason : SLICE_LIT("nack");
    if (reason.len > LIMIT_REASON_BYTES && part_level(sm, r->pos->part) > LEVEL_AMPLE) {
        reason = queue_truncate_reason(reason, LIMIT_REASON_BYTES); /* A NACK is never refused for lack of memory. */
    }
    if (pend_is_acknowledged(r)) {
        pend_acknowledge(sm, r, NULL);
    } else if (it->mode == NACK_FATAL) {
        queue_snap_pend(sm, r);
        r->has_timed_out = false;
        pend_die(sm, r, reason);
    } else if (it->mode == NACK_FAIL) {
        fail(sm, r, it->delay_ms, reason, ENDING_FAILED);
    } else {
        bool at_once = it->delay_ms == SETTLE_DELAY_DEFAULT || it->delay_ms == 0;
        queue_snap_pend(sm, r);
        bool stays_counted = slice_eq(it->reason, SETTLE_UNSEEN) && is_overtaken(sm, r, range);
        r->was_overtaken |= stays_counted;
        r->ending = stays_counted && sm->cluster_version >= FEATURE_DELIVERY_ENDINGS ? ENDING_RETURNED : r->ending;
        r->deliveries -= r->deliveries > 0 && !stays_counted;
        if (!at_once) {
            retry_record(sm, r, it->reason);
        }
        pend_return(sm, r, at_once ? 0 : add_sat(sm->time_ms, it->delay_ms));
    }
}

static void extend(struct queue_sm *sm, struct pend *r, uint64_t delay_ms)
{
    uint64_t ms = delay_ms == SETTLE_DELAY_DEFAULT ? r->visibility_ms : delay_ms;
    if (ms > 0 || delay_ms != SETTLE_DELAY_DEFAULT) {
        queue_snap_pend(sm, r);
        wheel_set(&sm->wheel, &r->due.timer, add_sat(sm->time_ms, ms));
        r->pos->had_deadlines = true;
    }
}

/* XACK: by the id alone. Pends of what was trimmed are at the front, and the index of ids does not have them. */
static struct pend *find_by_id(const struct position *pos, struct stream_id id)
{
    const struct partition *p = pos->part;
    uint64_t offset = ids_find(&p->ids, id, p->end), first = 0;
    struct pend *r = offset < p->end ? pend_find(pos, offset) : NULL;
    ids_covered(&p->ids, &first);
    if (r == NULL && (offset <= first || offset >= p->end)) {
        r = position_seek(pos, 0, id);
    }
    return r != NULL && stream_id_cmp(r->id, id) == 0 ? r : NULL;
}

/* The pend that the item names, if it may settle it. */
static struct pend *find_delivery(const struct queue_sm *sm, const struct position *pos, const struct settle_item *it)
{
    if (it->by_id) {
        struct pend *r = find_by_id(pos, it->id);
        bool open = r != NULL && r->state != PEND_DEAD && r->delivery > 0;
        return open && (it->kind == SETTLE_ACK || r->state == PEND_IN_FLIGHT) ? r : NULL;
    }
    struct pend *r = pend_find(pos, it->receipt.offset);
    bool is_late = r != NULL && r->has_timed_out && it->kind == SETTLE_ACK;
    if (r == NULL || (!is_late && (r->state == PEND_DEAD || (r->state != PEND_IN_FLIGHT && !MUTANT("S53")))) || (it->is_early && pend_is_acknowledged(r))) {
        return NULL;
    }
    bool moved = it->receipt.generation != pos->generation && (sm->cluster_version < FEATURE_RECEIPTS || MUTANT("S51"));
    bool former = (it->receipt.delivery != r->delivery || it->receipt.generation != r->generation) && !MUTANT("S53");
    return moved || former ? NULL : r;
}

const struct pend *queue_settles(const struct queue_sm *sm, const struct topic *t, slice_t group, const struct settle_item *it)
{
    struct partition *p = topic_part(t, it->receipt.partition);
    const struct position *pos = p != NULL ? position_find(sm, p, group) : NULL;
    const struct pend *r = pos != NULL ? find_delivery(sm, pos, it) : NULL;
    return r != NULL && (it->kind == SETTLE_ACK || r->state == PEND_IN_FLIGHT) ? r : NULL;
}

/* Makes a dead letter of a message whose acknowledgement is part of a failed transaction. A timeout may have done that already. */
static void fail_commit(struct queue_sm *sm, struct pend *r, slice_t reason)
{
    queue_snap_pend(sm, r);
    r->ending = ENDING_FAILED;
    r->has_timed_out = false; /* The receipt cannot acknowledge it any more. */
    if (r->job != NULL) {
        r->job->is_acknowledged = false;
    }
    if (r->state == PEND_DEAD) {
        uint64_t died = r->note->wall_ms;
        pend_leave(sm, r);
        pend_set_dead(sm, r, died, reason);
    } else {
        pend_die(sm, r, reason);
    }
}

static enum settle_status settle_one(struct queue_sm *sm, const struct topic *t, slice_t group, const struct settle_item *it,
                                     struct returned_range *range)
{
    struct partition *p = topic_part(t, it->receipt.partition);
    struct position *pos = p != NULL ? position_find(sm, p, group) : NULL;
    if (pos == NULL) {
        return p == NULL ? SETTLE_STALE : SETTLE_NO_GROUP;
    }
    struct pend *r = find_delivery(sm, pos, it);
    if (r == NULL || (it->kind != SETTLE_ACK && r->state != PEND_IN_FLIGHT)) {
        sm->stats.stale++;
        return SETTLE_STALE;
    }
    queue_snap_touch(sm, p);
    if (it->kind == SETTLE_ACK && it->mode == NACK_FATAL && sm->cluster_version >= FEATURE_FAILED_COMMITS) {
        fail_commit(sm, r, it->reason);
    } else if (it->kind == SETTLE_ACK && it->is_early && !t->config.stream) {
        job_acknowledge_early(sm, r);
    } else if (it->kind == SETTLE_ACK) {
        pend_acknowledge(sm, r, it);
    } else if (it->kind == SETTLE_NACK) {
        nack(sm, r, it, range);
    } else {
        extend(sm, r, it->delay_ms);
        if (it->has_data) {
            job_set_progress(sm, r, it->data);
        }
    }
    return SETTLE_OK;
}

void queue_op_settle(struct queue_sm *sm, struct reader *r)
{
    struct queue_settle s;
    struct settle_item it;
    bool ok = queue_get_settle(r, sm->cluster_version, &s);
    struct reader items = reader_of(ok ? s.items : SLICE_NONE), again = items;
    for (uint32_t i = 0; ok && i < s.n; i++) {
        ok = queue_get_settle_item(&items, sm->cluster_version, &it);
    }
    if (!ok || !reader_done(&items)) {
        return;
    }
    const struct topic *t = topic_live(sm, s.topic);
    if (t == NULL) {
        queue_reply(sm, QUEUE_NO_TOPIC);
        return;
    }
    struct buf *out = queue_reply(sm, QUEUE_DONE);
    struct returned_range range = {0};
    buf_put_u32(out, s.n);
    for (uint32_t i = 0; i < s.n; i++) {
        queue_get_settle_item(&again, sm->cluster_version, &it);
        bool skip = MUTANT("S52") && i + 1 < s.n;
        buf_put_u8(out, skip ? SETTLE_OK : (uint8_t)settle_one(sm, t, s.group, &it, &range));
    }
}

void consumer_release(struct queue_sm *sm, struct position *pos, struct consumer *c)
{
    c->held = true;
    list_each_safe(it, &c->pends) {
        struct pend *r = CONTAINER_OF(it, struct pend, in_consumer);
        if (r->is_kept) {
            r->is_kept = false;
            continue;
        }
        queue_snap_pend(sm, r);
        r->deliveries -= r->deliveries > 0 && !pend_is_acknowledged(r);
        pend_return(sm, r, 0);
    }
    c->held = false;
    pos->owner = pos->owner == c ? NULL : pos->owner;
    consumer_rest(sm, pos, c);
}

void queue_op_release(struct queue_sm *sm, struct reader *r)
{
    struct queue_release o;
    if (!queue_get_release(r, sm->cluster_version, &o)) {
        return;
    }
    struct topic *t = topic_live(sm, o.topic);
    struct settle_item it;
    for (struct reader items = reader_of(o.kept); t != NULL && reader_left(&items) > 0;) {
        queue_get_settle_item(&items, sm->cluster_version, &it);
        struct pend *kept = (struct pend *)queue_settles(sm, t, o.group, &it);
        if (kept != NULL && kept->consumer != NULL && slice_eq(consumer_name(kept->consumer), o.consumer)) {
            kept->is_kept = true;
        }
    }
    for (uint32_t i = 0; t != NULL && i < t->n_parts; i++) {
        struct position *pos = position_find(sm, t->parts[i], o.group);
        struct consumer *c = pos != NULL ? consumer_find(sm, pos, o.consumer) : NULL;
        if (c != NULL) {
            queue_snap_touch(sm, t->parts[i]);
            consumer_release(sm, pos, c);
        }
    }
    queue_reply(sm, t != NULL ? QUEUE_DONE : QUEUE_NO_TOPIC);
}

void pend_redrive(struct queue_sm *sm, struct pend *r)
{
    pend_leave(sm, r);
    r->deliveries = 0;
    r->not_before_ms = 0;
    r->pos->redriven++;
    sm->stats.redriven++;
    if (pend_take_key(sm, r)) {
        pend_ready(sm, r);
    }
    chain_prefer_first(sm, r->chain);
}

void queue_op_redrive(struct queue_sm *sm, struct reader *r)
{
    struct queue_redrive o;
    if (!queue_get_redrive(r, &o)) {
        return;
    }
    struct topic *t = topic_live(sm, o.topic);
    uint64_t n = 0;
    bool known = false;
    for (uint32_t i = 0; t != NULL && i < t->n_parts; i++) {
        struct position *pos = position_find(sm, t->parts[i], o.group);
        known = known || pos != NULL;
        struct pend *dead = NULL;
        while (pos != NULL && n < o.count && (dead = tree_from(pos->dead, 0)) != NULL) {
            queue_snap_touch(sm, t->parts[i]);
            pend_redrive(sm, dead);
            n++;
        }
    }
    if (known) {
        queue_reply_u64(sm, QUEUE_DONE, n);
    } else {
        queue_reply(sm, t != NULL ? QUEUE_NO_GROUP : QUEUE_NO_TOPIC);
    }
}

static void due_one(struct queue_sm *sm, struct queue_due *d)
{
    struct partition *p = due_part(d);
    if (d->kind == QDUE_AGE) {
        part_dirty(sm, p);
    } else if (d->kind == QDUE_LIMITER) {
        limiter_on_timer(sm, d);
    } else if (d->kind == QDUE_OUTCOMES) {
        outcomes_on_timer(sm, p->jobs);
    } else if (d->kind == QDUE_PAUSE) {
        CONTAINER_OF(d, struct position, pause)->is_paused = false;
        queue_emit_woken(sm, p);
    } else if (d->kind == QDUE_DELAYED) {
        delayed_on_timer(sm, CONTAINER_OF(d, struct delayed, due));
    } else {
        struct pend *r = CONTAINER_OF(d, struct pend, due);
        if (r->state == PEND_IN_FLIGHT) {
            fail(sm, r, SETTLE_DELAY_DEFAULT, SLICE_LIT("visibility timeout"), ENDING_TIMEOUT);
        } else {
            pend_leave(sm, r);
            pend_ready(sm, r);
        }
    }
}

/* Nothing that is done here frees or cancels what is due after it: a key that becomes free readies a BLOCKED pend, which has no timer. */
void queue_end_due(struct queue_sm *sm, uint64_t horizon_ms, uint32_t max)
{
    uint32_t n = due_gather(sm, horizon_ms, max);
    for (uint32_t i = 0; i < n; i++) {
        due_one(sm, sm->due[i]);
    }
    parts_settle(sm);
}
