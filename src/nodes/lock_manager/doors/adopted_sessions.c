/* Remembers which groups have adopted which sessions, as far as this node has seen it.
 *
 * A group refuses a request of a session that it has not adopted, so later commands of the pipeline must wait for that
 * request. A session stays adopted until it ends, and forgetting one only costs such a wait. */
#include "nodes/doors/connections/pipeline_order.h"
#include "nodes/lock_manager/doors/lock_door.h"

static uint64_t adoption_key(const struct node *n, uint64_t session, uint32_t group)
{
    return session * n->opt.groups + group;
}

static uint64_t *entry_of(const struct node *n, uint64_t key)
{
    return &locks_of_node(n)->adopted_sessions[key % ADOPTED_SESSIONS_MAX];
}

bool session_may_need_adoption(const struct node *n, uint64_t session, uint32_t group)
{
    uint64_t key = adoption_key(n, session, group);
    return session != 0 && group != 0 && *entry_of(n, key) != key;
}

void lock_on_waiting(struct node *n, struct request *r)
{
    slice_t names[LIMIT_ACQUIREALL_NAMES], encoded = slice_of(r->payload.ptr + 1, r->payload.len - 1);
    struct lock_op op;
    if (r->group != 0 && lock_op_decode(encoded, &op, names, LIMIT_ACQUIREALL_NAMES) && op.session != 0) {
        uint64_t key = adoption_key(n, op.session, r->group);
        *entry_of(n, key) = key;
    }
    /* An outage may have postponed the end of the wait, and the next outage needs a whole timeout again. */
    if (n->opt.is_gateway && !n->stopping && r->tries > 0 && r->wait_ms != WAIT_FOREVER) {
        request_set_timeout(n, r, r->wait_ms + n->opt.request_timeout_ms);
    }
    pipeline_on_waiting(n, r);
}
