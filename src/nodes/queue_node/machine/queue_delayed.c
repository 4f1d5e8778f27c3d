/* Implements the life of the records of delayed messages (queue_delayed.h). */
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_jobs.h"

#include "nodes/queue_node/machine/queue_ordered_keys.h"
#include "nodes/queue_node/machine/queue_priority.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_stored.h"
#include "utils/alloc.h"
#include "utils/prefetch.h"
#include <stdlib.h>

/* A due message that nobody has deferred keeps its record for the age that QUEUE.LAG reports, and for replays. Beyond
 * these numbers of due records in a partition, its age counts from its publication for these purposes. */
enum { KEPT_FOR_LAG = 65536, KEPT_FOR_REPLAY = 4096 };
enum { ALLOCATION_OVERHEAD = 16, SPARED_PENDS_PER_ENTRY = 4096, SCARCE_RETRY_MS = 1000 };
/* A bulk change stops updating the trees after one record in BULK_SHARE. */
enum { BULK_SHARE = 32, LOOKAHEAD = 16, CACHE_LINE_BYTES = 64 };

static struct delayed *delayed_at(const struct partition *p, size_t i)
{
    return *(struct delayed **)vec_at(&p->delayed, i, sizeof(struct delayed *));
}

/* Works like delayed_at(), and prefetches a later record, because loops over them mostly wait for memory. */
static struct delayed *visit(const struct partition *p, size_t i)
{
    for (size_t at = 0; i + LOOKAHEAD < p->delayed.len && at < sizeof(struct delayed); at += CACHE_LINE_BYTES) {
        prefetch_memory((const char *)delayed_at(p, i + LOOKAHEAD) + at);
    }
    return delayed_at(p, i);
}

static bool trees_are_stale(const struct partition *p)
{
    return p->delays->in_bulk && p->delays->updates_left == 0;
}

static struct delayed **tree_of(const struct delayed *d)
{
    return &d->part->delays->trees[d->is_due][d->priority];
}

/* Returns the index of the first record, removed or not, that is not below `offset`. */
static size_t index_from(const struct partition *p, uint64_t offset)
{
    size_t low = 0, high = p->delayed.len > 0 && delayed_at(p, 0)->offset < offset ? p->delayed.len : 0;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (delayed_at(p, middle)->offset < offset) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Returns the first record that has at least this offset and this ID, or NULL. */
static struct delayed *search_trees(const struct partition *p, uint64_t offset, struct stream_id id)
{
    struct delayed *d = NULL;
    for (unsigned tree = 0; p->delays != NULL && tree < 2 * PRIORITIES; tree++) {
        for (struct delayed *node = p->delays->trees[tree % 2][tree / 2]; node != NULL;) {
            bool reaches = node->offset >= offset && stream_id_cmp(node->id, id) >= 0;
            d = reaches && (d == NULL || node->offset < d->offset) ? node : d;
            node = reaches ? node->left : node->right;
        }
    }
    return d;
}

struct delayed *delays_find_id(const struct partition *p, struct stream_id id)
{
    return search_trees(p, 0, id);
}

struct delayed *delayed_next(const struct partition *p, struct delayed_cursor *cursor)
{
    size_t i = cursor->index;
    bool is_right = i < p->delayed.len && delayed_at(p, i)->offset >= cursor->offset &&
                    (i == 0 || delayed_at(p, i - 1)->offset < cursor->offset);
    i = is_right ? i : index_from(p, cursor->offset);
    for (size_t near = i + LOOKAHEAD; i < p->delayed.len && visit(p, i)->gone && (i < near || trees_are_stale(p));) {
        i++;
    }
    if (i == p->delayed.len) {
        return NULL;
    }
    /* A million removed records may follow, which the trees do not have. */
    struct delayed *d =
        delayed_at(p, i)->gone ? search_trees(p, cursor->offset, (struct stream_id){0, 0}) : delayed_at(p, i);
    *cursor = (struct delayed_cursor){d != NULL ? d->offset + 1 : UINT64_MAX, i + 1};
    return d;
}

struct delayed *part_delayed(const struct partition *p, uint64_t offset)
{
    size_t i = index_from(p, offset);
    return i < p->delayed.len && delayed_at(p, i)->offset == offset && !delayed_at(p, i)->gone ? delayed_at(p, i)
                                                                                               : NULL;
}

uint64_t delays_last_up_to(const struct partition *p, uint64_t offset)
{
    size_t i = index_from(p, offset + 1);
    while (i > 0 && delayed_at(p, i - 1)->gone) {
        i--;
    }
    return i > 0 ? delayed_at(p, i - 1)->offset : UINT64_MAX;
}

uint64_t delays_count(const struct partition *p, bool due, uint64_t from)
{
    uint64_t count = 0;
    for (unsigned priority = 0; p->delays != NULL && priority < PRIORITIES; priority++) {
        count += delay_tree_count(p->delays->trees[due][priority], from);
    }
    return count;
}

uint64_t delays_held(const struct partition *p)
{
    uint64_t count =
        p->n_delayed - delays_count(p, false, p->floor) + delays_count(p, true, 0) - delays_count(p, true, p->floor);
    delayed_each (d, p, p->lanes != NULL ? p->floor : p->end) {
        count += delayed_holds(d) && d->offset < p->lanes->floor[d->priority];
    }
    return count;
}

uint64_t delays_bytes(const struct partition *p)
{
    if (p->delays == NULL) {
        return 0;
    }
    /* The bits count before they exist, because consumers are not refused them. */
    uint32_t slots = p->delays->slots > p->n_positions ? p->delays->slots : p->n_positions;
    uint64_t each = sizeof(struct delayed) + sizeof(struct delayed *) + ALLOCATION_OVERHEAD +
                    (slots < 64 ? 0 : slots / 64 + 1) * sizeof(struct slot_bits);
    return sizeof *p->delays + (p->n_delayed + p->delays->n_due) * each;
}

/* --- Adding and removing */

struct delayed *delayed_add(struct queue_sm *sm, struct partition *p, const struct delayed *fields)
{
    if (p->delays == NULL) {
        p->delays = xcalloc(1, sizeof *p->delays);
        map_init(&p->delays->by_key);
    }
    struct delayed *d = xmalloc(sizeof *d);
    *d = *fields;
    d->part = p;
    d->in_snapshot = sm->snap_writer.generation; /* No view has it, so it needs no copy. */
    if (!d->is_due) {
        d->due.kind = QDUE_DELAYED;
        timer_init(&d->due.timer);
        wheel_set(&sm->wheel, &d->due.timer, d->due_ms);
    }
    *(struct delayed **)vec_push(&p->delayed, sizeof d) = d;
    p->n_delayed += !d->is_due;
    p->delays->n_due += d->is_due;
    delay_tree_add(tree_of(d), d);
    return d;
}

void part_delay(struct queue_sm *sm, struct partition *p, uint64_t offset, uint64_t due_ms)
{
    delayed_add(sm, p, &(struct delayed){.offset = offset, .due_ms = due_ms});
}

void delays_find_priorities(struct partition *p)
{
    delayed_each (d, p, p->lanes != NULL && !p->is_upgraded ? 0 : p->end) {
        delay_tree_remove(tree_of(d), d);
        d->priority = part_priority(p, d->offset);
        delay_tree_add(tree_of(d), d);
    }
}

void delayed_free(struct delayed *take_d)
{
    if (take_d->n_words > 1) {
        free(take_d->words);
    }
    free(take_d);
}

static void free_removed(struct partition *p)
{
    size_t kept = 0;
    for (size_t i = 0; i < p->delayed.len; i++) {
        struct delayed *d = visit(p, i);
        if (d->gone) {
            delayed_free(d);
        } else {
            *(struct delayed **)vec_at(&p->delayed, kept++, sizeof d) = d;
        }
    }
    p->delayed.len = kept;
}

void part_delayed_tidy(struct partition *p)
{
    enum { REMOVED_SHARE = 8, REMOVED_MIN = 16 };
    uint64_t live = p->n_delayed + (p->delays != NULL ? p->delays->n_due : 0);
    /* Before the upgrade, the removed records affect a snapshot's bytes, which must equal those of older releases. */
    uint64_t allowed = live + live / (p->is_upgraded ? REMOVED_SHARE : 1);
    if (!p->delayed.keep && p->delayed.len > REMOVED_MIN && p->delayed.len > allowed) {
        free_removed(p);
    }
}

static int by_offset(const void *a, const void *b)
{
    uint64_t x = (*(struct delayed *const *)a)->offset, y = (*(struct delayed *const *)b)->offset;
    return x < y ? -1 : x > y;
}

void delays_add_for_pends(struct queue_sm *sm, const struct position *pos)
{
    struct partition *p = pos->part;
    size_t sorted = p->delayed.len;
    list_each (it, &pos->pends) {
        const struct pend *r = CONTAINER_OF(it, struct pend, all);
        const struct delayed *next = search_trees(p, r->offset, r->id);
        if (r->state == PEND_DEAD || !pend_has_passed(r) || part_erased(p, r->offset) ||
            (next != NULL && next->offset == r->offset)) {
            continue;
        }
        uint64_t due_ms = r->delivery == 0 && r->not_before_ms != 0 ? r->not_before_ms : sm->time_ms;
        delayed_add(sm, p,
                    &(struct delayed){.offset = r->offset,
                                      .id = r->id,
                                      .key = pend_key(r),
                                      .priority = r->priority,
                                      .size = r->size,
                                      .due_ms = due_ms,
                                      .due_bytes = p->bytes_total,
                                      .is_due = due_ms <= sm->time_ms,
                                      .has_own_age = true,
                                      .is_stand_in = sm->cluster_version >= FEATURE_SPARING_SEEKS && !r->was_delayed &&
                                                     due_ms <= sm->time_ms,
                                      .is_spared = true});
    }
    if (p->delayed.len > sorted) {
        free_removed(p);
        qsort(vec_at(&p->delayed, 0, sizeof(struct delayed *)), p->delayed.len, sizeof(struct delayed *), by_offset);
    }
}

void delays_begin_bulk(struct partition *p)
{
    if (p->delays != NULL && p->is_upgraded) {
        p->delays->in_bulk = true;
        p->delays->updates_left = 1 + p->delayed.len / BULK_SHARE;
    }
}

void delays_end_bulk(struct partition *p)
{
    if (p->delays == NULL || !p->delays->in_bulk) {
        return;
    }
    if (trees_are_stale(p)) {
        memset(p->delays->trees, 0, sizeof p->delays->trees);
        delayed_each (d, p, 0) {
            delay_tree_append(tree_of(d), d);
        }
        for (unsigned tree = 0; tree < 2 * PRIORITIES; tree++) {
            delay_tree_append(&p->delays->trees[tree % 2][tree / 2], NULL);
        }
    }
    p->delays->in_bulk = false;
    part_delayed_tidy(p);
}

void delayed_update_tree(struct delayed *d)
{
    if (trees_are_stale(d->part)) {
        return;
    }
    d->part->delays->updates_left -= d->part->delays->in_bulk;
    if (d->gone) {
        delay_tree_remove(tree_of(d), d);
    } else {
        delay_tree_refresh(*tree_of(d), d);
    }
}

void delayed_remove(struct queue_sm *sm, struct delayed *d)
{
    struct partition *p = d->part;
    queue_snap_delayed(sm, d);
    d->gone = true;
    part_note_departure(sm, p, d->offset, d->offset + 1);
    delayed_update_tree(d);
    p->delays->n_due -= d->is_due;
    for (struct list *it = p->positions_all.next; d->n_deferring > 0; it = it->next) {
        struct position *pos = CONTAINER_OF(it, struct position, all);
        if (delayed_has_slot(d, pos->slot)) {
            position_set_deferred(sm, pos, d, false);
        }
    }
    if (!d->is_due) {
        wheel_cancel(&sm->wheel, &d->due.timer);
        p->n_delayed--;
    }
    if (p->is_upgraded) {
        part_dirty(sm, p);
    }
    while (p->delayed.len > 0 && delayed_at(p, 0)->gone) {
        if (!p->delayed.keep) {
            delayed_free(delayed_at(p, 0));
        }
        vec_pop_front(&p->delayed, 1, sizeof d);
    }
    if (!p->delays->in_bulk) {
        part_delayed_tidy(p);
    }
}

/* Returns true if the first consumer group, or one that has not deferred the message, has yet to receive it. */
static bool is_awaited(const struct delayed *d)
{
    list_each (it, &d->part->positions_all) {
        const struct position *pos = CONTAINER_OF(it, struct position, all);
        const struct pend *r = d->key.hash != 0 && topic_is_log(d->part->topic) ? pend_find(pos, d->offset) : NULL;
        if (!position_has_taken(pos, d->offset) || (r != NULL && r->delivery == 0)) {
            return true;
        }
    }
    return d->part->n_positions == 0;
}

static bool is_needed(const struct queue_sm *sm, const struct delayed *d)
{
    const struct partition *p = d->part;
    if (d->n_deferring > 0 || (d->offset < p->floor && !d->is_spared)) {
        return d->n_deferring > 0;
    }
    if (!d->is_due || !p->is_upgraded) {
        return !d->is_due;
    }
    uint64_t due = p->delays->n_due;
    bool decides_expiry = (d->has_own_age && p->topic->config.max_age_ms > 0) ||
                          (p->topic->config.retention_bytes > 0 && part_includes_held(sm, p));
    return is_awaited(d) ? d->is_spared || decides_expiry || due <= KEPT_FOR_LAG
                         : topic_is_log(p->topic) && due <= KEPT_FOR_REPLAY;
}

bool delayed_release(struct queue_sm *sm, struct delayed *d)
{
    bool is_released = !is_needed(sm, d);
    if (is_released) {
        delayed_remove(sm, d);
    }
    return is_released;
}

void delays_free(struct queue_sm *sm, struct partition *p)
{
    for (size_t i = 0; i < p->delayed.len; i++) {
        if (!visit(p, i)->is_due) {
            wheel_cancel(&sm->wheel, &delayed_at(p, i)->due.timer);
        }
        delayed_free(delayed_at(p, i));
    }
    if (p->delays != NULL) {
        map_fini(&p->delays->by_key);
    }
    free(p->delays);
    p->delays = NULL;
    vec_fini(&p->delayed);
}

void part_upgrade(struct queue_sm *sm, struct partition *p)
{
    struct id_cursor ids = {0};
    delayed_each (d, p, 0) {
        if (part_erased(p, d->offset)) {
            delayed_remove(sm, d);
        } else {
            d->id = ids_get(&p->ids, &ids, d->offset);
            d->key = part_message_key(p, d->offset);
            d->has_own_age = true;
        }
    }
    p->is_upgraded = true;
    p->upgraded_at = p->end;
    p->has_exact_keys = p->start == p->end;
}

/* --- Time */

void delayed_on_timer(struct queue_sm *sm, struct delayed *d)
{
    struct partition *p = d->part;
    delay_tree_remove(tree_of(d), d);
    d->is_due = true;
    d->due_bytes = p->bytes_total;
    p->n_delayed--;
    p->delays->n_due++;
    delay_tree_add(tree_of(d), d);
    for (struct list *it = p->positions_all.next; d->n_deferring > 0 && it != &p->positions_all; it = it->next) {
        struct position *pos = CONTAINER_OF(it, struct position, all);
        if (delayed_has_slot(d, pos->slot)) {
            pos->n_waiting--;
            pos->n_delayed--;
            pos->n_available++;
        }
    }
    queue_emit_arrival(sm, p);
    if (!delayed_release(sm, d)) {
        part_dirty(sm, p);
    }
}

static struct delayed *oldest_due(const struct partition *p)
{
    struct delayed *oldest = NULL;
    for (unsigned priority = 0; priority < PRIORITIES; priority++) {
        struct delayed *d = delay_tree_oldest(p->delays->trees[true][priority]);
        oldest = d != NULL && (oldest == NULL || d->due_ms < oldest->due_ms) ? d : oldest;
    }
    return oldest;
}

static void expire(struct queue_sm *sm, struct delayed *d)
{
    struct partition *p = d->part;
    uint64_t offset = d->offset;
    /* If the floor has yet to take it from some position, part_raise() counts it. */
    bool counts = (d->n_deferring > 0 || is_awaited(d)) &&
                  (offset < p->floor || (p->n_positions > 0 && offset < part_min_next(p)));
    p->expired += counts;
    sm->stats.expired += counts;
    part_drop_undelivered(sm, p, offset);
}

/* Returns the log time at which the next due message expires, or UINT64_MAX. A message from the offset `stored_from` on
 * waits for the floor, or the positions that have deferred it would lose it before the others. */
static uint64_t expire_due(struct queue_sm *sm, struct partition *p, uint64_t stored_from)
{
    const struct topic_config *c = &p->topic->config;
    for (uint32_t i = 0; i < LIMIT_DUE_PER_ENTRY; i++) {
        struct delayed *d = oldest_due(p);
        if (d == NULL) {
            return UINT64_MAX;
        }
        uint64_t expiry_ms = c->max_age_ms > 0 ? add_sat(d->due_ms, c->max_age_ms) : UINT64_MAX;
        bool has_expired =
            expiry_ms <= sm->time_ms || (c->retention_bytes > 0 && p->bytes_total - d->due_bytes > c->retention_bytes);
        if (has_expired && d->offset < stored_from) {
            expire(sm, d);
        } else if (!delayed_release(sm, d)) {
            return has_expired ? UINT64_MAX : expiry_ms;
        }
    }
    return sm->time_ms;
}

/* Lets the floor pass the message at it, which every position takes first. Returns false if that needs more than
 * *pends_left pends. */
static bool spare(struct queue_sm *sm, struct delayed *d, uint32_t *pends_left)
{
    struct partition *p = d->part;
    list_each (it, &p->positions_all) {
        struct position *pos = CONTAINER_OF(it, struct position, all);
        if (position_has_taken(pos, d->offset)) {
            continue;
        }
        if (!position_can_defer(sm, pos, d) && (*pends_left)-- == 0) {
            return false;
        }
        pos->next++;
        position_take_delayed(sm, pos, d);
    }
    uint64_t expired = p->expired;
    queue_snap_delayed(sm, d);
    d->is_spared = true;
    part_raise(sm, p, d->offset + 1);
    sm->stats.expired -= p->expired - expired;
    p->expired = expired;
    return true;
}

uint64_t part_expire(struct queue_sm *sm, struct partition *p, uint64_t to)
{
    bool has_records = p->is_upgraded && p->delayed.len > 0, is_scarce = part_level(sm, p) >= LEVEL_SCARCE;
    uint64_t again_ms = has_records ? expire_due(sm, p, part_includes_held(sm, p) ? to : p->end) : UINT64_MAX;
    uint32_t pends_left = is_scarce ? 0 : SPARED_PENDS_PER_ENTRY;
    delayed_each (d, p, has_records && topic_is_log(p->topic) ? p->floor : p->end) {
        if (d->offset >= to) {
            break;
        }
        part_raise_expiring(sm, p, d->offset);
        if (!spare(sm, d, &pends_left)) {
            return sm->time_ms + (is_scarce ? SCARCE_RETRY_MS : 0);
        }
    }
    part_raise_expiring(sm, p, to);
    return again_ms;
}
