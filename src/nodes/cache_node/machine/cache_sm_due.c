/* Cells by expiry: a heap of four children, whose order is the same on every replica: by time, at one instant by key.
 *
 * H1: no entry comes before its parent. H2: a cell knows its place. */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include "utils/alloc.h"
#include "utils/heap.h"
#include "utils/slice_order.h"

enum { CAP_MIN = 64 };

static bool comes_before(const void *left, const void *right)
{
    const struct due_entry *a = left, *b = right;
    if (a->at_ms != b->at_ms) {
        return a->at_ms < b->at_ms;
    }
    return slice_compare(cell_key(a->cell), cell_key(b->cell)) < 0;
}

static void record_place(void *entry, uint32_t place)
{
    cell_set_due_place(((struct due_entry *)entry)->cell, place);
}

static const struct heap_type DUE_HEAP = {sizeof(struct due_entry), comes_before, record_place};

static void set_cap(struct cache_due *d, uint32_t cap)
{
    d->entries = xreallocarray(d->entries, cap, sizeof *d->entries);
    d->cap = cap;
}

void due_add(struct cache_due *d, struct cell *c)
{
    if (d->n == d->cap) {
        syn_assert(d->cap < UINT32_MAX / 2);
        set_cap(d, d->cap ? d->cap * 2 : CAP_MIN);
    }
    d->entries[d->n++] = (struct due_entry){cell_expire_ms(c), c};
    heap_fix(&DUE_HEAP, d->entries, d->n, d->n - 1);
}

void due_remove(struct cache_due *d, struct cell *c)
{
    uint32_t place = cell_due_place(c);
    syn_assert(place < d->n && d->entries[place].cell == c);
    heap_remove(&DUE_HEAP, d->entries, &d->n, place);
    if (d->cap > CAP_MIN && d->n < d->cap / 4) {
        set_cap(d, d->cap / 2);
    }
}

void due_replace(struct cache_due *d, const struct cell *old, struct cell *c)
{
    uint32_t place = cell_due_place(old);
    syn_assert(d->entries[place].cell == old && d->entries[place].at_ms == cell_expire_ms(c));
    d->entries[place].cell = c;
    cell_set_due_place(c, place);
}

const struct due_entry *sm_first_due(const struct cache_sm *m)
{
    const struct due_entry *first = NULL;
    for (uint32_t i = 0; i < m->tables.used; i++) {
        const struct cache_due *d = &m->databases[i].due;
        first = d->n > 0 && (first == NULL || comes_before(d->entries, first)) ? d->entries : first;
    }
    return first;
}

void due_check(const struct cache_due *d)
{
    for (uint32_t i = 0; i < d->n; i++) {
        syn_assert(d->entries[i].at_ms == cell_expire_ms(d->entries[i].cell));
        syn_assert(cell_due_place(d->entries[i].cell) == i);                                      /* H2 */
        syn_assert(i == 0 || !comes_before(&d->entries[i], &d->entries[heap_parent(i)]));      /* H1 */
    }
}
