/* The cacher's part in copies at gateways. A member's cacher has the lease that its home lends. A gateway's cacher
 * (cacher_options.borrows) lets no read wait for a lease, and the home may answer one without leaving it a copy. */
#include "nodes/cache_node/coherence/cacher_internal.h"

#include "utils/mutant.h"

#include <stdlib.h>

bool cacher_want_lease(struct cacher *c, uint32_t group)
{
    lease_want(c, group);
    return lease_lives(c, &c->groups[group]);
}

uint64_t cacher_lease_end_ms(const struct cacher *c, uint32_t group, uint64_t epoch)
{
    return c->groups[group].epoch == epoch ? c->groups[group].lease_end_ms : 0;
}

void cacher_repeat_report(struct cacher *c, uint32_t group)
{
    const struct cacher_group *g = &c->groups[group];
    if (g->reported_epoch == g->epoch) {
        c->io.send(c->io.arg, &(struct cache_msg){.kind = CACHE_MSG_REPORT, .group = group, .epoch = g->epoch});
    }
}

void borrow_hand_back(struct cacher *c, struct line *l)
{
    struct list *waiters = &line_flight(l)->waiters;
    while (!list_empty(waiters)) {
        struct waiter *w = CONTAINER_OF(waiters->next, struct waiter, link);
        list_remove(&w->link);
        map_remove(&c->waiters, &w->by_cookie);
        /* If an earlier read of its connection has been deferred, this one must not overtake it at the leader. */
        slice_t op = slice_of(w->op, w->op_len);
        if (cacher_can_reply(c, l, op, w->cookie, 0)) {
            c->io.reply(c->io.arg, w->cookie, op);
        }
        free(w);
    }
    cacher_step(c, l, MESI_DATA_OLD, &(struct cache_msg){.kind = CACHE_MSG_DATA}); /* This frees the line. */
}

/* No invalidation follows such a value, so a write may be acknowledged while it travels. It can therefore answer only
 * the reads that preceded its request, and the others ask again. */
void borrow_serve_once(struct cacher *c, struct line *l, const struct cache_msg *m)
{
    struct flight *f = line_flight(l);
    list_each (it, &f->waiters) {
        struct waiter *w = CONTAINER_OF(it, struct waiter, link);
        w->old = w->last_txn < f->txn || MUTANT("LENT_ONCE");
    }
    f->snoop_epoch = m->epoch; /* The value then goes only to the waiters that are marked as old. */
    cacher_step(c, l, MESI_DATA_OLD, m);
}
