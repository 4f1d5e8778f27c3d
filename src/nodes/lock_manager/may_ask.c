/* What a node may ask of the locks where replicas may lie. A lying one can then do what one of its clients could, and
 * no more.
 *
 * Each request bears the origin of the node that asks, so nobody answers, withdraws or repeats another node's. What
 * leaders say under Raft because they are believed is refused, but for DUE: it ends only what the state itself says is
 * over. Every replica comes to the same answer, since it looks at the operation alone. */
#include "nodes/lock_manager/may_ask.h"

#include "nodes/base_node/asker.h"
#include "nodes/base_node/rules.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "utils/limits.h"

enum { BARE_BYTES = 5 }; /* the kind, and a mask that names no field */

static const uint8_t KINDS[LOCK_OP_MAX] = {
    [LOCK_OP_ACQUIRE] = MAY_ASK_CLIENT,
    [LOCK_OP_RELEASE] = MAY_ASK_CLIENT,
    [LOCK_OP_RENEW] = MAY_ASK_CLIENT,
    [LOCK_OP_CONVERT] = MAY_ASK_CLIENT,
    [LOCK_OP_FORCE] = MAY_ASK_CLIENT,
    [LOCK_OP_CANCEL] = MAY_ASK_OWN,
    [LOCK_OP_ORIGIN_GONE] = MAY_ASK_PAST,
    [LOCK_OP_SESSION_CREATE] = MAY_ASK_CLIENT,
    [LOCK_OP_SESSION_KEEPALIVE] = MAY_ASK_CLIENT,
    [LOCK_OP_SESSION_END] = MAY_ASK_CLIENT,
    [LOCK_OP_SESSION_ATTACH] = MAY_ASK_NOBODY,
    [LOCK_OP_SESSION_ADOPT] = MAY_ASK_NOBODY,
    [LOCK_OP_SESSION_DROP] = MAY_ASK_NOBODY,
    [LOCK_OP_SESSION_DETACHED] = MAY_ASK_NOBODY,
    [LOCK_OP_DUE] = MAY_ASK_BARE,
    [LOCK_OP_VICTIM] = MAY_ASK_NOBODY,
    [LOCK_OP_ANEW] = MAY_ASK_NOBODY,
    [LOCK_OP_HERE] = MAY_ASK_CLIENT,
};

enum may_ask locks_may_ask_kind(uint32_t kind)
{
    return kind < LOCK_OP_MAX ? (enum may_ask)KINDS[kind] : MAY_ASK_UNSAID;
}

/* Doors refuse longer names of sessions, and so do snapshots. */
static bool door_takes(const struct lock_op *op)
{
    return op->kind != LOCK_OP_SESSION_CREATE || op->owner.len <= LIMIT_SESSION_NAME_BYTES;
}

bool locks_may_ask(slice_t bytes, uint64_t origin, uint32_t rules)
{
    slice_t names[LIMIT_ACQUIREALL_NAMES];
    struct lock_op op;
    if (!lock_op_decode(bytes, &op, names, LIMIT_ACQUIREALL_NAMES) || (op.user != 0 && rules < RULES_SCOPED_IDS)) {
        return false;
    }
    enum may_ask may = locks_may_ask_kind(op.kind);
    bool own = origin_is(op.req.origin, origin);
    return may == MAY_ASK_BARE     ? bytes.len == BARE_BYTES
           : may == MAY_ASK_CLIENT ? own && door_takes(&op)
           : may == MAY_ASK_OWN    ? own && origin_is(op.target.origin, origin)
           : may == MAY_ASK_PAST   ? own && origin_ended_by(op.target.origin, origin)
                                   : false;
}
