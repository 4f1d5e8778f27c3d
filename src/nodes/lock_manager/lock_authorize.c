/* What a node may ask of the locks where replicas may lie. A lying one can then do what one of its clients could, and
 * no more.
 *
 * Each request bears the origin of the node that asks, so nobody answers, withdraws or repeats another node's. What
 * leaders say under Raft because they are believed is refused, but for DUE: it ends only what the state itself says is
 * over. Every replica comes to the same answer, since it looks at the operation alone. */
#include "nodes/lock_manager/lock_authorize.h"

#include "nodes/base_node/routing/request_origin.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "utils/limits.h"

enum { BARE_BYTES = 5 }; /* the kind, and a mask that names no field */

static const uint8_t KINDS[LOCK_OP_MAX] = {
    [LOCK_OP_ACQUIRE] = LOCK_ALLOW_CLIENT,
    [LOCK_OP_RELEASE] = LOCK_ALLOW_CLIENT,
    [LOCK_OP_RENEW] = LOCK_ALLOW_CLIENT,
    [LOCK_OP_CONVERT] = LOCK_ALLOW_CLIENT,
    [LOCK_OP_FORCE] = LOCK_ALLOW_CLIENT,
    [LOCK_OP_CANCEL] = LOCK_ALLOW_OWN_ORIGIN,
    [LOCK_OP_ORIGIN_GONE] = LOCK_ALLOW_PAST_ORIGIN,
    [LOCK_OP_SESSION_CREATE] = LOCK_ALLOW_CLIENT,
    [LOCK_OP_SESSION_KEEPALIVE] = LOCK_ALLOW_CLIENT,
    [LOCK_OP_SESSION_END] = LOCK_ALLOW_CLIENT,
    [LOCK_OP_SESSION_ATTACH] = LOCK_ALLOW_NOBODY,
    [LOCK_OP_SESSION_ADOPT] = LOCK_ALLOW_NOBODY,
    [LOCK_OP_SESSION_DROP] = LOCK_ALLOW_NOBODY,
    [LOCK_OP_SESSION_DETACHED] = LOCK_ALLOW_NOBODY,
    [LOCK_OP_DUE] = LOCK_ALLOW_EMPTY,
    [LOCK_OP_VICTIM] = LOCK_ALLOW_NOBODY,
    [LOCK_OP_RESTART_TTLS] = LOCK_ALLOW_NOBODY,
    [LOCK_OP_HEARTBEAT] = LOCK_ALLOW_CLIENT,
};

enum lock_authorization locks_authorization_of(uint32_t kind)
{
    return kind < LOCK_OP_MAX ? (enum lock_authorization)KINDS[kind] : LOCK_ALLOW_UNSET;
}

/* Doors refuse longer names of sessions, and so do snapshots. */
static bool within_door_limits(const struct lock_op *op)
{
    return op->kind != LOCK_OP_SESSION_CREATE || op->owner.len <= LIMIT_SESSION_NAME_BYTES;
}

bool locks_authorize(slice_t bytes, uint64_t origin, uint32_t cluster_version)
{
    slice_t names[LIMIT_ACQUIREALL_NAMES];
    struct lock_op op;
    if (!lock_op_decode(bytes, &op, names, LIMIT_ACQUIREALL_NAMES) ||
        (op.user != 0 && cluster_version < FEATURE_SCOPED_IDS)) {
        return false;
    }
    enum lock_authorization may = locks_authorization_of(op.kind);
    bool own = origin_is(op.req.origin, origin);
    return may == LOCK_ALLOW_EMPTY         ? bytes.len == BARE_BYTES
           : may == LOCK_ALLOW_CLIENT      ? own && within_door_limits(&op)
           : may == LOCK_ALLOW_OWN_ORIGIN  ? own && origin_is(op.target.origin, origin)
           : may == LOCK_ALLOW_PAST_ORIGIN ? own && origin_superseded_by(op.target.origin, origin)
                                           : false;
}
