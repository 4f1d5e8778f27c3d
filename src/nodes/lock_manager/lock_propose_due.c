/* Lets a group's leader propose the entries that expire locks, waits and sessions. After a leader change all TTLs
 * restart first, so that nothing expires early (locks.md, K5). */
#include "nodes/lock_manager/group_locks.h"

uint64_t locks_due_ms(const struct node *n, const struct node_group *g)
{
    const struct lock_sm *sm = lock_machine(g);
    return grace_due_ms(n, g, lock_sm_class_due_ms(sm, DEADLINE_FIXED), lock_sm_class_due_ms(sm, DEADLINE_RENEWABLE));
}

/* Appends the operation that is needed now to `op`: RESTART_TTLS, or DUE, which expires what has timed out. Returns
 * false if neither is needed. */
static bool due_op(struct node *n, struct node_group *g, struct buf *op)
{
    uint64_t now = group_duty_now(n, g);
    bool restart_ttls = group_locks(g)->restart_ttls;
    group_locks(g)->restart_ttls = false;
    if (restart_ttls && lock_sm_next_due_ms(lock_machine(g)) != UINT64_MAX) {
        lock_op_encode(op, &(struct lock_op){.kind = LOCK_OP_RESTART_TTLS});
        return true;
    }
    if (locks_due_ms(n, g) > now || lock_sm_next_due_ms(lock_machine(g)) > now) {
        return false;
    }
    struct buf horizon = {0};
    grace_put_horizon(n, g, &horizon);
    lock_op_encode(op, &(struct lock_op){.kind = LOCK_OP_DUE, .items = buf_slice(&horizon)});
    buf_fini(&horizon);
    return true;
}

/* This runs at the end of a turn, so its entry follows all requests that arrived in that turn. A renewal that arrived
 * in time is therefore applied before the expiry. */
void locks_propose_due(struct node *n, struct node_group *g)
{
    struct leader_entry *due = &group_locks(g)->due;
    if (!leader_entry_can_propose(n, g, due)) {
        return;
    }
    bool restart_ttls = group_locks(g)->restart_ttls;
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_LOCKS);
    uint32_t most = restart_ttls ? 1 : LEADER_ENTRY_BURST;
    if (due_op(n, g, &op) && !leader_entry_propose_burst(n, g, due, buf_slice(&op), locks_due_ms(n, g), most)) {
        group_locks(g)->restart_ttls = restart_ttls;
    }
    buf_fini(&op);
}
