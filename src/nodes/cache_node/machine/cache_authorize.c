/* Decides which cache entries a node may propose under PBFT. A Byzantine node can do what one of its clients could do,
 * and no more.
 *
 * An entry made for a client must carry the proposing node's own origin (the ID of its current process). The state
 * machine checks that the rest is well formed (cache_sm_apply), and computes each command's effect from its own state
 * and the group's replicated clock. The wall time in an entry only affects commands such as EXPIREAT, so a forged one
 * gives an expiry that a client could have set too. */
#include "nodes/cache_node/machine/cache_authorize.h"

#include "nodes/state_machine/request_origin.h"
#include "nodes/cache_node/machine/cache_sm.h"

static const uint8_t KINDS[CACHE_ENTRY_MAX] = {
    [CACHE_ENTRY_BATCH] = CACHE_ALLOW_CLIENT,
    [CACHE_ENTRY_ATOMIC] = CACHE_ALLOW_CLIENT,
    /* FLUSH could store any value, as if its write had been acknowledged long ago. */
    [CACHE_ENTRY_FLUSH] = CACHE_ALLOW_NOBODY,
    [CACHE_ENTRY_FENCE] = CACHE_ALLOW_NOBODY,
    [CACHE_ENTRY_HOLD] = CACHE_ALLOW_NOBODY,
    [CACHE_ENTRY_UNHOLD] = CACHE_ALLOW_NOBODY,
    [CACHE_ENTRY_DUE] = CACHE_ALLOW_ANY_NODE, /* removes only keys that have expired */
    [CACHE_ENTRY_CLEAR] = CACHE_ALLOW_CLIENT,
    [CACHE_ENTRY_LEASE] = CACHE_ALLOW_CLIENT,
    /* UNFILL ends the lease to fill a key (CACHE.LEASE), which any client can also do with DEL. */
    [CACHE_ENTRY_UNFILL] = CACHE_ALLOW_CLIENT,
    /* BOUND sets the memory limit. Under PBFT the members set it together, with VOTE. */
    [CACHE_ENTRY_BOUND] = CACHE_ALLOW_NOBODY,
    /* ORDER sets the secret hash key that determines the order of SCAN. It takes effect only once, while the group has
     * no keys. The secret is hidden from clients, but every member knows it. */
    [CACHE_ENTRY_ORDER] = CACHE_ALLOW_ANY_NODE,
    [CACHE_ENTRY_VOTE] = CACHE_ALLOW_CLIENT,
    [CACHE_ENTRY_PART] = CACHE_ALLOW_CLIENT,
    /* REFILL renews the work budget of scripts. By abusing it, a Byzantine node can only delay other entries. */
    [CACHE_ENTRY_REFILL] = CACHE_ALLOW_ANY_NODE,
    /* Every node has a replica, and reads large values from it. */
    [CACHE_ENTRY_KEEP] = CACHE_ALLOW_NOBODY,
};

enum cache_authorization cache_authorization_of(uint32_t kind)
{
    return kind < CACHE_ENTRY_MAX ? (enum cache_authorization)KINDS[kind] : CACHE_ALLOW_UNSET;
}

bool cache_authorize(slice_t op, uint64_t origin)
{
    struct reader r = reader_of(op);
    enum cache_authorization rule = cache_authorization_of(reader_u8(&r));
    return rule == CACHE_ALLOW_ANY_NODE || (rule == CACHE_ALLOW_CLIENT && origin_is(reader_u64(&r), origin) && r.ok);
}
