/* Implements queue_stored.h. */
#include "nodes/queue_node/machine/queue_stored.h"

#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_snapshot.h"

/* --- Finding messages */

uint64_t part_find_stored(const struct partition *p, struct stream_id id)
{
    uint64_t found = ids_find(&p->ids, id, p->end);
    if (found > p->floor || p->start == p->floor) {
        return found > p->floor ? found : p->floor;
    }
    const struct delayed *d = p->is_upgraded ? delays_find_id(p, id) : NULL;
    found = d != NULL && d->offset < p->floor ? d->offset : p->floor;
    list_each (it, &p->positions_all) {
        const struct pend *r = position_seek(CONTAINER_OF(it, struct position, all), 0, id);
        found = r != NULL && r->offset < found ? r->offset : found;
    }
    return found;
}

uint64_t part_stored_after(const struct queue_sm *sm, const struct partition *p, struct stream_id id)
{
    uint64_t offset = part_offset_after(p, id);
    bool is_highest = ++id.seq == 0 && ++id.ms == 0;
    return offset == p->floor && !is_highest && part_includes_held(sm, p) ? part_find_stored(p, id) : offset;
}

bool part_defers(const struct queue_sm *sm, const struct partition *p, uint64_t offset)
{
    const struct delayed *d = part_includes_held(sm, p) ? part_delayed(p, offset) : NULL;
    return d != NULL && d->n_deferring > 0;
}

/* --- Messages that outlive their positions */

/* Makes each held message independent of the positions, by giving it a spared record. Dead letters get none. */
static void spare_held(struct queue_sm *sm, struct partition *p)
{
    queue_view_leave(sm, p); /* A snapshot in progress could not follow insertions between the records. */
    delayed_each (d, p, 0) {
        d->is_spared = delayed_holds(d) && part_has_passed(p, d->offset);
        if (!d->is_spared && part_has_passed(p, d->offset)) {
            delayed_remove(sm, d);
        }
    }
    list_each (it, &p->positions_all) {
        delays_add_for_pends(sm, CONTAINER_OF(it, struct position, all));
    }
}

/* Lets the positions alone decide how long the held messages stay, if the topic has no other rule. */
static void stop_sparing(struct queue_sm *sm, struct partition *p)
{
    if (topic_is_log(p->topic) || p->n_positions == 0) {
        return;
    }
    delays_begin_bulk(p);
    delayed_each (d, p, 0) {
        if (d->is_spared) {
            queue_snap_delayed(sm, d);
            d->is_spared = false;
            delayed_release(sm, d);
        }
    }
    delays_end_bulk(p);
}

void part_change_retention(struct queue_sm *sm, struct partition *p)
{
    if (part_includes_held(sm, p)) {
        (topic_is_log(p->topic) ? spare_held : stop_sparing)(sm, p);
    }
}

void position_hand_back(struct queue_sm *sm, struct position *pos)
{
    struct partition *p = pos->part;
    if (!part_includes_held(sm, p) || p->n_positions > 1) {
        return;
    }
    spare_held(sm, p);
    delays_begin_bulk(p);
    delayed_each (d, p, 0) {
        if (delayed_has_slot(d, pos->slot)) {
            position_set_deferred(sm, pos, d, false);
        }
    }
    delays_end_bulk(p);
}

/* --- Adoption */

static void adopt_pends(struct queue_sm *sm, struct position *pos, const struct position *other, uint64_t from)
{
    for (const struct pend *r = position_seek(other, from, (struct stream_id){0, 0}); r != NULL; r = pend_next(r)) {
        if (pend_has_passed(r) && pend_find(pos, r->offset) == NULL && !part_erased(pos->part, r->offset) &&
            !delayed_has_slot(part_delayed(pos->part, r->offset), pos->slot)) {
            struct pend *mine = pend_new(sm, pos, r->offset, r->id);
            mine->not_before_ms = r->delivery == 0 ? r->not_before_ms : 0;
            mine->was_delayed = r->was_delayed;
            mine->size = r->size;
            mine->key = r->key;
            mine->key_digest = r->key_digest;
            mine->priority = r->priority;
        }
    }
}

void position_adopt(struct queue_sm *sm, struct position *pos, uint64_t from)
{
    struct partition *p = pos->part;
    if (p->topic->config.stream || (p->start == p->floor && p->lanes == NULL)) {
        return;
    }
    bool only_spared = topic_is_log(p->topic) && !part_includes_held(sm, p);
    position_adopt_delayed(sm, pos, from, only_spared);
    list_each (it, &p->positions_all) {
        if (it != &pos->all && !only_spared) {
            adopt_pends(sm, pos, CONTAINER_OF(it, struct position, all), from);
        }
    }
    position_ready_new(sm, pos); /* Keys are taken last, because each position may hold other messages of a key. */
    if (part_includes_held(sm, p)) {
        stop_sparing(sm, p);
    }
}

/* --- Deleting messages */

bool part_drop_undelivered(struct queue_sm *sm, struct partition *p, uint64_t offset)
{
    struct delayed *d = part_delayed(p, offset);
    bool had_any = d != NULL;
    if (d != NULL) {
        delayed_remove(sm, d);
    }
    list_each (it, &p->positions_all) {
        struct pend *r = pend_find(CONTAINER_OF(it, struct position, all), offset);
        if (r != NULL && r->delivery == 0) {
            pend_done(sm, r);
            had_any = true;
        }
    }
    return had_any;
}

void part_raise_expiring(struct queue_sm *sm, struct partition *p, uint64_t to)
{
    uint64_t from = p->floor;
    bool has_waiting = to > from && p->topic->config.ordered && topic_is_log(p->topic) && part_includes_held(sm, p);
    uint64_t taken[PRIORITIES] = {0}; /* part_raise() counts the messages that some position has not taken. */
    for (uint8_t priority = 0; has_waiting && priority < PRIORITIES; priority++) {
        taken[priority] = p->lanes != NULL ? lane_lowest_cursor(p, priority) : part_min_next(p);
    }
    part_raise(sm, p, to);
    for (struct list *it = p->positions_all.next; has_waiting && it != &p->positions_all; it = it->next) {
        const struct pend *r = position_seek(CONTAINER_OF(it, struct position, all), from, (struct stream_id){0, 0});
        for (const struct pend *next; r != NULL && r->offset < to; r = next) {
            next = pend_next(r);
            if (r->delivery == 0 && r->not_before_ms == 0) {
                p->expired += r->offset < taken[r->priority];
                sm->stats.expired += r->offset < taken[r->priority];
                part_drop_undelivered(sm, p, r->offset);
            }
        }
    }
}

uint64_t part_count_trimmable(const struct partition *p)
{
    return part_depth(p) + (p->topic->config.ordered ? part_held(p) : delays_held(p));
}

uint64_t part_next_trimmable(const struct queue_sm *sm, const struct partition *p, uint64_t offset)
{
    if (offset >= p->floor || p->topic->config.ordered) {
        return queue_sm_there(sm, p->topic->id, p->number, offset, false);
    }
    const struct delayed *d = delayed_next(p, &(struct delayed_cursor){offset, 0});
    return d != NULL && d->offset < p->floor ? d->offset : p->floor;
}

uint64_t part_trim_steps(const struct queue_sm *sm, const struct partition *p)
{
    uint64_t steps = 0;
    bool visits = part_includes_held(sm, p) && p->topic->config.ordered;
    for (const struct list *it = p->positions_all.next; visits && it != &p->positions_all; it = it->next) {
        steps += CONTAINER_OF(it, struct position, all)->pends_by_offset.count;
    }
    return steps;
}

uint64_t part_trim_stored(struct queue_sm *sm, struct partition *p, uint64_t to)
{
    uint64_t floor = p->floor, removed = part_raise(sm, p, to), end = to < p->floor ? to : p->floor;
    for (uint64_t at = 0; part_includes_held(sm, p) && (at = part_next_trimmable(sm, p, at)) < end; at++) {
        removed += part_drop_undelivered(sm, p, at) && at < floor;
    }
    return removed;
}
