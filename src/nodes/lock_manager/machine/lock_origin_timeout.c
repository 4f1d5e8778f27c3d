/* Removes the waiting requests of nodes that have gone silent. An origin identifies one process of one node.
 *
 * Under Raft the leader declares an origin gone (LOCK_OP_ORIGIN_GONE). Under PBFT no node is trusted to say that of
 * another, so an origin's waiters are refused once none of its operations has been applied for LOCK_ORIGIN_TIMEOUT_MS.
 * A live node sends heartbeats and keeps its waiters. The timeout runs on log time (the group's own clock, which stops
 * while there is no primary), and a Byzantine primary can delay a node's requests only until it is replaced. */
#include "nodes/lock_manager/machine/lock_internal.h"

/* Returns the log time of the node process's latest operation. A process has two origins that differ in the lowest bit,
 * one for requests that wait and one for all others. Activity of either counts. */
static uint64_t heard_ms(const struct lock_sm *sm, const struct origin *o)
{
    const struct origin *other = dedup_origin_find((struct dedup *)(uintptr_t)&sm->dedup, o->id ^ 1);
    return other != NULL && other->active_ms > o->active_ms ? other->active_ms : o->active_ms;
}

void origin_timeout_arm(struct lock_sm *sm, const struct origin *o)
{
    uint64_t at = sm->opt.is_bft ? o->active_ms + LOCK_ORIGIN_TIMEOUT_MS : UINT64_MAX;
    sm->origin_timeout_ms = at < sm->origin_timeout_ms ? at : sm->origin_timeout_ms;
}

void origin_timeout_expire(struct lock_sm *sm, uint64_t horizon_ms, uint32_t max)
{
    if (horizon_ms < sm->origin_timeout_ms) {
        return;
    }
    sm->origin_timeout_ms = UINT64_MAX;
    list_each (it, &sm->dedup.origins_all) {
        struct origin *o = CONTAINER_OF(it, struct origin, all);
        uint64_t at = list_empty(&o->waiters) ? UINT64_MAX : heard_ms(sm, o) + LOCK_ORIGIN_TIMEOUT_MS;
        for (; at <= horizon_ms && max > 0 && !list_empty(&o->waiters); max--) {
            waiter_refuse(sm, CONTAINER_OF(o->waiters.next, struct waiter, in_origin), "UNBLOCKED",
                          "the cluster heard nothing of this node for 15 s, and gave its place away: ask again");
        }
        if (!list_empty(&o->waiters) && at < sm->origin_timeout_ms) {
            sm->origin_timeout_ms = at;
        }
    }
}

void lock_sm_waiting(const struct lock_sm *sm, void (*fn)(void *arg, uint64_t origin, uint64_t heard_ms), void *arg)
{
    list_each (it, (struct list *)(uintptr_t)&sm->dedup.origins_all) {
        const struct origin *o = CONTAINER_OF(it, struct origin, all);
        if (!list_empty(&o->waiters)) {
            fn(arg, o->id, heard_ms(sm, o));
        }
    }
}
