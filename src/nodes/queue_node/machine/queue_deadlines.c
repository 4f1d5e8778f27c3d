/* Selects the deadlines that a TICK processes, in an order that depends only on replicated state.
 *
 * A timer that has passed moves from the wheel to the sorted list of its class (state_machine/horizon.h). It stays
 * there until a TICK has room for it and, if it is renewable, a horizon that has reached it. */
#include "nodes/queue_node/machine/queue_internal.h"
#include "nodes/queue_node/machine/queue_jobs.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_limits.h"
#include "nodes/queue_node/machine/queue_publisher_ids.h"
#include "utils/compare.h"

#include "utils/array.h"

#include <stdlib.h>

struct partition *due_part(const struct queue_due *d)
{
    switch (d->kind) {
    case QDUE_PEND:
        return CONTAINER_OF(d, struct pend, due)->pos->part;
    case QDUE_DELAYED:
        return CONTAINER_OF(d, struct delayed, due)->part;
    case QDUE_LIMITER:
        return limiter_owner(d)->part;
    case QDUE_PAUSE:
        return CONTAINER_OF(d, struct position, pause)->part;
    case QDUE_OUTCOMES:
        return CONTAINER_OF(d, struct part_jobs, expiry)->part;
    default:
        return CONTAINER_OF(d, struct partition, age);
    }
}

static int cmp_u64(uint64_t a, uint64_t b)
{
    return a < b ? -1 : a > b;
}

static int cmp_due(const void *x, const void *y)
{
    const struct queue_due *a = *(struct queue_due *const *)x, *b = *(struct queue_due *const *)y;
    const struct partition *p = due_part(a), *q = due_part(b);
    int c = cmp_u64(a->timer.at_ms, b->timer.at_ms);
    c = c ? c : cmp_u64(p->topic->id, q->topic->id);
    c = c ? c : cmp_u64(p->number, q->number);
    c = c ? c : (int)a->kind - (int)b->kind;
    if (c == 0 && a->kind == QDUE_PEND) {
        const struct pend *r = CONTAINER_OF(a, struct pend, due), *s = CONTAINER_OF(b, struct pend, due);
        c = cmp_u64(r->pos->serial, s->pos->serial);
        return c ? c : cmp_u64(r->offset, s->offset);
    }
    if (c == 0 && a->kind == QDUE_DELAYED) {
        return cmp_u64(CONTAINER_OF(a, struct delayed, due)->offset, CONTAINER_OF(b, struct delayed, due)->offset);
    }
    if (c == 0 && a->kind == QDUE_PAUSE) {
        const struct position *pos = CONTAINER_OF(a, struct position, pause);
        return cmp_u64(pos->serial, CONTAINER_OF(b, struct position, pause)->serial);
    }
    return c == 0 && a->kind == QDUE_LIMITER ? cmp_u64(limiter_owner(a)->serial, limiter_owner(b)->serial) : c;
}

static struct queue_due *due_of(const struct list *link)
{
    return CONTAINER_OF(link, struct queue_due, timer.link);
}

static bool comes_after(const struct queue_due *a, const struct queue_due *b)
{
    return cmp_due(&a, &b) > 0;
}

static enum deadline_class class_of(const struct queue_due *d)
{
    bool in_flight = d->kind == QDUE_PEND && CONTAINER_OF(d, struct pend, due)->state == PEND_IN_FLIGHT;
    return in_flight ? DEADLINE_RENEWABLE : DEADLINE_FIXED;
}

void queue_due_renamed(struct queue_sm *sm, const struct topic *t)
{
    for (struct list *overdue = sm->overdue; overdue < sm->overdue + DEADLINE_CLASSES; overdue++) {
        list_each_safe (it, overdue) {
            if (due_part(due_of(it))->topic == t) {
                wheel_set(&sm->wheel, &due_of(it)->timer, due_of(it)->timer.at_ms);
            }
        }
    }
}

/* Merges the wheel's timers up to `at` into sm->overdue, and returns how many of them may be processed. Each is thus
 * sorted once, however many entries it takes to work through them. */
static uint32_t overdue_add(struct queue_sm *sm, uint64_t at, uint64_t horizon_ms)
{
    struct list due;
    uint32_t n = 0, ready = 0;
    list_init(&due);
    wheel_advance(&sm->wheel, at, &due);
    for (; !list_empty(&due); list_remove(due.next)) {
        *array_push(sm->due, n, sm->cap_due) = due_of(due.next);
    }
    if (n > 1) {
        qsort(sm->due, n, sizeof(struct queue_due *), cmp_due);
    }
    struct list *before[] = {&sm->overdue[DEADLINE_FIXED], &sm->overdue[DEADLINE_RENEWABLE]};
    while (n > 0) {
        struct queue_due *d = sm->due[--n];
        enum deadline_class k = class_of(d);
        while (before[k]->prev != &sm->overdue[k] && comes_after(due_of(before[k]->prev), d)) {
            before[k] = before[k]->prev;
        }
        list_push_back(before[k], &d->timer.link);
        before[k] = &d->timer.link;
        ready += k == DEADLINE_FIXED || d->timer.at_ms <= horizon_ms;
    }
    return ready;
}

/* Returns the number of timers in a list that are not after `until_ms`, but at most `max`. */
static uint32_t count_until(const struct list *overdue, uint64_t until_ms, uint32_t max)
{
    uint32_t n = 0;
    for (const struct list *it = overdue->next; it != overdue && n < max && due_of(it)->timer.at_ms <= until_ms;
         it = it->next) {
        n++;
    }
    return n;
}

/* Returns the overdue timer that is processed next, or NULL if there is none. */
static struct queue_due *first_overdue(struct queue_sm *sm, uint64_t horizon_ms)
{
    const struct list *renewable = &sm->overdue[DEADLINE_RENEWABLE], *fixed = &sm->overdue[DEADLINE_FIXED];
    struct queue_due *d = count_until(renewable, horizon_ms, 1) > 0 ? due_of(renewable->next) : NULL;
    return !list_empty(fixed) && (d == NULL || comes_after(d, due_of(fixed->next))) ? due_of(fixed->next) : d;
}

uint32_t due_gather(struct queue_sm *sm, uint64_t horizon_ms, uint32_t max)
{
    overdue_add(sm, sm->wheel.now_ms, horizon_ms);
    uint32_t n = 0, ready = count_until(&sm->overdue[DEADLINE_FIXED], UINT64_MAX, max);
    ready += count_until(&sm->overdue[DEADLINE_RENEWABLE], horizon_ms, max - ready);
    for (uint64_t at; ready < max && (at = wheel_next_ms(&sm->wheel)) <= sm->time_ms;) {
        ready += overdue_add(sm, at, horizon_ms);
    }
    for (struct queue_due *d; n < max && (d = first_overdue(sm, horizon_ms)) != NULL;) {
        queue_snap_touch(sm, due_part(d)); /* A snapshot in progress must see the timer while it is armed. */
        if (first_overdue(sm, horizon_ms) != d) {
            continue; /* The upgrade of its partition has removed it. */
        }
        if (d->kind == QDUE_PEND) {
            queue_snap_pend(sm, CONTAINER_OF(d, struct pend, due));
        } else if (d->kind == QDUE_DELAYED) {
            queue_snap_delayed(sm, CONTAINER_OF(d, struct delayed, due));
        }
        list_remove(&d->timer.link);
        *array_push(sm->due, n, sm->cap_due) = d;
    }
    wheel_pass(&sm->wheel, sm->time_ms);
    return n;
}

uint64_t queue_sm_class_due_ms(const struct queue_sm *sm, enum deadline_class which)
{
    if (which == DEADLINE_FIXED && stream_first_flushed(sm) != NULL) {
        return 0;
    }
    if (!list_empty(&sm->overdue[which])) {
        return due_of(sm->overdue[which].next)->timer.at_ms;
    }
    return which == DEADLINE_FIXED ? min_u64(wheel_next_ms(&sm->wheel), publisher_ids_due_ms(sm)) : UINT64_MAX;
}

uint64_t queue_sm_next_due_ms(const struct queue_sm *sm)
{
    uint64_t fixed = queue_sm_class_due_ms(sm, DEADLINE_FIXED);
    uint64_t renewable = queue_sm_class_due_ms(sm, DEADLINE_RENEWABLE);
    return fixed < renewable ? fixed : renewable;
}
