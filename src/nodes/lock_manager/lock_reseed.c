/* Prepares locks and sessions for a cluster that is restored from a backup. Holders keep their locks, with a full TTL
 * from the start of the new cluster. All waiters are removed, because they were clients of the old cluster. Groups are
 * saved at different moments, so each group also drops the sessions that group 0 no longer has. After a rescue, group 0
 * may be the older one, so it is told again which groups each session has used. */
#include "nodes/base_node/recovery/reseed.h"

#include "nodes/lock_manager/group_locks.h"
#include "nodes/lock_manager/machine/lock_switch.h"

/* `v` is a list of u64 IDs, either of node processes (origins) or of sessions. `sessions` is the state machine of group
 * 0, which decides whether a session exists. */
struct ids {
    struct buf v;
    const struct lock_sm *sessions;
};

static void collect_origin(void *arg, uint64_t origin, uint64_t heard_ms)
{
    (void)heard_ms;
    buf_put_u64(&((struct ids *)arg)->v, origin);
}

static void collect_session(void *arg, const struct lock_session *s)
{
    buf_put_u64(&((struct ids *)arg)->v, s->id);
}

static void collect_ended(void *arg, const struct lock_session *s)
{
    struct ids *ids = arg;
    if (!lock_sm_has_session(ids->sessions, s->id)) {
        buf_put_u64(&ids->v, s->id);
    }
}

/* Applies `op` to the group once for each collected ID, and empties the list. */
static void apply_each(struct node *n, struct node_group *g, struct ids *ids, struct lock_op op)
{
    struct buf bytes = {0};
    uint64_t *id = op.kind == LOCK_OP_ORIGIN_GONE ? &op.target.origin : &op.session;
    for (size_t at = 0; at < ids->v.len; at += 8) {
        *id = le64_get(ids->v.ptr + at);
        buf_clear(&bytes);
        lock_op_encode(&bytes, &op);
        reseed_apply(n, g, SERVICE_LOCKS, buf_slice(&bytes));
    }
    buf_clear(&ids->v);
    buf_fini(&bytes);
}

/* After a disaster, a session may have locks that this state lacks. Its client learns of their loss only if it ends. */
static void pause_grants(struct node *n, struct node_group *g, const struct reseed *reseed, struct ids *ids)
{
    lock_sm_pause(lock_machine(g), &(struct lock_pause){.from_ms = g->applied_time,
                                                        .duration_ms = reseed->lock_pause_ms,
                                                        .token = reseed->index,
                                                        .sessions = lock_machine(&n->groups[0])});
    if (g->id == 0) {
        lock_sm_sessions(lock_machine(g), collect_session, ids);
        apply_each(n, g, ids, (struct lock_op){.kind = LOCK_OP_SESSION_END});
    }
}

void locks_reseed(struct node *n, struct node_group *g, struct reseed *reseed)
{
    struct ids ids = {.sessions = lock_machine(&n->groups[0])};
    lock_sm_waiting(lock_machine(g), collect_origin, &ids);
    apply_each(n, g, &ids, (struct lock_op){.kind = LOCK_OP_ORIGIN_GONE});
    if (reseed->lock_pause_ms != 0 && reseed->keeps_holders) {
        /* Under PBFT, the first entry counts some of the downtime as log time. */
        uint64_t start_ms =
            g->applied_time + (consensus_is_bft(n->opt.protocol) ? PBFT_STEP_MS_MAX + g->clock.pause_ms : 0);
        lock_sm_delay_grants(lock_machine(g), start_ms + reseed->lock_pause_ms);
    } else if (reseed->lock_pause_ms != 0) {
        pause_grants(n, g, reseed, &ids);
    }
    if (g->id != 0) {
        lock_sm_sessions(lock_machine(g), collect_session, &ids);
        apply_each(n, &n->groups[0], &ids, (struct lock_op){.kind = LOCK_OP_SESSION_ATTACH, .group = g->id});
        lock_sm_sessions(lock_machine(g), collect_ended, &ids);
        apply_each(n, g, &ids, (struct lock_op){.kind = LOCK_OP_SESSION_DROP});
    }
    buf_fini(&ids.v);
}
