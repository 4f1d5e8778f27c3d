/* Implements queue_control.h. */
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/queue_batches.h"

#include "nodes/queue_node/machine/queue_internal.h"
#include "nodes/queue_node/machine/queue_limits.h"
#include "nodes/queue_node/machine/queue_ordered_keys.h"
#include "nodes/queue_node/machine/queue_retries.h"
#include "nodes/queue_node/machine/queue_publisher_ids.h"

enum { MESSAGE_NAME_BYTES = sizeof(uint32_t) + sizeof(uint64_t) };

void queue_put_control(struct buf *out, const struct queue_control *o)
{
    buf_put_u64(out, o->topic);
    buf_put_u8(out, (uint8_t)o->action);
    buf_put_bytes(out, o->group);
    buf_put_u32(out, o->count);
    buf_put_bytes(out, o->messages);
}

static bool queue_get_control(struct reader *r, struct queue_control *o)
{
    o->topic = reader_u64(r);
    o->action = reader_u8(r);
    o->group = reader_bytes(r);
    o->count = reader_u32(r);
    o->messages = reader_bytes(r);
    if (o->action == CONTROL_PAUSE_FOR) {
        return reader_done(r) && o->messages.len == sizeof(uint64_t);
    }
    if (o->action == CONTROL_LIMIT || o->action == CONTROL_CEILING) {
        return reader_done(r);
    }
    return reader_done(r) && o->action >= CONTROL_CANCEL && o->action <= CONTROL_PROMOTE &&
           o->count <= CONTROL_MESSAGES_MAX && o->messages.len % MESSAGE_NAME_BYTES == 0 &&
           o->messages.len / MESSAGE_NAME_BYTES <= CONTROL_MESSAGES_MAX;
}

bool part_has_in_flight(const struct partition *p, uint64_t offset)
{
    list_each (it, &p->positions_all) {
        const struct pend *r = pend_find(CONTAINER_OF(it, struct position, all), offset);
        if (r != NULL && r->state == PEND_IN_FLIGHT) {
            return true;
        }
    }
    return false;
}

/* Returns true if a partition could not remember the messages that the operation would delete from its backlog. */
static bool has_too_many_holes(const struct queue_sm *sm, const struct topic *t, slice_t messages)
{
    uint32_t added = 0;
    for (struct reader r = reader_of(messages); reader_left(&r) > 0;) {
        const struct partition *p = topic_part(t, reader_u32(&r));
        uint64_t offset = reader_u64(&r);
        if (p != NULL && offset > p->floor && bound_reached(sm->opt.bounds, BOUND_ERASED, p->erased.len + added++)) {
            return true;
        }
    }
    return false;
}

static bool cancel(struct queue_sm *sm, struct partition *p, uint64_t offset)
{
    if (offset >= p->end || queue_sm_deleted(sm, p->topic->id, p->number, offset) || part_has_in_flight(p, offset)) {
        return false;
    }
    job_cancel(sm, p, offset);
    if (!part_erase(sm, p, offset, false)) {
        return false;
    }
    /* A later message with its key and a priority may have been waiting for it. */
    if (sm->cluster_version >= FEATURE_JOBS && p->lanes != NULL && p->topic->config.ordered && offset >= p->floor) {
        list_each (it, &p->positions_all) {
            chain_resume(sm, chain_find(sm, CONTAINER_OF(it, struct position, all), part_message_key(p, offset)));
        }
        queue_emit_woken(sm, p);
    }
    return true;
}

static bool force_cancel(struct queue_sm *sm, struct partition *p, uint64_t offset)
{
    bool was_in_flight = false;
    job_cancel(sm, p, offset);
    list_each (it, &p->positions_all) {
        struct pend *r = pend_find(CONTAINER_OF(it, struct position, all), offset);
        if (r != NULL && r->state == PEND_IN_FLIGHT) {
            publisher_ids_release(sm, p, offset, offset + 1);
            pend_done(sm, r);
            was_in_flight = true;
        }
    }
    return cancel(sm, p, offset) || was_in_flight;
}

static void discard(struct queue_sm *sm, struct pend *r)
{
    if (position_frees_ids(r->pos)) {
        publisher_ids_release(sm, r->pos->part, r->offset, r->offset + 1);
    }
    job_finish(sm, r, JOB_DISCARDED, NULL);
    pend_done(sm, r);
}

static bool redrive_or_discard(struct queue_sm *sm, const struct partition *p, const struct queue_control *o,
                               uint64_t offset)
{
    const struct position *pos = position_find(sm, p, o->group);
    struct pend *r = pos != NULL ? pend_find(pos, offset) : NULL;
    bool is_dead = r != NULL && r->state == PEND_DEAD;
    if (is_dead) {
        queue_emit_woken(sm, pos->part); /* The limit of dead letters may have held up a consumer. */
        (o->action == CONTROL_REDRIVE ? pend_redrive : discard)(sm, r);
    }
    return is_dead;
}

static uint64_t control_messages(struct queue_sm *sm, const struct topic *t, const struct queue_control *o)
{
    uint64_t done = 0;
    for (struct reader r = reader_of(o->messages); reader_left(&r) > 0;) {
        struct partition *p = topic_part(t, reader_u32(&r));
        uint64_t offset = reader_u64(&r);
        if (p != NULL) {
            queue_snap_touch(sm, p);
            done += o->action == CONTROL_CANCEL         ? cancel(sm, p, offset)
                    : o->action == CONTROL_FORCE_CANCEL ? force_cancel(sm, p, offset)
                    : o->action == CONTROL_PROMOTE
                        ? !batch_holds(sm, p, offset) && part_promote(sm, p, o->group, offset)
                        : redrive_or_discard(sm, p, o, offset);
        }
    }
    return done;
}

/* Applies one of the three actions that pause or resume. Returns true if it has changed something. */
static bool change_pause(struct queue_sm *sm, struct position *pos, const struct queue_control *o)
{
    struct timer *end = &pos->pause.timer;
    bool was_paused = pos->is_paused, had_end = timer_armed(end);
    pos->is_paused = o->action != CONTROL_RESUME;
    if (o->action != CONTROL_PAUSE_FOR) {
        wheel_cancel(&sm->wheel, end);
        return had_end || was_paused != pos->is_paused;
    }
    uint64_t end_ms = add_sat(sm->time_ms, le64_get(o->messages.ptr));
    bool is_longer = !was_paused || (had_end && end->at_ms < end_ms);
    if (is_longer) {
        wheel_set(&sm->wheel, end, end_ms);
    }
    return is_longer;
}

static uint64_t control_positions(struct queue_sm *sm, const struct topic *t, const struct queue_control *o)
{
    uint64_t done = 0;
    for (uint32_t i = 0; i < t->n_parts; i++) {
        struct position *pos = position_find(sm, t->parts[i], o->group);
        if (pos == NULL) {
            continue;
        }
        queue_snap_touch(sm, pos->part);
        queue_emit_woken(sm, pos->part);
        for (; o->action == CONTROL_DISCARD && pos->dead != NULL && done < o->count; done++) {
            discard(sm, tree_from(pos->dead, 0));
        }
        done += o->action != CONTROL_DISCARD && change_pause(sm, pos, o);
    }
    return done;
}

static bool has_group(const struct queue_sm *sm, const struct topic *t, slice_t group)
{
    for (uint32_t i = 0; i < t->n_parts; i++) {
        if (position_find(sm, t->parts[i], group) != NULL) {
            return true;
        }
    }
    return false;
}

void queue_op_control(struct queue_sm *sm, struct reader *r)
{
    struct queue_control o;
    if (!queue_get_control(r, &o) || (o.action >= CONTROL_FORCE_CANCEL && sm->cluster_version < FEATURE_JOBS) ||
        (o.action == CONTROL_PROMOTE && sm->cluster_version < FEATURE_RETRY_ORDER)) {
        return;
    }
    if (o.action == CONTROL_PAUSE_FOR && sm->cluster_version < FEATURE_TIMED_PAUSES) {
        return;
    }
    const struct topic *t = topic_live(sm, o.topic);
    bool cancels = o.action == CONTROL_CANCEL || o.action == CONTROL_FORCE_CANCEL;
    bool is_for_all_groups = cancels || (o.action == CONTROL_PROMOTE && o.group.len == 0);
    if (t == NULL) {
        queue_reply(sm, QUEUE_NO_TOPIC);
    } else if (t->config.stream) {
        queue_reply_u64(sm, QUEUE_DONE, 0);
    } else if (o.action == CONTROL_LIMIT) {
        limits_apply(sm, t, o.group, o.messages);
    } else if (o.action == CONTROL_CEILING) {
        limits_apply_ceiling(sm, t, o.group, o.messages);
    } else if (!is_for_all_groups && !has_group(sm, t, o.group)) {
        queue_reply(sm, QUEUE_NO_GROUP);
    } else if (cancels && has_too_many_holes(sm, t, o.messages)) {
        queue_reply_limit(sm, "cancelled messages in the backlog of a partition: let every consumer group pass them");
    } else {
        bool has_list =
            cancels || o.action == CONTROL_REDRIVE || o.action == CONTROL_PROMOTE ||
            (o.action == CONTROL_DISCARD && o.count == 0 && sm->cluster_version >= FEATURE_DEAD_LETTER_ORDER);
        queue_reply_u64(sm, QUEUE_DONE, (has_list ? control_messages : control_positions)(sm, t, &o));
    }
}

struct stream_id queue_sm_next_death(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group,
                                     struct stream_id from)
{
    const struct topic *t = topic_live(sm, topic);
    const struct partition *p = t != NULL ? topic_part(t, partition) : NULL;
    const struct position *pos = p != NULL ? position_find(sm, p, group) : NULL;
    const struct pend *r = pos != NULL ? deaths_from(pos, from.ms, from.seq) : NULL;
    return r != NULL ? (struct stream_id){death_order_ms(r->note), r->offset}
                     : (struct stream_id){UINT64_MAX, UINT64_MAX};
}
