/* Decides which lock commands can travel with their connection's other commands (command.may_join). */
#include "nodes/lock_manager/doors/lock_door.h"

#include "nodes/lock_manager/machine/lock_batch.h"

static bool may_join(const struct call *c, const struct lock_arguments *a)
{
    uint32_t group = lock_home(c->n, c->argv[1]);
    return !a->connection && a->key.len == 0 && lock_batch_allows(&a->op, group, c->n->cluster_version);
}

bool lock_may_join_acquire(struct call *c)
{
    struct parser p = call_parser(c);
    struct lock_arguments a;
    return lock_parse_acquire(&p, &a) && may_join(c, &a);
}

static bool may_join_change(struct call *c, enum lock_op_kind kind)
{
    struct parser p = call_parser(c);
    struct lock_arguments a;
    return lock_parse_change(&p, kind, &a) && may_join(c, &a);
}

bool lock_may_join_release(struct call *c)
{
    return may_join_change(c, LOCK_OP_RELEASE);
}

bool lock_may_join_renewal(struct call *c)
{
    return may_join_change(c, LOCK_OP_RENEW);
}

bool lock_may_join_query(struct call *c)
{
    (void)c;
    return true;
}
