/* Writes, loads and checks the records of delayed messages (queue_delayed.h). */
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_ordered_keys.h"
#include "nodes/queue_node/machine/queue_priority.h"
#include <stdlib.h>

/* The flags share a byte with the priority. IS_DUE, HAS_KEY and HAS_SIZE announce further fields. */
enum { PRIORITY_MASK = 3, IS_DUE = 4, HAS_OWN_AGE = 8, IS_SPARED = 16, HAS_KEY = 32, HAS_SIZE = 64 };
enum { IS_STAND_IN = 128 };
_Static_assert((int)LIMIT_PRIORITY == (int)PRIORITY_MASK, "a priority has two bits");

void delayed_put(const struct delayed *d, struct buf *out)
{
    buf_put_u64(out, d->offset);
    buf_put_u64(out, d->due_ms);
    stream_id_write(out, d->id);
    buf_put_u8(out, (uint8_t)(d->priority | (d->is_due ? IS_DUE : 0) | (d->has_own_age ? HAS_OWN_AGE : 0) |
                              (d->is_spared ? IS_SPARED : 0) | (d->is_stand_in ? IS_STAND_IN : 0) |
                              (d->key.hash != 0 ? HAS_KEY : 0) | (d->size > 0 ? HAS_SIZE : 0)));
    if (d->size > 0) {
        buf_put_u16(out, d->size);
    }
    if (d->is_due) {
        buf_put_u64(out, d->due_bytes);
    }
    if (d->key.hash != 0) {
        buf_put_u32(out, d->key.hash);
        buf_put_u64(out, d->key.digest);
    }
    uint32_t n_words = d->n_words; /* Trailing zeros differ between replicas. */
    while (n_words > 0 && delayed_bits(d)[n_words - 1].own == 0) {
        n_words--;
    }
    buf_put_u8(out, (uint8_t)n_words);
    for (uint32_t i = 0; i < n_words; i++) {
        buf_put_u64(out, delayed_bits(d)[i].own);
    }
}

bool delayed_load(struct queue_sm *sm, struct partition *p, struct reader *r)
{
    struct delayed d = {.offset = reader_u64(r)};
    d.due_ms = reader_u64(r);
    d.id = stream_id_read(r);
    uint8_t flags = reader_u8(r);
    d.priority = flags & PRIORITY_MASK;
    d.is_due = flags & IS_DUE;
    d.has_own_age = flags & HAS_OWN_AGE;
    d.is_spared = flags & IS_SPARED;
    d.is_stand_in = flags & IS_STAND_IN;
    d.size = flags & HAS_SIZE ? reader_u16(r) : 0;
    d.due_bytes = d.is_due ? reader_u64(r) : 0;
    if (flags & HAS_KEY) {
        d.key.hash = reader_u32(r);
        d.key.digest = reader_u64(r);
    }
    for (uint32_t i = 0, n_words = reader_u8(r); i < n_words; i++) {
        for (uint64_t word = reader_u64(r); word != 0; word &= word - 1) {
            delayed_set_slot(&d, 1 + 64 * i + (uint32_t)__builtin_ctzll(word), true);
        }
    }
    const struct delayed *last = p->delayed.len > 0 ? *(struct delayed **)vec_last(&p->delayed, sizeof last) : NULL;
    bool is_listed = d.n_deferring > 0 && d.key.hash != 0;
    if (!r->ok || (last != NULL && (d.offset <= last->offset || stream_id_cmp(d.id, last->id) <= 0)) ||
        (is_listed && part_deferred_of_key(sm, p, d.key) != NULL)) {
        free(d.n_words > 1 ? d.words : NULL);
        return false;
    }
    struct delayed *added = delayed_add(sm, p, &d);
    if (is_listed) {
        map_insert(&p->delays->by_key, &added->by_key, key_map_hash(sm, d.key));
    }
    return true;
}

/* Returns true if a record agrees with the other arrays of its partition. */
static bool fits_partition(const struct delayed *d, struct id_cursor *ids)
{
    const struct partition *p = d->part;
    if (d->offset < p->floor) {
        return d->offset >= p->start && (d->n_deferring > 0 || d->is_spared) &&
               (d->priority == 0 || p->lanes != NULL) && (d->key.hash == 0 || p->topic->config.ordered);
    }
    return d->offset < p->end && part_skip_gap(p, d->offset) == d->offset &&
           (!d->is_spared || part_has_passed(p, d->offset)) && d->priority == part_priority(p, d->offset) &&
           (!p->is_upgraded ||
            (d->key.hash == part_key(p, d->offset) && stream_id_cmp(d->id, ids_get(&p->ids, ids, d->offset)) == 0));
}

/* Returns true if each bit of a record belongs to a position that may have it. With `counts`, the positions count it.
 */
static bool fits_positions(const struct queue_sm *sm, const struct delayed *d, bool counts)
{
    uint32_t found = 0;
    for (struct list *it = d->part->positions_all.next; found < d->n_deferring && it != &d->part->positions_all;
         it = it->next) {
        struct position *pos = CONTAINER_OF(it, struct position, all);
        if (delayed_has_slot(d, pos->slot) && position_has_taken(pos, d->offset) &&
            (list_empty(&pos->pends) || pend_find(pos, d->offset) == NULL) &&
            (d->key.hash == 0 || position_can_defer(sm, pos, d))) {
            position_count_deferred(pos, d, counts);
            found++;
        }
    }
    return found == d->n_deferring;
}

static bool all_fit(const struct queue_sm *sm, const struct partition *p, bool counts)
{
    struct id_cursor ids = {0};
    delayed_each (d, p, 0) {
        if (!fits_partition(d, &ids) || !fits_positions(sm, d, counts)) {
            return false;
        }
    }
    return true;
}

bool delays_load_positions(const struct queue_sm *sm, struct partition *p)
{
    bool is_used[LIMIT_GROUPS_PER_PARTITION + 1] = {false};
    list_each (it, &p->positions_all) {
        uint32_t slot = CONTAINER_OF(it, struct position, all)->slot;
        if (slot > LIMIT_GROUPS_PER_PARTITION || (slot != 0 && is_used[slot])) {
            return false;
        }
        is_used[slot] = true;
    }
    return all_fit(sm, p, true);
}

void delays_check(const struct queue_sm *sm, const struct partition *p)
{
    uint64_t counts[2] = {0}, listed = 0;
    delayed_each (d, p, 0) {
        syn_assert(d->is_due ? p->is_upgraded : timer_armed(&d->due.timer));
        counts[d->is_due]++;
        listed += d->n_deferring > 0 && d->key.hash != 0;
    }
    syn_assert(counts[false] == p->n_delayed && counts[false] == delays_count(p, false, 0) &&
               counts[true] == delays_count(p, true, 0));
    syn_assert(p->delays == NULL || (listed == p->delays->by_key.count && counts[true] == p->delays->n_due));
    syn_assert(all_fit(sm, p, false));
}

void position_count_bits(const struct position *pos, uint32_t counts[2])
{
    delayed_each (d, pos->part, 0) {
        counts[d->is_due] += delayed_has_slot(d, pos->slot);
    }
}
