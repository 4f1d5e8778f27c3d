/* Decides which lock operations a node may submit under PBFT. A Byzantine node can then do only what one of its clients
 * could do.
 *
 * Each request ID must carry the submitting node's own origin (the ID of its current process), so no node can cancel or
 * repeat another node's request or obtain its reply. Operations that a trusted leader issues under Raft are refused.
 * The exception is DUE, which expires only what the replicated state shows to be expired. All replicas reach the same
 * decision, because it depends only on the operation. */
#include "nodes/lock_manager/machine/lock_authorize.h"

#include "nodes/replicated/cluster_features.h"
#include "nodes/state_machine/request_origin.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "utils/limits.h"

/* The encoded size of an operation without fields: its kind and an empty field mask. */
enum { EMPTY_OP_BYTES = 5 };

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
    [LOCK_OP_BATCH] = LOCK_ALLOW_CLIENT, /* The state machine refuses the items that lock_batch_allows does not. */
};

enum lock_authorization locks_authorization_of(uint32_t kind)
{
    return kind < LOCK_OP_MAX ? (enum lock_authorization)KINDS[kind] : LOCK_ALLOW_UNSET;
}

/* Returns false if the operation creates a session with too long a name. Command handlers refuse such a name, and a
 * snapshot that contained it could not be loaded. */
static bool within_door_limits(const struct lock_op *op)
{
    return op->kind != LOCK_OP_SESSION_CREATE || op->owner.len <= LIMIT_SESSION_NAME_BYTES;
}

bool locks_authorize(slice_t bytes, uint64_t origin, uint32_t cluster_version)
{
    slice_t names[LIMIT_ACQUIREALL_NAMES];
    struct lock_op op;
    if (!lock_op_decode(bytes, &op, names, LIMIT_ACQUIREALL_NAMES) || cluster_version < lock_op_first_version(&op)) {
        return false;
    }
    enum lock_authorization rule = locks_authorization_of(op.kind);
    bool own = origin_is(op.req.origin, origin);
    bool has_horizon = cluster_version >= FEATURE_BOUNDED_PAUSES && op.items.len == sizeof(uint64_t);
    return rule == LOCK_ALLOW_EMPTY ? bytes.len == EMPTY_OP_BYTES + (has_horizon ? sizeof(uint32_t) + op.items.len : 0)
           : rule == LOCK_ALLOW_CLIENT      ? own && within_door_limits(&op)
           : rule == LOCK_ALLOW_OWN_ORIGIN  ? own && origin_is(op.target.origin, origin)
           : rule == LOCK_ALLOW_PAST_ORIGIN ? own && origin_superseded_by(op.target.origin, origin)
                                            : false;
}
