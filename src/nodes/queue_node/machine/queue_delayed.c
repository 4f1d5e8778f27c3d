/* Implements the life of the records of delayed messages (queue_delayed.h). */
#include "nodes/queue_node/machine/queue_delayed.h"

#include "nodes/queue_node/machine/queue_ordered_keys.h"
#include "nodes/queue_node/machine/queue_priority.h"
#include "utils/alloc.h"
#include <stdlib.h>

/* A due message that nobody has deferred needs its record only for the age that QUEUE.LAG reports. Beyond this many
 * due records in a partition, its age counts from its publication instead. */
enum { DUE_RECORDS_KEPT = 65536, ALLOCATION_OVERHEAD = 16 };

static struct delayed *delayed_at(const struct partition *p, size_t i)
{
    return *(struct delayed **)vec_at(&p->delayed, i, sizeof(struct delayed *));
}

static struct delayed **tree_of(const struct delayed *d)
{
    return &d->part->delays->trees[d->is_due][d->priority];
}

/* Returns the index of the first record, removed or not, that is not below `offset`. */
static size_t index_from(const struct partition *p, uint64_t offset)
{
    size_t low = 0, high = p->delayed.len;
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

struct delayed *delayed_next(const struct partition *p, struct delayed_cursor *cursor)
{
    size_t i = cursor->index;
    bool is_right = i < p->delayed.len && delayed_at(p, i)->offset >= cursor->offset &&
                    (i == 0 || delayed_at(p, i - 1)->offset < cursor->offset);
    i = is_right ? i : index_from(p, cursor->offset);
    if (i == p->delayed.len) {
        return NULL;
    }
    struct delayed *d = delayed_at(p, i);
    if (d->gone) { /* A million removed records may follow, which the trees do not have. */
        d = NULL;
        for (unsigned tree = 0; tree < 2 * PRIORITIES; tree++) {
            struct delayed *node = p->delays->trees[tree % 2][tree / 2];
            for (; node != NULL; node = node->offset >= cursor->offset ? node->left : node->right) {
                d = node->offset >= cursor->offset && (d == NULL || node->offset < d->offset) ? node : d;
            }
        }
    }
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
        count += d->n_deferring > 0 && d->offset < p->lanes->floor[d->priority];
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
    uint64_t each = sizeof(struct delayed) + sizeof(struct delayed *) + (slots / 64 + 1) * sizeof(struct slot_bits) +
                    ALLOCATION_OVERHEAD;
    return sizeof *p->delays + (p->n_delayed + delays_count(p, true, 0)) * each;
}

/* --- Adding and removing */

struct delayed *delayed_add(struct queue_sm *sm, struct partition *p, const struct delayed *fields, uint64_t timer_ms)
{
    if (p->delays == NULL) {
        p->delays = xcalloc(1, sizeof *p->delays);
        map_init(&p->delays->by_key);
    }
    struct delayed *d = xmalloc(sizeof *d);
    *d = *fields;
    d->part = p;
    d->due.kind = QDUE_DELAYED;
    d->in_snapshot = sm->snap_writer.generation; /* No view has it, so it needs no copy. */
    timer_init(&d->due.timer);
    if (!d->is_due || timer_ms != UINT64_MAX) {
        wheel_set(&sm->wheel, &d->due.timer, timer_ms);
    }
    *(struct delayed **)vec_push(&p->delayed, sizeof d) = d;
    p->n_delayed += !d->is_due;
    delay_tree_add(tree_of(d), d);
    return d;
}

void part_delay(struct queue_sm *sm, struct partition *p, uint64_t offset, uint64_t due_ms)
{
    delayed_add(sm, p, &(struct delayed){.offset = offset, .due_ms = due_ms}, due_ms);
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
    free(take_d->bits);
    free(take_d);
}

void part_delayed_tidy(struct partition *p)
{
    enum { REMOVED_SHARE = 8, REMOVED_MIN = 16 };
    uint64_t live = p->n_delayed + delays_count(p, true, 0);
    /* Before the upgrade, the removed records affect a snapshot's bytes, which must equal those of older releases. */
    uint64_t allowed = live + live / (p->is_upgraded ? REMOVED_SHARE : 1);
    if (p->delayed.keep || p->delayed.len <= REMOVED_MIN || p->delayed.len <= allowed) {
        return;
    }
    size_t kept = 0;
    for (size_t i = 0; i < p->delayed.len; i++) {
        struct delayed *d = delayed_at(p, i);
        if (d->gone) {
            delayed_free(d);
        } else {
            *(struct delayed **)vec_at(&p->delayed, kept++, sizeof d) = d;
        }
    }
    p->delayed.len = kept;
}

void delayed_remove(struct queue_sm *sm, struct delayed *d)
{
    struct partition *p = d->part;
    queue_snap_delayed(sm, d);
    delay_tree_remove(tree_of(d), d);
    d->gone = true;
    for (struct list *it = p->positions_all.next; d->n_deferring > 0; it = it->next) {
        struct position *pos = CONTAINER_OF(it, struct position, all);
        if (delayed_has_slot(d, pos->slot)) {
            position_set_deferred(sm, pos, d, false);
        }
    }
    wheel_cancel(&sm->wheel, &d->due.timer);
    p->n_delayed -= !d->is_due;
    if (p->is_upgraded) {
        part_dirty(sm, p);
    }
    while (p->delayed.len > 0 && delayed_at(p, 0)->gone) {
        if (!p->delayed.keep) {
            delayed_free(delayed_at(p, 0));
        }
        vec_pop_front(&p->delayed, 1, sizeof d);
    }
    part_delayed_tidy(p);
}

static bool all_have_taken(const struct partition *p, uint64_t offset)
{
    list_each (it, &p->positions_all) {
        if (!position_has_taken(CONTAINER_OF(it, struct position, all), offset)) {
            return false;
        }
    }
    return p->n_positions > 0;
}

void delayed_release(struct queue_sm *sm, struct delayed *d)
{
    const struct partition *p = d->part;
    bool is_in_backlog = d->offset >= p->floor;
    bool is_needed = d->n_deferring > 0 || (timer_armed(&d->due.timer) && (is_in_backlog || d->is_spared)) ||
                     (p->is_upgraded && is_in_backlog && !all_have_taken(p, d->offset) &&
                      delays_count(p, true, 0) <= DUE_RECORDS_KEPT);
    if (!is_needed) {
        delayed_remove(sm, d);
    }
}

void delays_free(struct queue_sm *sm, struct partition *p)
{
    for (size_t at = 0; p->delays != NULL && map_take(&p->delays->by_key, &at) != NULL;) {
    }
    for (size_t i = 0; i < p->delayed.len; i++) {
        wheel_cancel(&sm->wheel, &delayed_at(p, i)->due.timer);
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

static void become_due(struct queue_sm *sm, struct delayed *d)
{
    struct partition *p = d->part;
    delay_tree_remove(tree_of(d), d);
    d->is_due = true;
    p->n_delayed--;
    delay_tree_add(tree_of(d), d);
    list_each (it, &p->positions_all) {
        struct position *pos = CONTAINER_OF(it, struct position, all);
        if (delayed_has_slot(d, pos->slot)) {
            pos->n_waiting--;
            pos->n_delayed--;
            pos->n_available++;
        }
    }
    queue_emit_woken(sm, p);
}

static void count_expired(struct queue_sm *sm, struct partition *p, uint64_t count)
{
    p->expired += count;
    sm->stats.expired += count;
}

void delayed_on_timer(struct queue_sm *sm, struct delayed *d)
{
    struct partition *p = d->part;
    uint64_t max_age_ms = p->topic->config.max_age_ms, expiry_ms = add_sat(d->due_ms, max_age_ms);
    bool ages = p->is_upgraded && max_age_ms > 0 && (d->has_own_age || d->is_spared), was_due = d->is_due;
    if (!was_due) {
        become_due(sm, d);
    }
    if (ages && expiry_ms != UINT64_MAX && (!was_due || expiry_ms > sm->time_ms)) {
        wheel_set(&sm->wheel, &d->due.timer, expiry_ms);
        delayed_release(sm, d);
    } else if (d->offset < p->floor && ((ages && was_due) || p->n_positions == 0)) {
        count_expired(sm, p, d->n_deferring > 0 || p->n_positions == 0);
        delayed_remove(sm, d);
    } else {
        delayed_release(sm, d);
    }
}

/* Lets the floor pass the message at it, which every position takes first. */
static void spare(struct queue_sm *sm, struct delayed *d)
{
    struct partition *p = d->part;
    uint64_t expired = p->expired;
    d->is_spared = true;
    list_each (it, &p->positions_all) {
        struct position *pos = CONTAINER_OF(it, struct position, all);
        if (!position_has_taken(pos, d->offset)) {
            pos->next++;
            position_take_delayed(sm, pos, d);
        }
    }
    part_raise(sm, p, d->offset + 1);
    sm->stats.expired -= p->expired - expired;
    p->expired = expired;
}

void part_expire(struct queue_sm *sm, struct partition *p, uint64_t to, bool by_age)
{
    delayed_each (d, p, p->is_upgraded && to > p->floor ? p->floor : p->end) {
        if (d->offset >= to) {
            break;
        }
        queue_snap_delayed(sm, d);
        if (!d->is_due || (by_age && timer_armed(&d->due.timer))) {
            part_raise(sm, p, d->offset);
            spare(sm, d);
        } else if (by_age) {
            /* If some position has not taken it, part_raise() counts it. */
            count_expired(sm, p, d->n_deferring > 0 && all_have_taken(p, d->offset));
            delayed_remove(sm, d);
        }
    }
    part_raise(sm, p, to);
}
