/* Keeps the deadlines of holders, waiters and sessions in a 4-ary min-heap for each class of deadline.
 *
 * The order is total and depends only on replicated state: by time, then by kind, then by the identity of the holder,
 * waiter or session. An entry can therefore expire a limited number of items, and every replica picks the same ones,
 * even if it was restored from a snapshot (locks.md, K12). An item's sort key must not change while it is in the
 * heap. */
#include "nodes/lock_manager/machine/lock_internal.h"

#include "utils/array.h"
#include "utils/heap.h"

enum { CAP_MIN = 64 };

static int compare(uint64_t a, uint64_t b)
{
    return a < b ? -1 : a > b;
}

/* The sort key of a holder. It includes the resource's serial number, because ACQUIREALL uses one lock_id for several
 * resources. */
struct holder_order {
    uint64_t lock_id, serial;
};

static struct holder_order holder_order(const struct due_mark *m)
{
    if (m->packed) {
        const struct packed *p = CONTAINER_OF(m, struct packed, due);
        return (struct holder_order){p->lock_id, p->all.order};
    }
    const struct holder *h = CONTAINER_OF(m, struct holder, due.mark);
    return (struct holder_order){h->lock_id, h->resource->all.order};
}

static int compare_same_kind(const struct due_mark *a, const struct due_mark *b)
{
    if (a->kind == DUE_HOLDER) {
        struct holder_order x = holder_order(a), y = holder_order(b);
        return x.lock_id != y.lock_id ? compare(x.lock_id, y.lock_id) : compare(x.serial, y.serial);
    }
    if (a->kind == DUE_WAITER) {
        return compare(CONTAINER_OF(a, struct waiter, due.mark)->serial,
                       CONTAINER_OF(b, struct waiter, due.mark)->serial);
    }
    return compare(CONTAINER_OF(a, struct session, due.mark)->id, CONTAINER_OF(b, struct session, due.mark)->id);
}

static bool comes_before(const void *first, const void *second)
{
    const struct deadline *a = first, *b = second;
    if (a->at_ms != b->at_ms) {
        return a->at_ms < b->at_ms;
    }
    return a->mark->kind != b->mark->kind ? a->mark->kind < b->mark->kind : compare_same_kind(a->mark, b->mark) < 0;
}

static void deadline_moved(void *item, uint32_t index)
{
    ((struct deadline *)item)->mark->heap_pos = index + 1;
}

static const struct heap_type DEADLINE_HEAP = {sizeof(struct deadline), comes_before, deadline_moved};

static struct deadlines *heap_of(struct lock_sm *sm, const struct due_mark *mark)
{
    return &sm->deadlines[mark->kind == DUE_WAITER ? DEADLINE_FIXED : DEADLINE_RENEWABLE];
}

void due_clear(struct lock_sm *sm, struct due *due)
{
    struct deadlines *d = heap_of(sm, &due->mark);
    if (due->mark.heap_pos == 0) {
        return;
    }
    snap_due(sm, due);
    uint32_t at = due->mark.heap_pos - 1;
    syn_assert(at < d->n && d->items[at].mark == &due->mark);
    due->mark.heap_pos = 0;
    heap_remove(&DEADLINE_HEAP, d->items, &d->n, at);
    if (d->cap > CAP_MIN && d->n < d->cap / 4) {
        d->cap /= 2;
        d->items = xreallocarray(d->items, d->cap, sizeof *d->items);
    }
}

void due_set(struct lock_sm *sm, struct due *due, uint64_t at_ms)
{
    struct deadlines *d = heap_of(sm, &due->mark);
    snap_due(sm, due);
    due_clear(sm, due);
    due->at_ms = at_ms;
    *array_push(d->items, d->n, d->cap) = (struct deadline){at_ms, &due->mark};
    heap_fix(&DEADLINE_HEAP, d->items, d->n, d->n - 1);
}

void due_moved(struct lock_sm *sm, struct due_mark *mark)
{
    if (mark->heap_pos != 0) {
        heap_of(sm, mark)->items[mark->heap_pos - 1].mark = mark;
    }
}

static const struct deadline *first_until(const struct deadlines *d, uint64_t until_ms)
{
    return d->n > 0 && d->items[0].at_ms <= until_ms ? &d->items[0] : NULL;
}

struct due *due_first(struct lock_sm *sm, uint64_t now_ms, uint64_t horizon_ms)
{
    const struct deadline *fixed = first_until(&sm->deadlines[DEADLINE_FIXED], now_ms);
    const struct deadline *renewable = first_until(&sm->deadlines[DEADLINE_RENEWABLE], horizon_ms);
    const struct deadline *first =
        renewable == NULL || (fixed != NULL && comes_before(fixed, renewable)) ? fixed : renewable;
    if (first == NULL) {
        return NULL;
    }
    if (first->mark->packed) {
        lock_unpack(sm, CONTAINER_OF(first->mark, struct packed, due));
    }
    return CONTAINER_OF(first->mark, struct due, mark);
}

uint64_t lock_sm_class_due_ms(const struct lock_sm *sm, enum deadline_class which)
{
    const struct deadlines *d = &sm->deadlines[which];
    uint64_t at = d->n > 0 ? d->items[0].at_ms : UINT64_MAX;
    if (which == DEADLINE_FIXED && sm->paused_until_ms != 0 && sm->paused_until_ms < at) {
        return sm->paused_until_ms;
    }
    return which == DEADLINE_FIXED || at < sm->origin_timeout_ms ? at : sm->origin_timeout_ms;
}

uint64_t lock_sm_next_due_ms(const struct lock_sm *sm)
{
    uint64_t fixed = lock_sm_class_due_ms(sm, DEADLINE_FIXED), renewable = lock_sm_class_due_ms(sm, DEADLINE_RENEWABLE);
    return fixed < renewable ? fixed : renewable;
}

bool lock_sm_has_deadlines(const struct lock_sm *sm)
{
    return sm->deadlines[DEADLINE_FIXED].n > 0 || sm->deadlines[DEADLINE_RENEWABLE].n > 0 || sm->paused_until_ms != 0 ||
           (sm->opt.is_bft && !list_empty(&sm->waiters_all));
}

static void check_heap(const struct deadlines *d)
{
    for (uint32_t i = 0; i < d->n; i++) {
        const struct due_mark *m = d->items[i].mark;
        uint64_t at_ms =
            m->packed ? packed_due_ms(CONTAINER_OF(m, struct packed, due)) : CONTAINER_OF(m, struct due, mark)->at_ms;
        syn_assert(m->heap_pos == i + 1 && at_ms == d->items[i].at_ms);
        syn_assert(i == 0 || comes_before(&d->items[heap_parent(i)], &d->items[i]));
    }
}

void deadlines_check(const struct lock_sm *sm)
{
    check_heap(&sm->deadlines[DEADLINE_FIXED]);
    check_heap(&sm->deadlines[DEADLINE_RENEWABLE]);
}
