/* What a node may ask of keys where replicas may lie. A lying one can then do what one of its clients could, and no
 * more.
 *
 * Every entry of a client bears the origin of the node that asks. Whether the rest of it is well formed, memory looks
 * itself (cache_sm_apply); what a command does is computed from the state and log time there. The wall time in an entry
 * matters for EXPIREAT and its like alone: by another one the key goes when a client could have said. */
#include "nodes/cache_node/cache_authorize.h"

#include "nodes/base_node/routing/request_origin.h"
#include "nodes/cache_node/machine/cache_sm.h"

static const uint8_t KINDS[CACHE_ENTRY_MAX] = {
    [CACHE_ENTRY_BATCH] = CACHE_ALLOW_CLIENT,
    [CACHE_ENTRY_ATOMIC] = CACHE_ALLOW_CLIENT,
    [CACHE_ENTRY_FLUSH] = CACHE_ALLOW_NOBODY, /* any value, acknowledged long ago */
    [CACHE_ENTRY_FENCE] = CACHE_ALLOW_NOBODY,
    [CACHE_ENTRY_HOLD] = CACHE_ALLOW_NOBODY,
    [CACHE_ENTRY_UNHOLD] = CACHE_ALLOW_NOBODY,
    [CACHE_ENTRY_DUE] = CACHE_ALLOW_ANY_NODE, /* takes what is over by log time */
    [CACHE_ENTRY_CLEAR] = CACHE_ALLOW_CLIENT,
    [CACHE_ENTRY_LEASE] = CACHE_ALLOW_CLIENT,
    [CACHE_ENTRY_UNFILL] = CACHE_ALLOW_CLIENT,  /* as DEL does */
    [CACHE_ENTRY_BOUND] = CACHE_ALLOW_NOBODY,   /* VOTE takes its place */
    [CACHE_ENTRY_ORDER] = CACHE_ALLOW_ANY_NODE, /* once, before the first key. It is secret to clients; whoever is a
                                             member knows it in any case */
    [CACHE_ENTRY_VOTE] = CACHE_ALLOW_CLIENT,
    [CACHE_ENTRY_PART] = CACHE_ALLOW_CLIENT,
    [CACHE_ENTRY_REFILL] = CACHE_ALLOW_ANY_NODE, /* a lying node can only make other entries wait for scripts */
};

enum cache_authorization cache_authorization_of(uint32_t kind)
{
    return kind < CACHE_ENTRY_MAX ? (enum cache_authorization)KINDS[kind] : CACHE_ALLOW_UNSET;
}

/* What a transaction does to keys is asked for as a part of it (nodes/transactions/), never alone. */
static bool is_transaction(slice_t op)
{
    enum { MULTI_AT = 1 + 3 * 8 };
    return op.len > MULTI_AT && op.ptr[0] == CACHE_ENTRY_ATOMIC && op.ptr[MULTI_AT] == CACHE_MULTI_TXN;
}

bool cache_authorize(slice_t op, uint64_t origin)
{
    struct reader r = reader_of(op);
    enum cache_authorization may = cache_authorization_of(reader_u8(&r));
    return !is_transaction(op) &&
           (may == CACHE_ALLOW_ANY_NODE || (may == CACHE_ALLOW_CLIENT && origin_is(reader_u64(&r), origin) && r.ok));
}
