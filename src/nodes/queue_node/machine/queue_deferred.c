/* Implements how positions defer delayed messages (queue_delayed.h).
 *
 * For each ORDERED key, a position has either one deferred message or a chain of pends, but never both. */
#include "nodes/queue_node/machine/queue_claim_size.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_jobs.h"
#include "nodes/queue_node/machine/queue_ordered_keys.h"
#include "nodes/queue_node/machine/queue_priority.h"

static bool has_key(const struct map_node *node, const void *key)
{
    const struct delayed *d = CONTAINER_OF(node, struct delayed, by_key);
    return keys_are_equal(d->part, d->key, *(const struct message_key *)key);
}

struct delayed *part_deferred_of_key(const struct queue_sm *sm, const struct partition *p, struct message_key key)
{
    struct map_node *node =
        p->delays != NULL && key.hash != 0 ? map_find(&p->delays->by_key, key_map_hash(sm, key), &key, has_key) : NULL;
    return node != NULL ? CONTAINER_OF(node, struct delayed, by_key) : NULL;
}

static uint32_t lowest_free_slot(const struct partition *p)
{
    bool is_used[LIMIT_GROUPS_PER_PARTITION + 2] = {true};
    list_each (it, &p->positions_all) {
        is_used[CONTAINER_OF(it, struct position, all)->slot] = true;
    }
    uint32_t slot = 1;
    while (is_used[slot]) {
        slot++;
    }
    return slot;
}

void position_count_deferred(struct position *pos, const struct delayed *d, int change)
{
    pos->n_deferred += (uint32_t)change;
    *(d->is_due ? &pos->n_available : &pos->n_waiting) += (uint32_t)change;
    pos->n_delayed += d->is_due ? 0 : (uint32_t)change;
}

void position_set_deferred(struct queue_sm *sm, struct position *pos, struct delayed *d, bool defers)
{
    struct delay_index *index = pos->part->delays;
    pos->slot = pos->slot != 0 ? pos->slot : lowest_free_slot(pos->part);
    index->slots = pos->slot > index->slots ? pos->slot : index->slots;
    queue_snap_delayed(sm, d);
    if (d->key.hash != 0 && d->n_deferring == 0) {
        map_insert(&index->by_key, &d->by_key, key_map_hash(sm, d->key));
    }
    delayed_set_slot(d, pos->slot, defers);
    if (d->key.hash != 0 && d->n_deferring == 0) {
        map_remove(&index->by_key, &d->by_key);
    }
    if (d->is_due && !d->gone) {
        delayed_update_tree(d);
    }
    position_count_deferred(pos, d, defers ? 1 : -1);
    if (!defers) {
        part_note_departure(sm, pos->part, d->offset, d->offset + 1);
    }
}

bool position_can_defer(const struct queue_sm *sm, const struct position *pos, const struct delayed *d)
{
    const struct delayed *of_key = part_deferred_of_key(sm, pos->part, d->key);
    return pos->part->is_upgraded &&
           (d->key.hash == 0 || ((of_key == NULL || of_key == d) && chain_find(sm, pos, d->key) == NULL &&
                                 !position_awaits_predecessor(sm, pos, d->offset, d->priority)));
}

/* Returns a pend for the message, which is PEND_NEW and replaces the position's bit. This may free the record. */
static struct pend *new_pend(struct queue_sm *sm, struct position *pos, struct delayed *d)
{
    struct pend *r = pend_new(sm, pos, d->offset, d->id);
    r->priority = d->priority;
    r->size = d->size & SIZE_MAX_UNITS;
    r->not_before_ms = d->due_ms;
    r->was_delayed = delayed_was_asked(sm, d);
    r->key = d->key.hash;
    r->key_digest = d->key.digest;
    if (delayed_has_slot(d, pos->slot)) {
        position_set_deferred(sm, pos, d, false);
        delayed_release(sm, d);
    }
    return r;
}

/* Works like new_pend(), and makes the pend blocked, waiting or available. */
static struct pend *add_pend(struct queue_sm *sm, struct position *pos, struct delayed *d)
{
    bool is_due = d->is_due;
    struct pend *r = new_pend(sm, pos, d);
    if (!pend_take_key(sm, r)) {
        return r;
    }
    if (is_due) {
        r->ready_ms = sm->time_ms;
        pend_set_available(r);
    } else {
        pend_set_waiting(sm, r);
    }
    return r;
}

void position_take_delayed(struct queue_sm *sm, struct position *pos, struct delayed *d)
{
    if (position_can_defer(sm, pos, d)) {
        position_set_deferred(sm, pos, d, true);
    } else {
        add_pend(sm, pos, d);
    }
}

uint64_t position_defer_run(struct queue_sm *sm, struct position *pos, uint64_t most)
{
    uint64_t count = 0, room = bound_of(sm->opt.bounds, BOUND_DELAYED) * LIMIT_DELAYED_FACTOR;
    delayed_each (d, pos->part, pos->next) {
        if (count == most || pos->n_delayed >= room || d->offset != pos->next || d->is_due || d->priority > 0 ||
            !position_can_defer(sm, pos, d)) {
            break;
        }
        pos->next++;
        position_set_deferred(sm, pos, d, true);
        count++;
    }
    return count;
}

void position_undefer_key(struct queue_sm *sm, struct position *pos, struct message_key key)
{
    struct delayed *d = pos->n_deferred > 0 ? part_deferred_of_key(sm, pos->part, key) : NULL;
    if (delayed_has_slot(d, pos->slot)) {
        add_pend(sm, pos, d);
    }
}

void position_undefer_new_keys(struct queue_sm *sm, struct position *pos)
{
    for (struct list *it = pos->pends.next; pos->n_deferred > 0 && it != &pos->pends; it = it->next) {
        const struct pend *r = CONTAINER_OF(it, struct pend, all);
        struct delayed *d = r->state == PEND_NEW ? part_deferred_of_key(sm, pos->part, pend_key(r)) : NULL;
        if (delayed_has_slot(d, pos->slot)) {
            new_pend(sm, pos, d);
        }
    }
}

struct delayed *position_first_due(const struct position *pos, uint8_t priority)
{
    return pos->n_deferred > 0 ? delay_tree_first(pos->part->delays->trees[true][priority], pos->slot) : NULL;
}

struct pend *position_next_available(struct queue_sm *sm, struct position *pos, uint8_t priority, uint64_t below)
{
    struct pend *r = tree_from(pos->available[priority], 0);
    struct delayed *d = position_first_due(pos, priority);
    r = r != NULL && r->offset < below ? r : NULL;
    return d != NULL && d->offset < (r != NULL ? r->offset : below) ? add_pend(sm, pos, d) : r;
}

void position_adopt_delayed(struct queue_sm *sm, struct position *pos, uint64_t from, bool only_spared)
{
    const struct partition *p = pos->part;
    delays_begin_bulk(pos->part);
    delayed_each (d, p, p->is_upgraded ? from : p->end) {
        if (d->offset >= p->floor && p->lanes == NULL) {
            break;
        }
        bool is_stored = only_spared ? d->is_spared : delayed_holds(d) && part_has_passed(p, d->offset);
        if (!is_stored || delayed_has_slot(d, pos->slot) || pend_find(pos, d->offset) != NULL) {
            continue;
        }
        if (position_can_defer(sm, pos, d)) {
            position_set_deferred(sm, pos, d, true);
        } else {
            new_pend(sm, pos, d);
        }
    }
    delays_end_bulk(pos->part);
}

void position_forget_deferred(struct queue_sm *sm, struct position *pos, uint64_t place, bool spares_delayed)
{
    delays_begin_bulk(pos->part);
    delayed_each (d, pos->part, pos->n_deferred > 0 ? 0 : pos->part->end) {
        if (!delayed_has_slot(d, pos->slot)) {
            continue;
        }
        if ((d->offset < place && (!spares_delayed || d->is_stand_in)) || !position_has_taken(pos, d->offset)) {
            position_set_deferred(sm, pos, d, false);
            delayed_release(sm, d);
        } else if (!position_can_defer(sm, pos, d)) {
            new_pend(sm, pos, d);
        }
    }
    delays_end_bulk(pos->part);
}
