/* Implements the lock service's transaction hooks (struct txn_ops in service.h) on top of machine/lock_txn.c. */
#include "nodes/lock_manager/group_locks.h"

#include "nodes/lock_manager/machine/lock_authorize.h"

static bool add_op(const struct node *n, struct buf *all, bool query, slice_t op)
{
    (void)n;
    lock_txn_add(all, query, op);
    return true;
}

/* The signature of an operation with a KEY covers its request ID, so a node cannot replay another node's signed
 * operation in a transaction of its own. */
static bool authorize(const struct node_group *g, const struct applied_op *e)
{
    return lock_txn_authorize(e->op, locks_authorize, e->origin, g->cluster_version);
}

static enum txn_verdict validate(const struct node_group *g, const struct applied_op *e, struct buf *why)
{
    switch (lock_sm_validate(lock_machine(g), e->op, why)) {
    case LOCK_TXN_OK:
        return TXN_OK;
    case LOCK_TXN_REFUSED:
        return TXN_REFUSED;
    case LOCK_TXN_NEEDS_SESSION:
        return TXN_UNREGISTERED;
    }
    SYN_UNREACHABLE();
}

static void apply(struct node *n, struct node_group *g, const struct applied_op *e, struct buf *replies)
{
    lock_sm_apply_steps(lock_machine(g), e->index, e->term, e->time_ms, e->op, locks_out(n), replies);
}

static void finish(struct node *n, struct node_group *g, const struct applied_op *e)
{
    (void)n, (void)e;
    lock_sm_end_txn(lock_machine(g));
}

struct session_registration {
    struct node *n;
    const struct request *r;
    bool any;
};

static void register_session(void *arg, uint64_t session)
{
    struct session_registration *i = arg;
    i->any = true;
    route_attach_session(i->n, i->r, session);
}

static bool register_sessions(struct node *n, struct request *r, slice_t all)
{
    struct session_registration i = {.n = n, .r = r};
    lock_txn_sessions(all, register_session, &i);
    return i.any;
}

const struct txn_ops LOCK_TXN_OPS = {.add_op = add_op,
                                     .authorize = authorize,
                                     .validate = validate,
                                     .apply = apply,
                                     .finish = finish,
                                     .register_missing = register_sessions};
