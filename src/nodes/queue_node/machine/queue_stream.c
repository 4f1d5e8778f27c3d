/* What moves or deletes by name: consumer groups (XGROUP), TRIM (XTRIM), ERASE (XDEL), XSETID.
 *
 * Streams keep Redis' meaning: what is pending stays pending when its message is deleted or the group is moved. In a queue topic a message that is
 * deleted goes from every position that does not have it in flight, and a consumer's messages outlive the consumer (Q1). */
#include "nodes/queue_node/machine/queue_snapshot.h"
#include "nodes/queue_node/machine/queue_jobs.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_stored.h"
#include "nodes/queue_node/machine/queue_publisher_ids.h"

uint64_t part_offset_after(const struct partition *p, struct stream_id id)
{
    bool highest = ++id.seq == 0 && ++id.ms == 0;
    return part_seek_target(p, SEEK_OFFSET, highest ? p->end : ids_find(&p->ids, id, p->end));
}

/* IDs must ascend with offsets, both in the index of IDs and among each group's pending entries. */
struct stream_id part_lowest_last_id(const struct partition *p)
{
    if (!p->topic->config.stream) {
        return p->last_id;
    }
    if (p->floor < p->end) {
        return ids_get(&p->ids, &(struct id_cursor){0}, part_before(p, p->end));
    }
    struct stream_id lowest = {0, 0};
    list_each(it, (struct list *)&p->positions_all) {
        const struct list *pends = &CONTAINER_OF(it, struct position, all)->pends;
        const struct pend *last = list_empty(pends) ? NULL : CONTAINER_OF(pends->prev, struct pend, all);
        lowest = last != NULL && stream_id_cmp(last->id, lowest) > 0 ? last->id : lowest;
    }
    return lowest;
}

static void group_create(struct queue_sm *sm, struct partition *p, const struct queue_group *o)
{
    if (position_find(sm, p, o->group) != NULL) {
        queue_reply(sm, QUEUE_GROUP_EXISTS);
    } else if (!(sm->in_command && part_bounded_by_memory(sm, p)) && part_refuses_position(sm, p) != NULL) {
        queue_reply_limit(sm, part_refuses_position(sm, p));
    } else if (queue_keys_refused(sm, p->topic)) {
        queue_reply(sm, QUEUE_IS_STRING);
    } else {
        struct position *pos = position_new(sm, p, o->group);
        pos->next = part_seek_target(p, o->start, o->offset);
        if (pos->next > p->floor) {
            struct id_cursor c = {0};
            pos->last_id = ids_get(&p->ids, &c, part_before(p, pos->next));
        }
        if (o->start == SEEK_BEGIN) {
            position_adopt(sm, pos, 0);
        }
        sm->departure = JOB_SKIPPED;
        part_note_departure(sm, p, p->start, pos->next);
        part_dirty(sm, p);
        queue_emit_woken(sm, p);
        queue_reply_u64(sm, QUEUE_DONE, 1);
    }
}

/* A subscription without `as_of` skips a partition that has too many positions, and the first claim there reports the limit. */
static void group_subscribe(struct queue_sm *sm, const struct topic *t, const struct queue_group *o)
{
    uint64_t created = 0;
    for (uint32_t i = 0; i < t->n_parts && !t->config.stream; i++) {
        struct partition *p = t->parts[i];
        struct position *pos = position_find(sm, p, o->group);
        if (pos == NULL && o->as_of < p->forgotten_as_of) { /* QUEUE.FORGET may have overtaken it. */
            queue_reply(sm, QUEUE_NO_GROUP);
            return;
        }
        if (pos == NULL && part_refuses_subscription(sm, p, o) != NULL) {
            if (o->as_of == 0) {
                continue;
            }
            queue_reply_limit(sm, part_refuses_position(sm, p));
            return;
        }
        queue_snap_touch(sm, p);
        if (pos == NULL) {
            pos = position_new(sm, p, o->group);
            position_adopt(sm, pos, 0);
            created++;
        }
        pos->subscribed_as_of = o->as_of > pos->subscribed_as_of ? o->as_of : pos->subscribed_as_of;
    }
    queue_reply_u64(sm, QUEUE_DONE, created);
}

static void group_destroy(struct queue_sm *sm, struct partition *p, struct position *pos)
{
    uint64_t pending = position_unsettled(pos);
    sm->departure = JOB_SKIPPED;
    part_note_departure(sm, p, p->start, p->end);
    position_hand_back(sm, pos);
    position_free(sm, pos);
    part_dirty(sm, p);
    queue_emit_woken(sm, p); /* whoever waits for it is to be told */
    queue_reply_u64(sm, QUEUE_DONE, pending);
}

static void consumer_delete(struct queue_sm *sm, struct position *pos, slice_t name)
{
    struct consumer *c = consumer_find(sm, pos, name);
    uint64_t pending = c != NULL ? c->n_pends : 0;
    if (c != NULL && pos->part->topic->config.stream) {
        if (pending == pos->pends_by_offset.count && pending >= pos->n_consumers) {
            position_clear_pends(sm, pos);
        }
        c->index = NULL;
        while (!list_empty(&c->pends)) {
            pend_done(sm, CONTAINER_OF(c->pends.next, struct pend, in_consumer));
        }
        consumer_free(sm, pos, c);
    } else if (c != NULL) {
        consumer_release(sm, pos, c);
    }
    queue_reply_u64(sm, QUEUE_DONE, pending);
}

static void consumer_create(struct queue_sm *sm, struct position *pos, slice_t name)
{
    bool there = consumer_find(sm, pos, name) != NULL;
    const char *limit = there ? NULL : position_refuses_consumer(sm, pos, name);
    if (!there && !pos->part->topic->config.stream && sm->levels.queues[pos->part->topic->database] >= LEVEL_EXHAUSTED) {
        limit = QUEUE_LIMIT_CONSUMERS; /* A consumer that reads is created without this command. */
    }
    if (limit != NULL) {
        queue_reply_limit(sm, limit);
        return;
    }
    consumer_get(sm, pos, name);
    queue_reply_u64(sm, QUEUE_DONE, !there);
}

void queue_op_group(struct queue_sm *sm, struct reader *r)
{
    struct queue_group o;
    struct partition *p = queue_get_group(r, sm->cluster_version, &o) ? part_or_refuse(sm, o.topic, o.partition) : NULL;
    if (p == NULL) {
        return;
    }
    struct position *pos = position_find(sm, p, o.group);
    if (sm->opt.assigned != NULL && o.as_of > sm->index) { /* Under PBFT the directory shares this log, so the node has lied. */
        o.as_of = sm->index;
    }
    if (o.action == GROUP_DESTROY && o.as_of != 0) {
        p->forgotten_as_of = o.as_of > p->forgotten_as_of ? o.as_of : p->forgotten_as_of;
        pos = pos != NULL && pos->subscribed_as_of > o.as_of ? NULL : pos; /* It belongs to a newer consumer group of that name. */
    }
    if (o.action == GROUP_CREATE) {
        group_create(sm, p, &o);
    } else if (o.action == GROUP_SUBSCRIBE) {
        group_subscribe(sm, p->topic, &o);
    } else if (pos == NULL) {
        queue_reply(sm, QUEUE_NO_GROUP);
    } else if (o.action == GROUP_DESTROY) {
        group_destroy(sm, p, pos);
    } else if (o.action == GROUP_CREATE_CONSUMER) {
        consumer_create(sm, pos, o.consumer);
    } else {
        consumer_delete(sm, pos, o.consumer);
    }
}

void queue_op_trim(struct queue_sm *sm, struct reader *r)
{
    struct queue_trim o;
    struct partition *p = queue_get_trim(r, &o) ? part_or_refuse(sm, o.topic, o.partition) : NULL;
    if (p != NULL) {
        sm->departure = JOB_PURGED;
        queue_reply_u64(sm, QUEUE_DONE, part_trim_stored(sm, p, o.start));
    }
}

/* Later messages stay, so the pends end one by one, which lets the next message of each key proceed. */
static void purge_below(struct queue_sm *sm, struct partition *p, uint64_t to)
{
    part_raise(sm, p, to);
    list_each(it, &p->positions_all) {
        struct position *pos = CONTAINER_OF(it, struct position, all);
        while (!list_empty(&pos->pends) && CONTAINER_OF(pos->pends.next, struct pend, all)->offset < to) {
            pend_done(sm, CONTAINER_OF(pos->pends.next, struct pend, all));
        }
    }
    queue_emit_woken(sm, p);
}

void queue_op_purge(struct queue_sm *sm, struct reader *r)
{
    struct queue_trim o;
    struct partition *p = queue_get_trim(r, &o) ? part_or_refuse(sm, o.topic, o.partition) : NULL;
    if (p == NULL) {
        return;
    }
    if (p->topic->config.stream) { /* A stream is a key, whose changes go through the command engine. */
        queue_reply_u64(sm, QUEUE_DONE, 0);
        return;
    }
    uint64_t deleted = part_depth(p) + part_held(p), expired = p->expired;
    sm->departure = JOB_PURGED;
    uint64_t to = o.start > 0 && o.start <= p->end && sm->cluster_version >= FEATURE_CHECKED_REMOVALS ? o.start - 1 : p->end;
    part_note_departure(sm, p, p->start < to ? p->start : to, to);
    publisher_ids_release_all(sm, p, NULL, to);
    delays_begin_bulk(p);
    delayed_each(d, p, 0) {
        if (d->offset >= to) {
            break;
        }
        delayed_remove(sm, d);
    }
    delays_end_bulk(p);
    if (to < p->end) {
        purge_below(sm, p, to);
        deleted -= part_depth(p) + part_held(p);
    } else {
        list_each(it, &p->positions_all) {
            position_clear_pends(sm, CONTAINER_OF(it, struct position, all));
        }
        part_raise(sm, p, p->end);
    }
    sm->stats.expired -= p->expired - expired; /* Only messages that are lost to retention count as expired. */
    p->expired = expired;
    part_dirty(sm, p);
    queue_reply_u64(sm, QUEUE_DONE, deleted);
}

/* In a queue topic it goes from every position that does not have it in flight. True: it was somewhere. */
static bool erase_pends(struct queue_sm *sm, struct partition *p, uint64_t offset)
{
    struct delayed *d = p->is_upgraded ? part_delayed(p, offset) : NULL;
    bool was = d != NULL;
    if (d != NULL) {
        delayed_remove(sm, d);
        queue_emit_woken(sm, p); /* A claim may have stopped at the next message of its key. */
    }
    list_each(it, &p->positions_all) {
        struct pend *r = pend_find(CONTAINER_OF(it, struct position, all), offset);
        if (r != NULL && r->state != PEND_IN_FLIGHT) {
            pend_done(sm, r);
            was = true;
        }
    }
    return was;
}

bool part_erase(struct queue_sm *sm, struct partition *p, uint64_t offset, bool trims)
{
    if (!trims && offset < p->end && !queue_sm_deleted(sm, p->topic->id, p->number, offset)) {
        publisher_ids_release(sm, p, offset, offset + 1);
    }
    bool was = !p->topic->config.stream && erase_pends(sm, p, offset);
    if (offset < p->floor || offset >= p->end || part_erased(p, offset)) {
        return was;
    }
    struct id_cursor c = {0};
    struct stream_id id = ids_get(&p->ids, &c, offset);
    p->max_deleted_id = !trims && stream_id_cmp(id, p->max_deleted_id) > 0 ? id : p->max_deleted_id;
    offset_set_add(&p->erased, offset);
    lanes_erase(p, offset);
    part_note_departure(sm, p, offset, offset + 1);
    part_dirty(sm, p);
    return true;
}

void queue_op_erase(struct queue_sm *sm, struct reader *r)
{
    struct queue_erase o;
    struct partition *p = queue_get_erase(r, sm->cluster_version, &o) ? part_or_refuse(sm, o.topic, o.partition) : NULL;
    if (p == NULL) {
        return;
    }
    if (o.n > 0 && !part_bounded_by_memory(sm, p) && bound_reached(sm->opt.bounds, BOUND_ERASED, p->erased.len + o.n - 1)) {
        queue_reply_limit(sm, "deleted messages of a partition");
        return;
    }
    uint64_t n = 0;
    sm->departure = o.trims ? JOB_PURGED : JOB_CANCELLED;
    for (uint32_t i = 0; i < o.n; i++) {
        n += part_erase(sm, p, slice_u64_at(o.offsets, i), o.trims);
    }
    queue_reply_u64(sm, QUEUE_DONE, n);
}

void queue_op_set_id(struct queue_sm *sm, struct reader *r)
{
    struct queue_set_id o;
    if (!queue_get_set_id(r, &o) || (o.may_lower && sm->cluster_version < FEATURE_ENGINE)) {
        return;
    }
    struct partition *p = part_or_refuse(sm, o.topic, o.partition);
    if (p == NULL) {
        return;
    }
    if (stream_id_cmp(o.id, o.may_lower ? part_lowest_last_id(p) : p->last_id) < 0) {
        queue_reply(sm, QUEUE_BAD_ID);
        return;
    }
    p->last_id = o.id;
    p->max_deleted_id = o.max_deleted.ms > 0 || o.max_deleted.seq > 0 ? o.max_deleted : p->max_deleted_id;
    p->entries_added = o.added != UINT64_MAX ? o.added : p->entries_added;
    queue_keys_notify(sm, p->topic);
    queue_reply(sm, QUEUE_DONE);
}
