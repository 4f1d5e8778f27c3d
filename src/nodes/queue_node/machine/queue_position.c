/* Positions: what one consumer group has taken up of one partition and not done, and the states a message goes through there.
 *
 *   (backlog) -> IN_FLIGHT -> done
 *   (backlog) -> WAITING or BLOCKED -> AVAILABLE -> IN_FLIGHT; IN_FLIGHT -> WAITING or AVAILABLE; IN_FLIGHT -> DEAD -> AVAILABLE (redriven)
 *
 * Invariants: every message below `next` that has no pend is done for this group; a pend is in exactly the lists of its state; Q4 of a
 * key at most one pend is not BLOCKED (the chain's active one) unless it is dead; Q8 dead is a state, so a message is dead or in its queue, never
 * both. */
#include "nodes/queue_node/machine/queue_priority.h"
#include "nodes/queue_node/machine/queue_jobs.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_ordered_keys.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_limits.h"
#include "nodes/queue_node/machine/queue_retries.h"

#include "utils/alloc.h"
#include "utils/hash.h"

static bool position_eq(const struct map_node *n, const void *key)
{
    return slice_eq(position_name(CONTAINER_OF(n, struct position, by_name)), *(const slice_t *)key);
}

static bool consumer_eq(const struct map_node *n, const void *key)
{
    return slice_eq(consumer_name(CONTAINER_OF(n, struct consumer, by_name)), *(const slice_t *)key);
}

static bool pend_eq(const struct map_node *n, const void *key)
{
    return CONTAINER_OF(n, struct pend, by_offset)->offset == *(const uint64_t *)key;
}

static void set_position_count(struct queue_sm *sm, struct partition *p, uint32_t count)
{
    if (sm->opt.without_cache && p->topic->config.stream && p->serial >= sm->flushed_serial) {
        stream_count_bytes(sm, p->topic, &sm->group_bytes, part_excess_bytes(sm, count) - part_excess_bytes(sm, p->n_positions));
    }
    p->n_positions = count;
}

struct position *position_find(const struct queue_sm *sm, const struct partition *p, slice_t name)
{
    struct map_node *n = map_find((struct map *)&p->positions, hash_bytes(sm->opt.hash_key, name), &name, position_eq);
    return n != NULL ? CONTAINER_OF(n, struct position, by_name) : NULL;
}

struct position *position_new(struct queue_sm *sm, struct partition *p, slice_t name)
{
    struct position *pos = xcalloc(1, sizeof *pos + name.len);
    pos->part = p;
    pos->limiter = limiter_find(sm, p->topic, name);
    pos->serial = sm->next_serial++;
    pos->name_digest = p->topic->config.stream ? 0 : consumer_group_digest(name);
    pos->next = p->floor;
    pos->entries_read = ENTRIES_READ_DERIVED;
    position_rewind_lanes(pos);
    pos->name_len = (uint16_t)name.len;
    memcpy(pos->name, name.ptr, name.len);
    map_init(&pos->pends_by_offset);
    map_init(&pos->keys);
    map_init(&pos->consumers_by_name);
    list_init(&pos->pends);
    list_init(&pos->ready);
    list_init(&pos->consumers);
    timer_init(&pos->pause.timer);
    pos->pause.kind = QDUE_PAUSE;
    map_insert(&p->positions, &pos->by_name, hash_bytes(sm->opt.hash_key, name));
    list_push_back(&p->positions_all, &pos->all);
    set_position_count(sm, p, p->n_positions + 1);
    position_count_bytes(sm, pos, &pos->consumer_bytes, STREAM_GROUP_BYTES + pos->name_len);
    queue_keys_notify(sm, p->topic);
    return pos;
}

void position_ready_new(struct queue_sm *sm, struct position *pos)
{
    position_undefer_new_keys(sm, pos);
    list_each(it, &pos->pends) {
        struct pend *r = CONTAINER_OF(it, struct pend, all);
        if (r->state == PEND_NEW && pend_take_key(sm, r)) { /* what is dead stays so */
            pend_ready(sm, r);
        }
    }
}

void position_free(struct queue_sm *sm, struct position *pos)
{
    if (pos->limiter != NULL) {
        limiter_free(sm, pos);
    }
    wheel_cancel(&sm->wheel, &pos->pause.timer);
    position_forget_deferred(sm, pos, UINT64_MAX, false);
    position_clear_pends(sm, pos);
    list_each_safe(it, &pos->consumers) {
        consumer_free(sm, pos, CONTAINER_OF(it, struct consumer, all));
    }
    queue_snap_leave_position(pos);
    map_fini(&pos->pends_by_offset);
    map_fini(&pos->keys);
    map_fini(&pos->consumers_by_name);
    map_remove(&pos->part->positions, &pos->by_name);
    list_remove(&pos->all);
    pos->part->last_named = NULL;
    set_position_count(sm, pos->part, pos->part->n_positions - 1);
    position_count_bytes(sm, pos, &pos->consumer_bytes, -(STREAM_GROUP_BYTES + pos->name_len));
    queue_keys_notify(sm, pos->part->topic);
    position_free_retries(pos);
    free(pos);
}

struct consumer *consumer_find(const struct queue_sm *sm, const struct position *pos, slice_t name)
{
    struct map_node *n = map_find((struct map *)&pos->consumers_by_name, hash_bytes(sm->opt.hash_key, name), &name, consumer_eq);
    return n != NULL ? CONTAINER_OF(n, struct consumer, by_name) : NULL;
}

struct consumer *consumer_get(struct queue_sm *sm, struct position *pos, slice_t name)
{
    struct consumer *c = consumer_find(sm, pos, name);
    if (c != NULL) {
        return c;
    }
    c = xcalloc(1, sizeof *c + name.len);
    c->seen_ms = sm->time_ms;
    c->active_ms = UINT64_MAX;
    c->saved = sm->snap_writer.generation;
    c->order = ++sm->snap_writer.last_order;
    c->name_len = (uint16_t)name.len;
    memcpy(c->name, name.ptr, name.len);
    list_init(&c->pends);
    map_insert(&pos->consumers_by_name, &c->by_name, hash_bytes(sm->opt.hash_key, name));
    list_push_back(&pos->consumers, &c->all);
    pos->n_consumers++;
    position_count_bytes(sm, pos, &pos->consumer_bytes, STREAM_CONSUMER_BYTES + c->name_len);
    return c;
}

void consumer_free(struct queue_sm *sm, struct position *pos, struct consumer *c)
{
    syn_assert(c->n_pends == 0 && list_empty(&c->pends));
    queue_snap_leave_consumer(sm, pos, c);
    pos->owner = pos->owner == c ? NULL : pos->owner;
    map_remove(&pos->consumers_by_name, &c->by_name);
    list_remove(&c->all);
    pos->n_consumers--;
    position_count_bytes(sm, pos, &pos->consumer_bytes, -(STREAM_CONSUMER_BYTES + c->name_len));
    free(c);
}

void consumer_rest(struct queue_sm *sm, struct position *pos, struct consumer *c)
{
    if (c != NULL && c->n_pends == 0 && !c->held && pos->owner != c && !pos->part->topic->config.stream) {
        consumer_free(sm, pos, c);
    }
}

struct pend *pend_find(const struct position *pos, uint64_t offset)
{
    struct map_node *n = map_find((struct map *)&pos->pends_by_offset, hash_u64(offset), &offset, pend_eq);
    return n != NULL ? CONTAINER_OF(n, struct pend, by_offset) : NULL;
}

static struct pend *pend_alloc(struct queue_sm *sm)
{
    if (sm->free_pends == NULL) {
        struct pend_slab *s = xmalloc(sizeof *s);
        s->next = sm->slabs;
        sm->slabs = s;
        sm->n_slabs++;
        for (int i = PENDS_PER_SLAB - 1; i >= 0; i--) {
            s->pends[i].all.next = sm->free_pends;
            sm->free_pends = &s->pends[i].all;
        }
    }
    syn_assert(sm->free_pends != NULL);
    struct pend *r = CONTAINER_OF(sm->free_pends, struct pend, all);
    sm->free_pends = r->all.next;
    return r;
}

struct pend *pend_new(struct queue_sm *sm, struct position *pos, uint64_t offset, struct stream_id id)
{
    bool is_last = list_empty(&pos->pends) || CONTAINER_OF(pos->pends.prev, struct pend, all)->offset < offset;
    return pend_new_near(sm, pos, offset, id, is_last ? &pos->pends : &position_seek(pos, offset, (struct stream_id){0, 0})->all);
}

struct pend *pend_new_near(struct queue_sm *sm, struct position *pos, uint64_t offset, struct stream_id id, struct list *near)
{
    struct pend *r = pend_alloc(sm);
    *r = (struct pend){.pos = pos, .offset = offset, .id = id, .saved = sm->snap_writer.generation};
    r->due.kind = QDUE_PEND;
    timer_init(&r->due.timer);
    list_init(&r->in_consumer);
    list_init(&r->in_chain);
    map_insert(&pos->pends_by_offset, &r->by_offset, hash_u64(offset));
    struct list *at = near; /* it goes before this one */
    while (at != &pos->pends && CONTAINER_OF(at, struct pend, all)->offset < offset) {
        at = at->next;
    }
    while (at->prev != &pos->pends && CONTAINER_OF(at->prev, struct pend, all)->offset > offset) {
        at = at->prev;
    }
    list_push_back(at, &r->all);
    if (pos->index != NULL) {
        tree_add(&pos->index, TREE_OF_POSITION, r);
    }
    position_count_bytes(sm, pos, &pos->pend_bytes, STREAM_PEND_BYTES);
    return r;
}

void pend_leave(struct queue_sm *sm, struct pend *r)
{
    struct position *pos = r->pos;
    queue_snap_pend(sm, r);
    if (sm->out != NULL && !pos->part->topic->config.stream && (part_level(sm, pos->part) > LEVEL_AMPLE || position_unsettled(pos) >= bound_of(sm->opt.bounds, BOUND_PENDING))) {
        queue_emit_woken(sm, pos->part); /* A consumer may be waiting for room. */
    }
    switch (r->state) {
    case PEND_IN_FLIGHT:
        wheel_cancel(&sm->wheel, &r->due.timer);
        list_remove(&r->in_consumer);
        if (r->consumer->index != NULL) {
            tree_remove(&r->consumer->index, TREE_OF_STATE, r);
        }
        if (pend_name_bytes(r->consumer->name_len) > 0) {
            position_count_bytes(sm, pos, &pos->pend_bytes, -r->consumer->name_len);
        }
        r->consumer->n_pends--;
        r->consumer = NULL;
        pos->n_in_flight--;
        sm->stats.in_flight--;
        if (pos->limiter != NULL) {
            limiter_vacate(sm, pos->limiter, 1);
        }
        break;
    case PEND_AVAILABLE:
        if (retry_must_queue(r)) {
            retry_dequeue(r);
        } else {
            tree_remove(&pos->available[r->priority], TREE_OF_STATE, r);
        }
        list_remove(&r->in_consumer);
        r->ready_ms = 0;
        pos->n_available--;
        break;
    case PEND_WAITING:
        pos->n_retrying -= r->delivery != 0;
        pos->n_backing_off -= r->deliveries > 0;
        wheel_cancel(&sm->wheel, &r->due.timer);
        pos->n_waiting--;
        pos->n_delayed -= r->not_before_ms != 0;
        break;
    case PEND_BLOCKED: pos->n_waiting--;
        pos->n_blocked_delayed -= r->not_before_ms != 0;
        pos->n_delayed -= r->not_before_ms != 0; break;
    case PEND_DEAD:
        tree_remove(&pos->dead, TREE_OF_STATE, r);
        tree_remove(&pos->deaths, TREE_OF_DEATHS, r);
        pos->note_bytes -= sizeof *r->note + r->note->len;
        free(r->note);
        r->note = NULL;
        pos->n_dead--;
        sm->stats.dead--;
        break;
    default: break;
    }
    r->state = PEND_NEW;
}

void pend_free(struct queue_sm *sm, struct pend *r)
{
    struct position *pos = r->pos;
    syn_assert(r->state == PEND_NEW && r->chain == NULL && r->note == NULL);
    if (pos->pends.next == &r->all) {
        part_dirty(sm, pos->part);
    }
    if (r->job != NULL) {
        pend_forget_job(sm, r);
    }
    part_note_departure(sm, pos->part, r->offset, r->offset + 1);
    retry_forget(r);
    map_remove(&pos->pends_by_offset, &r->by_offset);
    queue_snap_leave_pend(sm, r);
    list_remove(&r->all);
    if (pos->index != NULL) {
        tree_remove(&pos->index, TREE_OF_POSITION, r);
    }
    position_count_bytes(sm, pos, &pos->pend_bytes, -STREAM_PEND_BYTES);
    r->all.next = sm->free_pends;
    sm->free_pends = &r->all;
}

void pend_set_in_flight(struct queue_sm *sm, struct pend *r, struct consumer *c, uint64_t deadline_ms)
{
    syn_assert(r->state == PEND_NEW);
    r->state = PEND_IN_FLIGHT;
    r->has_timed_out = false;
    if (r->retry != NULL) {
        r->retry->must_queue = false;
    }
    r->consumer = c;
    c->n_pends++;
    list_push_back(&c->pends, &r->in_consumer);
    if (c->index != NULL) {
        tree_add(&c->index, TREE_OF_STATE, r);
    }
    if (pend_name_bytes(c->name_len) > 0) {
        position_count_bytes(sm, r->pos, &r->pos->pend_bytes, c->name_len);
    }
    r->pos->n_in_flight++;
    sm->stats.in_flight++;
    if (r->pos->limiter != NULL) {
        limiter_occupy(r->pos->limiter);
    }
    if (deadline_ms != UINT64_MAX) {
        wheel_set(&sm->wheel, &r->due.timer, deadline_ms);
        r->pos->had_deadlines = true;
    }
}

void pend_set_available(struct pend *r)
{
    syn_assert(r->state == PEND_NEW);
    r->state = PEND_AVAILABLE;
    if (retry_must_queue(r)) {
        retry_enqueue(r);
    } else {
        tree_add(&r->pos->available[r->priority], TREE_OF_STATE, r);
    }
    list_push_back(&r->pos->ready, &r->in_consumer);
    r->pos->n_available++;
}

void pend_set_waiting(struct queue_sm *sm, struct pend *r)
{
    syn_assert(r->state == PEND_NEW);
    r->state = PEND_WAITING;
    r->pos->n_retrying += r->delivery != 0;
    r->pos->n_backing_off += r->deliveries > 0;
    wheel_set(&sm->wheel, &r->due.timer, r->not_before_ms);
    r->pos->n_waiting++;
    r->pos->n_delayed += r->not_before_ms != 0;
}

void pend_set_blocked(struct pend *r)
{
    syn_assert(r->state == PEND_NEW && r->chain != NULL);
    r->state = PEND_BLOCKED;
    r->pos->n_blocked_delayed += r->not_before_ms != 0;
    r->pos->n_waiting++;
    r->pos->n_delayed += r->not_before_ms != 0;
}

void pend_set_dead(struct queue_sm *sm, struct pend *r, uint64_t wall_ms, slice_t reason)
{
    syn_assert(r->state == PEND_NEW && r->chain == NULL);
    r->state = PEND_DEAD;
    retry_forget(r);
    r->note = xmalloc(sizeof *r->note + reason.len);
    r->note->wall_ms = wall_ms;
    r->note->len = (uint32_t)reason.len;
    if (reason.len > 0) {
        memcpy(r->note->reason, reason.ptr, reason.len);
    }
    tree_add(&r->pos->dead, TREE_OF_STATE, r);
    tree_add(&r->pos->deaths, TREE_OF_DEATHS, r);
    r->pos->note_bytes += sizeof *r->note + reason.len;
    r->pos->n_dead++;
    sm->stats.dead++;
}

bool position_key_is_busy(const struct queue_sm *sm, const struct position *pos, struct message_key key)
{
    const struct key_chain *ch = chain_find(sm, pos, key);
    return ch != NULL ? ch->active != NULL : delayed_has_slot(part_deferred_of_key(sm, pos->part, key), pos->slot);
}

struct key_chain *chain_get(struct queue_sm *sm, struct position *pos, struct message_key key)
{
    struct key_chain *ch = chain_find(sm, pos, key);
    if (ch != NULL) {
        return ch;
    }
    ch = sm->free_chains;
    if (ch != NULL) {
        sm->free_chains = ch->next_free;
    } else {
        ch = xmalloc(sizeof *ch);
    }
    *ch = (struct key_chain){.key = key};
    list_init(&ch->pends);
    map_insert(&pos->keys, &ch->by_key, key_map_hash(sm, key));
    return ch;
}

void chain_insert(struct key_chain *ch, struct pend *r)
{
    struct list *at = ch->inserted[r->priority] != NULL ? &ch->inserted[r->priority]->in_chain : ch->pends.next;
    if (at != &ch->pends && CONTAINER_OF(ch->pends.prev, struct pend, in_chain)->offset < r->offset) {
        at = &ch->pends;
    }
    while (at != &ch->pends && CONTAINER_OF(at, struct pend, in_chain)->offset < r->offset) {
        at = at->next;
    }
    while (at->prev != &ch->pends && CONTAINER_OF(at->prev, struct pend, in_chain)->offset > r->offset) {
        at = at->prev;
    }
    list_push_back(at, &r->in_chain);
    r->chain = ch;
    ch->inserted[r->priority] = r;
}

void chain_resume(struct queue_sm *sm, struct key_chain *ch)
{
    struct pend *first = ch != NULL && ch->active == NULL ? CONTAINER_OF(ch->pends.next, struct pend, in_chain) : NULL;
    if (first != NULL && !position_awaits_predecessor(sm, first->pos, first->offset, first->priority)) {
        syn_assert(first->state == PEND_BLOCKED);
        ch->active = first;
        pend_leave(sm, first);
        pend_ready(sm, first);
    }
}

bool pend_take_key(struct queue_sm *sm, struct pend *r)
{
    if (r->key == 0 || MUTANT("Q4")) {
        return true;
    }
    position_undefer_key(sm, r->pos, pend_key(r));
    struct key_chain *ch = chain_get(sm, r->pos, pend_key(r));
    chain_insert(ch, r);
    if (ch->active == NULL && ch->pends.next == &r->in_chain && !position_awaits_predecessor(sm, r->pos, r->offset, r->priority)) {
        ch->active = r;
        return true;
    }
    pend_set_blocked(r);
    return false;
}

void pend_drop_key(struct queue_sm *sm, struct pend *r)
{
    struct key_chain *ch = r->chain;
    if (ch == NULL) {
        return;
    }
    list_remove(&r->in_chain);
    ch->inserted[r->priority] = ch->inserted[r->priority] == r ? NULL : ch->inserted[r->priority];
    r->chain = NULL;
    bool was_active = ch->active == r;
    ch->active = was_active ? NULL : ch->active;
    if (list_empty(&ch->pends)) {
        map_remove(&r->pos->keys, &ch->by_key);
        ch->next_free = sm->free_chains;
        sm->free_chains = ch;
    } else if (was_active) {
        chain_resume(sm, ch);
    }
}

void pend_ready(struct queue_sm *sm, struct pend *r)
{
    if (r->not_before_ms > sm->time_ms) {
        pend_set_waiting(sm, r);
    } else {
        r->ready_ms = r->pos->part->is_upgraded ? sm->time_ms : 0;
        pend_set_available(r);
        queue_emit_woken(sm, r->pos->part);
    }
}

void pend_done(struct queue_sm *sm, struct pend *r)
{
    struct position *pos = r->pos;
    struct consumer *c = r->consumer;
    pend_leave(sm, r);
    pend_drop_key(sm, r);
    pend_free(sm, r);
    consumer_rest(sm, pos, c);
}

void pend_die(struct queue_sm *sm, struct pend *r, slice_t reason)
{
    struct position *pos = r->pos;
    struct consumer *c = r->consumer;
    pos->dead_lettered++;
    sm->stats.dead_lettered++;
    queue_event(sm, QUEUE_EV_DEAD, pos->part->topic, pos);
    if (MUTANT("S54")) {
        pend_done(sm, r);
        return;
    }
    pend_leave(sm, r);
    pend_drop_key(sm, r);
    uint64_t flag = sm->cluster_version >= FEATURE_DEAD_LETTER_ORDER ? DEATH_IS_ORDERED : 0;
    pend_set_dead(sm, r, sm->cluster_version > CLUSTER_VERSION_FIRST ? sm->head.wall_ms | flag : sm->age_ms, reason);
    job_on_death(sm, r);
    consumer_rest(sm, pos, c);
}

void pend_return(struct queue_sm *sm, struct pend *r, uint64_t not_before_ms)
{
    struct position *pos = r->pos;
    struct consumer *c = r->consumer;
    if (pend_is_acknowledged(r)) {
        pend_acknowledge(sm, r, NULL);
        return;
    }
    if (part_erased(pos->part, r->offset) && !pos->part->topic->config.stream) {
        job_finish(sm, r, JOB_CANCELLED, NULL);
        pend_done(sm, r);
        return;
    }
    pend_leave(sm, r);
    r->not_before_ms = not_before_ms;
    pend_ready(sm, r);
    chain_prefer_first(sm, r->chain);
    consumer_rest(sm, pos, c);
}
