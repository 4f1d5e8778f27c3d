/* Gives a waiter its places back when it is resent after ORIGIN_GONE has removed it (docs/internals/locks.md, K6). */
#include "nodes/lock_manager/machine/lock_internal.h"

bool place_precedes(const struct lock_sm *sm, const struct place *a, const struct place *b)
{
    /* A waiter that returns keeps its time of arrival, but gets a new serial. */
    const struct waiter *x = a->waiter, *y = b->waiter;
    bool by_time = sm->cluster_version >= FEATURE_KEPT_PLACES && x->began_ms != y->began_ms;
    return a->ahead || (by_time ? x->began_ms < y->began_ms : x->serial < y->serial);
}

/* Returns the link after which the search for place `i` begins. A node resends its waiters oldest first, so starting at
 * its previous one lets all of them return in one pass over the queue. */
static struct list *search_start(struct lock_sm *sm, struct waiter *w, uint32_t i)
{
    struct resource *r = w->places[i].resource;
    const struct list *end = &dedup_origin_find(&sm->dedup, w->req.origin)->waiters;
    uint32_t left = r->n_places;
    for (struct list *it = w->in_origin.prev; it != end && left > 0; it = it->prev, left--) {
        struct waiter *other = CONTAINER_OF(it, struct waiter, in_origin);
        if (i < other->n && other->places[i].resource == r && place_precedes(sm, &other->places[i], &w->places[i])) {
            return &other->places[i].in_resource;
        }
    }
    return &r->places;
}

static bool has_waiting_holder(struct resource *r)
{
    list_each (it, &r->holders) {
        if (CONTAINER_OF(it, struct holder, in_resource)->owner->waits != NULL) {
            return true;
        }
    }
    return false;
}

bool waiter_regain_places(struct lock_sm *sm, struct waiter *w)
{
    for (uint32_t i = 0; i < w->n; i++) {
        struct place *p = &w->places[i];
        if (p->ahead) {
            continue;
        }
        list_remove(&p->in_resource);
        struct list *at = search_start(sm, w, i)->next;
        while (at != &p->resource->places && place_precedes(sm, CONTAINER_OF(at, struct place, in_resource), p)) {
            at = at->next;
        }
        list_push_back(at, &p->in_resource);
        regrant_mark(sm, p->resource);
    }
    /* Those behind it already waited for those before it, so a new cycle needs another queue or a holder. */
    return w->n > 1 || has_waiting_holder(w->places[0].resource);
}
