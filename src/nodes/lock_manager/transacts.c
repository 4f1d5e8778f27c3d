/* What a transaction does to locks (service.h, machine/lock_together.c). */
#include "nodes/lock_manager/group_locks.h"

#include "nodes/lock_manager/may_ask.h"

static bool join(const struct node *n, struct buf *all, bool query, slice_t op)
{
    (void)n;
    lock_together_join(all, query, op);
    return true;
}

/* A proof of a lock's key covers the number of its own request, so nobody can put what he has seen of others into a
 * transaction of his. */
static bool may_ask(const struct node_group *g, const struct applied *e)
{
    return lock_together_ask(e->op, locks_may_ask, e->origin, g->rules);
}

static enum standing stands(const struct node_group *g, const struct applied *e, struct buf *why)
{
    switch (lock_sm_stands(lock_machine(g), e->op, why)) {
    case LOCK_STANDS:
        return STANDS;
    case LOCK_STANDS_NOT:
        return STANDS_REFUSED;
    case LOCK_NEEDS_SESSION:
        return STANDS_UNKNOWN;
    }
    SYN_UNREACHABLE();
}

static void apply(struct node *n, struct node_group *g, const struct applied *e, struct buf *answers)
{
    lock_sm_apply_all(lock_machine(g), e->index, e->term, e->time_ms, e->op, locks_out(n), answers);
}

struct introducing {
    struct node *n;
    const struct request *r;
    bool any;
};

static void introduce_one(void *arg, uint64_t session)
{
    struct introducing *i = arg;
    i->any = true;
    route_attach_session(i->n, i->r, session);
}

static bool introduce(struct node *n, struct request *r, slice_t all)
{
    struct introducing i = {.n = n, .r = r};
    lock_together_sessions(all, introduce_one, &i);
    return i.any;
}

const struct transacts LOCK_TRANSACTS = {.join = join,
                                         .may_ask = may_ask,
                                         .stands = stands,
                                         .apply = apply,
                                         .introduce = introduce,
                                         .callables = lock_callables};
