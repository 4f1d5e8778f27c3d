/* Moves a consumer group's position (QUEUE.SEEK and XGROUP SETID).
 *
 * The stored messages from the new place on are delivered anew. In a topic, a seek to the end skips all earlier ones
 * except dead letters. Any other seek skips as few as it can (docs/internals/queue.md, "Seeking"). */
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_jobs.h"
#include "nodes/queue_node/machine/queue_priority.h"
#include "nodes/queue_node/machine/queue_retries.h"
#include "nodes/queue_node/machine/queue_stored.h"
#include "nodes/queue_node/machine/queue_publisher_ids.h"
#include "utils/compare.h"

/* Which unfinished messages before the new place a seek skips. */
enum skipping {
    SKIPS_ALL,
    SKIPS_BACKLOG, /* those that have no DELAY, and have never been delivered */
    SKIPS_NONE,
};

uint64_t part_seek_target(const struct partition *p, enum seek_to to, uint64_t offset)
{
    uint64_t at = max_u64(to == SEEK_END ? p->end : to >= SEEK_OFFSET ? offset : p->floor, p->floor);
    return at < p->end ? part_skip_gap(p, at) : p->end;
}

uint64_t position_reached(const struct queue_sm *sm, const struct position *pos)
{
    return pos->reached != 0      ? pos->reached - 1
           : pos->last_id.ms != 0 ? part_stored_after(sm, pos->part, pos->last_id)
                                  : 0;
}

static bool is_untouched(const struct queue_sm *sm, const struct pend *r, uint64_t place, enum skipping skipping)
{
    bool is_backlog = r->delivery == 0 && !r->was_delayed && r->not_before_ms <= sm->time_ms;
    bool is_spared = skipping == SKIPS_NONE || (skipping == SKIPS_BACKLOG && !is_backlog);
    return position_has_taken(r->pos, r->offset) && (r->state == PEND_DEAD || (r->offset < place && is_spared));
}

/* Frees the pends that are skipped, and those that the position will take again. The pends from `place` on whose
 * messages the floor has passed begin anew instead, because nobody would get those any more (Q1, Q12). Going backwards
 * lets no pend become ready on the way. */
static void forget_pends(struct queue_sm *sm, struct position *pos, uint64_t place, enum skipping skipping)
{
    if (skipping == SKIPS_ALL && place >= pos->part->end && pos->n_dead + pos->n_deferred == 0) {
        position_clear_pends(sm, pos);
    }
    for (struct list *it = pos->pends.prev, *before; it != &pos->pends; it = before) {
        before = it->prev;
        struct pend *r = CONTAINER_OF(it, struct pend, all);
        if (is_untouched(sm, r, place, skipping)) {
            continue;
        }
        struct consumer *c = r->consumer;
        pend_leave(sm, r);
        if (r->chain != NULL) {
            r->chain->active = r->chain->active == r ? NULL : r->chain->active;
            pend_drop_key(sm, r);
        }
        if (r->offset >= place && position_has_taken(pos, r->offset) && !pend_is_acknowledged(r)) {
            if (r->job != NULL) {
                pend_forget_job(sm, r);
            }
            r->not_before_ms = r->delivery == 0 ? r->not_before_ms : 0;
            r->deliveries = 0;
            r->has_timed_out = false;
            retry_forget(r);
            r->delivery = part_includes_held(sm, pos->part) ? 0 : r->delivery;
        } else {
            pend_free(sm, r);
        }
        consumer_rest(sm, pos, c);
    }
    position_forget_deferred(sm, pos, skipping == SKIPS_NONE ? 0 : place, skipping == SKIPS_BACKLOG);
}

/* Sets aside the delayed messages that the position has yet to take before an offset. */
static void take_delayed(struct queue_sm *sm, struct position *pos, uint64_t end)
{
    delayed_each (d, pos->part, pos->next) {
        if (d->offset >= end) {
            break;
        }
        if (!position_has_taken(pos, d->offset)) {
            pos->next = d->offset + 1;
            position_take_delayed(sm, pos, d);
        }
    }
}

static void move_cursors(struct queue_sm *sm, struct position *pos, uint64_t place, enum skipping skipping)
{
    uint64_t target = part_seek_target(pos->part, SEEK_OFFSET, place), taken[PRIORITIES];
    if (skipping == SKIPS_BACKLOG) {
        take_delayed(sm, pos, target);
    }
    memcpy(taken, pos->lane_next, sizeof taken);
    pos->next = skipping == SKIPS_NONE ? min_u64(pos->next, target) : target;
    position_rewind_lanes(pos);
    for (unsigned priority = 1; skipping == SKIPS_NONE && priority < PRIORITIES; priority++) {
        pos->lane_next[priority] = max_u64(pos->lane_next[priority], min_u64(taken[priority], place));
    }
}

static void move_position(struct queue_sm *sm, struct position *pos, const struct queue_seek *o, bool is_new)
{
    struct partition *p = pos->part;
    bool is_stream = p->topic->config.stream;
    uint64_t place = o->to == SEEK_BEGIN ? 0
                     : o->to == SEEK_END ? p->end
                     : o->to == SEEK_ID  ? part_stored_after(sm, p, o->id)
                                         : o->offset;
    enum skipping skipping = SKIPS_ALL;
    if (sm->cluster_version >= FEATURE_SPARING_SEEKS && !is_stream) {
        /* A new consumer group starts at its place, unless no other one would keep the earlier delayed messages. */
        if (o->to != SEEK_END && (!is_new || p->n_positions == 1)) {
            skipping = place < position_reached(sm, pos) ? SKIPS_NONE : SKIPS_BACKLOG;
        }
        if (is_new && skipping != SKIPS_ALL) {
            position_adopt(sm, pos, 0);
        }
        pos->reached = 2 + min_u64(place, p->end); /* Repeating the seek thus skips nothing. */
    }
    if (!is_stream && position_frees_ids(pos) && o->to == SEEK_END) {
        publisher_ids_release_all(sm, p, pos, p->end);
    } else if (!is_stream && position_frees_ids(pos) && skipping != SKIPS_NONE) {
        publisher_ids_release(sm, p, pos->next, min_u64(place, p->end));
    }
    move_cursors(sm, pos, place, skipping);
    sm->departure = JOB_SKIPPED;
    part_note_departure(sm, p, p->start, pos->next);
    if (!is_stream) {
        forget_pends(sm, pos, place, skipping);
    }
    if (o->to == SEEK_BEGIN || part_includes_held(sm, p)) {
        position_adopt(sm, pos, place);
    }
    if (!is_stream) {
        position_ready_new(sm, pos);
    }
    for (struct list *it = pos->pends.next; skipping != SKIPS_ALL && it != &pos->pends; it = it->next) {
        chain_resume(sm, CONTAINER_OF(it, struct pend, all)->chain); /* It may have waited for a skipped message. */
    }
    struct stream_id before_next = {0, 0};
    if (pos->next > p->floor) {
        before_next = ids_get(&p->ids, &(struct id_cursor){0}, part_before(p, pos->next));
    }
    pos->last_id = o->to == SEEK_ID && is_stream ? o->id : before_next;
    pos->entries_read = o->sets_read && is_stream ? o->entries_read : ENTRIES_READ_DERIVED;
}

void queue_op_seek(struct queue_sm *sm, struct reader *r)
{
    struct queue_seek o;
    struct partition *p = queue_get_seek(r, sm->cluster_version, &o) ? part_or_refuse(sm, o.topic, o.partition) : NULL;
    if (p == NULL) {
        return;
    }
    struct position *pos = position_find(sm, p, o.group);
    bool is_new = pos == NULL && !p->topic->config.stream && part_refuses_position(sm, p) == NULL;
    pos = is_new ? position_new(sm, p, o.group) : pos;
    if (pos == NULL && p->is_upgraded && part_level(sm, p) >= LEVEL_SCARCE) {
        queue_reply_limit(sm, part_refuses_position(sm, p));
        return;
    }
    if (pos == NULL) {
        queue_reply(sm, QUEUE_NO_GROUP);
        return;
    }
    move_position(sm, pos, &o, is_new);
    part_dirty(sm, p);
    queue_emit_woken(sm, p);
    queue_reply_u64(sm, QUEUE_DONE, pos->next);
    if (is_new && p->topic->config.partitions > 1 && sm->cluster_version >= FEATURE_TENANTS) {
        buf_put_u8(&sm->out->replies,
                   1); /* This marks a new position, which is removed if another partition refuses. */
    }
}
