/* Implements the cache's part of a transaction. The part is one ATOMIC entry that contains all of the transaction's key
 * commands (machine/cache_sm.h). */
#include "nodes/legacy/replay/cache_txn_ops.h"

#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/legacy/replay/other_types.h"
#include "nodes/doors/command.h"
#include "nodes/legacy/replay/transactions.h"

#include "communication/resp.h"
#include "nodes/legacy/replay/script_entries.h"

/* Under PBFT, the request id in the part's head must be all zeros, because only the whole transaction gets a reply. A
 * part that carried another node's request id would answer that node's request. */
static bool authorize(const struct node_group *g, const struct applied_op *e)
{
    static const uint8_t no_request[ATOMIC_HEAD_BYTES - 1];
    (void)g;
    return e->op.len > ATOMIC_HEAD_BYTES && e->op.ptr[0] == CACHE_ENTRY_ATOMIC &&
           memcmp(e->op.ptr + 1, no_request, sizeof no_request) == 0;
}

static bool is_any_key(slice_t op)
{
    bool several = op.len > 1 && op.ptr[0] == CACHE_SEVERAL;
    return several ? op.ptr[1] == CACHE_MULTI_RENAME || op.ptr[1] == CACHE_MULTI_RENAMENX : cache_op_is_any_key(op);
}

/* Returns true if one of the first `n` operations in `r` is on `key`. */
static bool is_named(struct reader r, uint32_t n, slice_t key)
{
    bool found = false;
    for (uint32_t i = 0; i < n && !found; i++) {
        found = slice_eq(reader_bytes(&r), key);
        reader_bytes(&r);
    }
    return found;
}

/* Returns true if `key` is not a string but, for example, a stream, and `op` cannot handle that type. It also returns
 * true if another service's part of this transaction creates such a key, whether before or after `op`. */
static bool is_or_becomes_other(const struct node_group *g, const struct applied_op *e, slice_t key, slice_t op)
{
    bool exists = cache_other_type(g, key, false) != NULL;
    return exists ? !cache_op_asks_other(op)
                  : cache_other_type(g, key, true) != NULL && transaction_creates_key(e->txn, g, key);
}

/* Returns true, with an error in `why`, if a generic command such as DEL targets a key that is not a string. Inside a
 * transaction such commands see only strings, so the command would silently do nothing. */
static bool targets_other_type(const struct node_group *g, const struct applied_op *e, struct buf *why)
{
    struct reader r = reader_of(e->op), ops;
    if (reader_take(&r, ATOMIC_COUNT_AT).len < ATOMIC_COUNT_AT) {
        return false;
    }
    uint32_t n = reader_u32(&r);
    ops = r;
    for (uint32_t i = 0; i < n && r.ok; i++) {
        slice_t key = reader_bytes(&r), op = reader_bytes(&r);
        if (!is_any_key(op) || !is_or_becomes_other(g, e, key, op)) {
            continue;
        }
        struct cache_item string;
        uint64_t version;
        cache_sm_get(cache_machine(g), key, e->time_ms, &string, &version);
        if (!string.exists && !is_named(ops, i, key)) {
            resp_error(why, "ERR",
                       "'%.*s' is a %s: in a transaction DEL, EXPIRE, TTL, RENAME and the like take strings alone. "
                       "Nothing was done: send them before it or behind it",
                       shown_length(key), (const char *)key.ptr, cache_other_type(g, key, true));
            return true;
        }
    }
    return false;
}

static enum txn_verdict validate(const struct node_group *g, const struct applied_op *e, struct buf *why)
{
    if (script_budget_defers(g, e->op)) {
        return TXN_DEFERRED;
    }
    if (targets_other_type(g, e, why)) {
        return TXN_REFUSED;
    }
    switch (cache_sm_validate(cache_machine(g), e->time_ms, e->op)) {
    case CACHE_TXN_OK:
        return TXN_OK;
    case CACHE_TXN_WATCH_FAILED:
        return TXN_WATCH_FAILED;
    case CACHE_TXN_FENCED:
        resp_error(
            why, "FENCED",
            "a newer token than that of a SET was seen: the lock was lost, and nothing of the transaction was done");
        return TXN_REFUSED;
    case CACHE_TXN_OOM:
        resp_error(why, "OOM",
                   "command not allowed when used memory > 'maxmemory': nothing of the transaction was done");
        return TXN_REFUSED;
    case CACHE_TXN_REPLY_LIMIT:
        resp_error(why, "LIMIT",
                   "the answers of the transaction would have more than 3 MiB: nothing was done, read less at a time");
        return TXN_REFUSED;
    case CACHE_TXN_WORK_LIMIT:
        resp_error(why, "LIMIT",
                   "the transaction would go through more than 64 MiB of values: nothing was done, do it in parts");
        return TXN_REFUSED;
    case CACHE_TXN_MALFORMED:
        resp_error(why, "ERR", "a part of the transaction cannot be read: nothing was done");
        return TXN_REFUSED;
    }
    SYN_UNREACHABLE();
}

static void apply(struct node *n, struct node_group *g, const struct applied_op *e, struct buf *replies)
{
    cache_apply(n, g, e);
    const struct cache_out *out = &cache_here(n)->out;
    syn_assert(out->n_results == 1);
    struct reader r = reader_of(slice_of(out->replies.ptr + out->results[0].reply_off, out->results[0].reply_len));
    reader_u32(&r); /* skips the reply count: one reply covers all commands */
    buf_append_slice(replies, reader_bytes(&r));
}

const struct txn_ops CACHE_TXN_OPS = {.authorize = authorize, .validate = validate, .apply = apply};
