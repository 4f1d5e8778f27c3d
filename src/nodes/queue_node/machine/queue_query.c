/* Look-ins: what queries, the leader, drivers and checkers read. Nothing here changes anything that an apply could see (a map that is being
 * resized moves a bucket when it is searched, and that is all). */
#include "nodes/queue_node/machine/queue_priority.h"
#include "nodes/queue_node/machine/queue_outcomes.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_retained.h"
#include "nodes/queue_node/machine/queue_stored.h"

enum { PROBED_OFFSETS_MAX = 8192 }; /* A rewritten chunk can span millions. */

static const struct partition *part_find(const struct queue_sm *sm, uint64_t topic, uint32_t number)
{
    const struct topic *t = topic_live(sm, topic);
    return t != NULL ? topic_part(t, number) : NULL;
}

static const struct position *pos_find(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group)
{
    const struct partition *p = part_find(sm, topic, partition);
    return p != NULL ? position_find(sm, p, group) : NULL;
}

uint64_t queue_sm_topic_now(const struct queue_sm *sm, uint64_t topic)
{
    const struct topic *t = topic_find_root(sm, topic);
    return t != NULL && !topic_is_flushed(sm, t) ? t->id : 0;
}

bool queue_sm_topic(const struct queue_sm *sm, uint64_t topic, struct topic_config *config, slice_t *name, uint64_t *version)
{
    const struct topic *t = topic_find(sm, topic);
    if (t == NULL) {
        return false;
    }
    if (config != NULL) {
        *config = t->config;
    }
    if (name != NULL) {
        *name = topic_name(t);
    }
    if (version != NULL) {
        *version = t->version;
    }
    return true;
}

void queue_sm_topics(const struct queue_sm *sm, void (*fn)(void *arg, uint64_t topic, slice_t name, const struct topic_config *config), void *arg)
{
    list_each(it, (struct list *)&sm->topics_all) {
        const struct topic *t = CONTAINER_OF(it, struct topic, all);
        fn(arg, t->id, topic_name(t), &t->config);
    }
}

void queue_sm_partitions(const struct queue_sm *sm, uint64_t topic, void (*fn)(void *arg, uint32_t partition), void *arg)
{
    const struct topic *t = topic_find(sm, topic);
    for (uint32_t i = 0; t != NULL && i < t->n_parts; i++) {
        fn(arg, t->parts[i]->number);
    }
}

/* The first pend of this position at or after offset, below the floor; NULL: none. */
static const struct pend *pend_below(const struct position *pos, uint64_t offset)
{
    const struct pend *r = position_seek(pos, offset, (struct stream_id){0, 0});
    return r != NULL && r->offset < pos->part->floor ? r : NULL;
}

/* Counts the pends of messages that nothing else keeps. They come first, so the search starts at the end. */
static uint64_t position_held(const struct position *pos)
{
    uint64_t n = pos->pends_by_offset.count;
    for (const struct list *it = pos->pends.prev; it != &pos->pends && CONTAINER_OF(it, struct pend, all)->offset >= pos->part->floor; it = it->prev) {
        n -= !pend_has_passed(CONTAINER_OF(it, struct pend, all));
    }
    return n;
}

/* The pends of several positions are merged by offset, so that each message counts once. */
uint64_t part_held(const struct partition *p)
{
    if (p->topic->config.stream || (p->start == p->floor && p->lanes == NULL)) {
        return 0;
    }
    uint64_t n = delays_held(p);
    if (p->n_positions == 0) {
        return n;
    }
    if (p->n_positions == 1 && n == 0) {
        return position_held(CONTAINER_OF(p->positions_all.next, struct position, all));
    }
    const struct pend **heads = xcalloc(p->n_positions, sizeof *heads), *lowest = NULL;
    uint32_t n_heads = 0;
    list_each(it, (struct list *)&p->positions_all) {
        heads[n_heads] = position_seek(CONTAINER_OF(it, struct position, all), 0, (struct stream_id){0, 0});
        n_heads += heads[n_heads] != NULL;
    }
    do {
        const struct pend *counted = lowest;
        lowest = NULL;
        for (uint32_t i = 0; i < n_heads; i++) {
            heads[i] = heads[i] != NULL && counted != NULL && heads[i]->offset == counted->offset ? pend_next(heads[i]) : heads[i];
            lowest = heads[i] != NULL && (lowest == NULL || heads[i]->offset < lowest->offset) ? heads[i] : lowest;
        }
        n += lowest != NULL && pend_has_passed(lowest) && !delayed_holds(part_delayed(p, lowest->offset));
    } while (lowest != NULL);
    free(heads);
    return n;
}

/* The first message at or above the floor that is not erased; p->end: none. */
static uint64_t first_live(const struct partition *p)
{
    uint64_t offset = p->floor;
    for (size_t i = 0; i < p->erased.len && offset_set_at(&p->erased, i) == offset; i++) {
        offset++;
    }
    return part_skip_gap(p, offset);
}

bool queue_sm_partition(const struct queue_sm *sm, uint64_t topic, uint32_t partition, struct partition_info *out)
{
    const struct partition *p = part_find(sm, topic, partition);
    if (p == NULL) {
        return false;
    }
    *out = (struct partition_info){.start = p->start, .end = p->end, .bytes = part_bytes(p), .delayed = delays_count(p, false, p->floor)};
    out->deleted = p->end - p->start - part_depth(p) - part_held(p);
    out->published = p->published;
    out->expired = p->expired;
    out->last_id = p->last_id;
    out->entries_added = p->entries_added;
    out->max_deleted_id = p->max_deleted_id;
    out->groups = p->n_positions;
    uint64_t first = first_live(p);
    if (first < p->end) {
        struct id_cursor c = {0};
        out->first_id = ids_get(&p->ids, &c, first);
    }
    return true;
}

uint64_t queue_sm_find_id(const struct queue_sm *sm, uint64_t topic, uint32_t partition, struct stream_id id)
{
    const struct partition *p = part_find(sm, topic, partition);
    if (p == NULL) {
        return UINT64_MAX;
    }
    uint64_t offset = ids_find(&p->ids, id, p->end);
    return offset > p->floor ? offset : part_includes_held(sm, p) ? part_find_stored(p, id) : p->floor;
}

static void describe(const struct position *pos, struct group_info *g)
{
    *g = (struct group_info){.name = position_name(pos), .generation = pos->generation, .next = pos->next};
    g->owner = pos->owner != NULL ? consumer_name(pos->owner) : SLICE_NONE;
    g->pending = pos->n_in_flight;
    g->available = pos->n_available;
    g->waiting = pos->n_waiting;
    g->dead = pos->n_dead;
    g->lag = position_lag(pos);
    g->delivered = pos->delivered;
    g->redelivered = pos->redelivered;
    g->acked = pos->acked;
    g->dead_lettered = pos->dead_lettered;
    g->redriven = pos->redriven;
    g->last_id = pos->last_id;
    g->consumers = pos->n_consumers;
    list_each(it, (struct list *)&pos->consumers) {
        const struct consumer *c = CONTAINER_OF(it, struct consumer, all);
        if (c->n_pends > 0) {
            uint64_t ms = CONTAINER_OF(c->pends.next, struct pend, in_consumer)->delivered_ms;
            g->oldest_ms = g->oldest_ms == 0 || ms < g->oldest_ms ? ms : g->oldest_ms;
        }
    }
}

void queue_sm_groups(const struct queue_sm *sm, uint64_t topic, uint32_t partition, void (*fn)(void *arg, const struct group_info *g), void *arg)
{
    const struct partition *p = part_find(sm, topic, partition);
    if (p == NULL) {
        return;
    }
    list_each(it, (struct list *)&p->positions_all) {
        struct group_info g;
        describe(CONTAINER_OF(it, struct position, all), &g);
        fn(arg, &g);
    }
}

bool queue_sm_is_paused(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group)
{
    const struct position *pos = pos_find(sm, topic, partition, group);
    return pos != NULL && pos->is_paused;
}

bool queue_sm_group(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group, struct group_info *out)
{
    const struct position *pos = pos_find(sm, topic, partition, group);
    if (pos != NULL) {
        describe(pos, out);
    }
    return pos != NULL;
}

void queue_sm_dead(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group, uint64_t from, uint32_t max,
                   void (*fn)(void *arg, const struct dead_info *d), void *arg)
{
    const struct position *pos = pos_find(sm, topic, partition, group);
    const struct pend *r = pos != NULL ? tree_from(pos->dead, from) : NULL;
    for (uint32_t i = 0; i < max && r != NULL; i++) {
        struct dead_info d = {.offset = r->offset, .id = r->id, .deliveries = r->deliveries, .died_wall_ms = r->note->wall_ms & ~DEATH_IS_ORDERED};
        d.reason = slice_of(r->note->reason, r->note->len);
        fn(arg, &d);
        r = tree_from(pos->dead, r->offset + 1);
    }
}

static void give_pending(const struct queue_sm *sm, const struct pend *r, uint64_t now_log_ms, void (*fn)(void *arg, const struct pending_info *p), void *arg)
{
    uint64_t now = now_log_ms > sm->time_ms ? now_log_ms : sm->time_ms;
    struct pending_info info = {.offset = r->offset, .id = r->id, .deliveries = r->deliveries, .generation = r->generation};
    info.delivery = r->delivery;
    info.idle_ms = now - r->delivered_ms;
    info.consumer = consumer_name(r->consumer);
    fn(arg, &info);
}

void queue_sm_pending(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group, uint64_t now_log_ms, uint64_t from,
                      uint32_t max, void (*fn)(void *arg, const struct pending_info *p), void *arg)
{
    const struct position *pos = pos_find(sm, topic, partition, group);
    if (pos == NULL) {
        return;
    }
    uint32_t n = 0;
    for (const struct pend *r = position_seek(pos, from, (struct stream_id){0, 0}); r != NULL; r = pend_next(r)) {
        if (r->state == PEND_IN_FLIGHT) {
            if (n++ == max) {
                return;
            }
            give_pending(sm, r, now_log_ms, fn, arg);
        }
    }
}

void queue_sm_pending_one(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group, uint64_t now_log_ms, uint64_t offset,
                          void (*fn)(void *arg, const struct pending_info *p), void *arg)
{
    const struct position *pos = pos_find(sm, topic, partition, group);
    const struct pend *r = pos != NULL ? pend_find(pos, offset) : NULL;
    if (r != NULL && r->state == PEND_IN_FLIGHT) {
        give_pending(sm, r, now_log_ms, fn, arg);
    }
}

void queue_sm_consumers(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group, uint64_t now_log_ms,
                        void (*fn)(void *arg, const struct consumer_info *c), void *arg)
{
    const struct position *pos = pos_find(sm, topic, partition, group);
    if (pos == NULL) {
        return;
    }
    uint64_t now = now_log_ms > sm->time_ms ? now_log_ms : sm->time_ms;
    list_each(it, (struct list *)&pos->consumers) {
        const struct consumer *c = CONTAINER_OF(it, struct consumer, all);
        struct consumer_info info = {.name = consumer_name(c), .pending = c->n_pends, .idle_ms = now - c->seen_ms};
        info.inactive_ms = c->active_ms == UINT64_MAX ? UINT64_MAX : now - c->active_ms;
        fn(arg, &info);
    }
}

/* Some position has a pend of [from, to]. */
static bool pends_within(const struct partition *p, uint64_t from, uint64_t to)
{
    delayed_each(d, p, from) {
        if (d->offset > to) {
            break;
        }
        if (delayed_holds(d)) {
            return true;
        }
    }
    list_each(it, (struct list *)&p->positions_all) {
        const struct position *pos = CONTAINER_OF(it, struct position, all);
        if (to - from < pos->pends_by_offset.count && to - from < PROBED_OFFSETS_MAX) {
            for (uint64_t offset = from; offset <= to; offset++) {
                if (pend_find(pos, offset) != NULL) {
                    return true;
                }
            }
        } else {
            const struct pend *r = pend_below(pos, from);
            if (r != NULL && r->offset <= to) {
                return true;
            }
        }
    }
    return false;
}

/* The last pend of this position at or before offset; NULL: none. */
static const struct pend *pend_up_to(const struct position *pos, uint64_t offset)
{
    const struct pend *after = position_seek(pos, offset + 1, (struct stream_id){0, 0});
    const struct list *last = after != NULL ? after->all.prev : pos->pends.prev;
    return last != &pos->pends ? CONTAINER_OF(last, struct pend, all) : NULL;
}

uint64_t queue_sm_there(const struct queue_sm *sm, uint64_t topic, uint32_t partition, uint64_t offset, bool reverse)
{
    const struct partition *p = part_find(sm, topic, partition);
    if (p == NULL || offset >= p->floor) {
        return p == NULL ? UINT64_MAX : reverse ? part_before(p, offset + 1) : part_skip_gap(p, offset);
    }
    const struct delayed *d = delayed_next(p, &(struct delayed_cursor){offset, 0});
    uint64_t found = reverse ? delays_last_up_to(p, offset) : d != NULL && d->offset < p->floor ? d->offset : p->floor;
    list_each(it, (struct list *)&p->positions_all) {
        const struct position *pos = CONTAINER_OF(it, struct position, all);
        const struct pend *r = reverse ? pend_up_to(pos, offset) : pend_below(pos, offset);
        if (r != NULL && (reverse ? found == UINT64_MAX || r->offset > found : r->offset < found)) {
            found = r->offset;
        }
    }
    return found;
}

bool queue_sm_deleted(const struct queue_sm *sm, uint64_t topic, uint32_t partition, uint64_t offset)
{
    const struct partition *p = part_find(sm, topic, partition);
    if (p == NULL || offset < p->start || (offset >= p->floor && part_erased(p, offset))) {
        return true;
    }
    return part_has_passed(p, offset) && !pends_within(p, offset, offset);
}

bool queue_sm_stores(const struct queue_sm *sm, uint64_t topic, uint32_t partition, uint64_t from, uint64_t to)
{
    const struct topic *t = topic_find_root(sm, topic);
    const struct partition *p = t != NULL ? topic_part(t, partition) : NULL;
    if (p == NULL || from >= p->end) {
        return false;
    }
    to = to < p->end ? to : p->end - 1;
    if (from > to || to < p->start) {
        return false;
    }
    if (to >= p->floor && p->lanes != NULL && queue_sm_allows_rewrites(sm)) {
        return lanes_need(p, from, to);
    }
    if (to >= p->floor) {
        uint64_t low = from > p->floor ? from : p->floor;
        uint64_t erased = part_erased_from(p, to + 1) - part_erased_from(p, low) + part_gaps(p, low, to + 1);
        if (erased < to - low + 1) {
            return true;
        }
    }
    if (from >= p->floor || p->topic->config.stream) {
        return false;
    }
    return pends_within(p, from, to < p->floor ? to : p->floor - 1);
}

void queue_sm_stats(struct queue_sm *sm, struct queue_sm_stats *out)
{
    queue_sm_measure(sm);
    *out = sm->stats;
    out->partitions = sm->n_partitions;
    out->key_streams = queue_sm_stream_count(sm);
    out->messages = sm->sizes.sum.messages;
    out->backlog = sm->sizes.sum.backlog;
    out->bytes = sm->sizes.sum.bytes;
    out->memory = sm->n_slabs * sizeof(struct pend_slab) + sm->n_partitions * sizeof(struct partition) + sm->sizes.sum.memory;
    for (uint32_t db = 0; db < DATABASES; db++) {
        out->memory += sm->outcome_usage[db].memory;
    }
    out->memory += sm->dedup.n_records * (sizeof(struct record) + 128) + sm->dedup.n_idems * (sizeof(struct idem) + 64);
}
