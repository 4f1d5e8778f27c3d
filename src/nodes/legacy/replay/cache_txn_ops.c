/* Implements the cache's part of a transaction. The part is one ATOMIC entry that contains all of the transaction's key
 * commands (machine/cache_sm.h). */
#include "nodes/legacy/replay/cache_txn_ops.h"

#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/legacy/handlers/other_types.h"
#include "nodes/cache_node/script_budget.h"
#include "nodes/doors/command.h"
#include "nodes/legacy/replay/transactions.h"

#include "communication/resp.h"
#include "nodes/legacy/handlers/cache_ops_door.h"
#include "nodes/legacy/handlers/cache_writes.h"

/* An ATOMIC entry begins with a u8 kind and three u64 fields that identify the request (cache_put_head), which make up
 * HEAD_BYTES. Then come a u8 enum cache_multi, the u64 wall time and, at COUNT_AT, the u32 number of operations. */
enum { HEAD_BYTES = 1 + 3 * 8, COUNT_AT = HEAD_BYTES + 1 + 8 };

static void increment_count(struct buf *entry)
{
    le32_put(entry->ptr + COUNT_AT, le32_get(entry->ptr + COUNT_AT) + 1);
}

void cache_txn_begin(struct buf *entry, enum cache_multi kind, uint64_t wall_ms)
{
    cache_put_head(entry, CACHE_ENTRY_ATOMIC, (struct request_id){0}, 0);
    buf_put_u8(entry, (uint8_t)kind);
    buf_put_u64(entry, wall_ms);
    buf_put_u32(entry, 0);
}

/* An entry is a list of (key, operation) pairs. The whole command goes into one CACHE_SEVERAL operation on its first
 * key. Each further key gets a CACHE_NAMED operation, which does nothing but list that key in the entry. */
void cache_txn_add(struct buf *entry, slice_t atomic)
{
    static const uint8_t named = CACHE_NAMED;
    struct reader r = reader_of(slice_of(atomic.ptr + HEAD_BYTES, atomic.len - HEAD_BYTES)),
                  keys = reader_of(slice_of(atomic.ptr + COUNT_AT, atomic.len - COUNT_AT));
    uint32_t n = reader_u32(&keys);
    buf_put_bytes(entry, reader_bytes(&keys));
    reader_bytes(&keys);
    buf_put_u32(entry, (uint32_t)reader_left(&r) + 1);
    buf_put_u8(entry, CACHE_SEVERAL);
    buf_append_slice(entry, slice_of(r.p, reader_left(&r)));
    increment_count(entry);
    for (uint32_t i = 1; i < n; i++) {
        cache_put_op(entry, reader_bytes(&keys), slice_of(&named, 1));
        reader_bytes(&keys);
        increment_count(entry);
    }
}

static bool add_op(const struct node *n, struct buf *entry, bool query, slice_t op)
{
    (void)query;
    if (entry->len == 0) {
        cache_txn_begin(entry, CACHE_MULTI_TXN, n->wall_ms);
    }
    if (op.ptr[0] == CACHE_ENTRY_ATOMIC) {
        cache_txn_add(entry, op);
    } else if (op.ptr[0] == CACHE_ENTRY_BATCH) {
        buf_append_slice(entry, slice_of(op.ptr + 1, op.len - 1));
        increment_count(entry);
    }
    return op.ptr[0] == CACHE_ENTRY_ATOMIC || op.ptr[0] == CACHE_ENTRY_BATCH;
}

/* Under PBFT, the request id in the part's head must be all zeros, because only the whole transaction gets a reply. A
 * part that carried another node's request id would answer that node's request. */
static bool authorize(const struct node_group *g, const struct applied_op *e)
{
    static const uint8_t no_request[HEAD_BYTES - 1];
    (void)g;
    return e->op.len > HEAD_BYTES && e->op.ptr[0] == CACHE_ENTRY_ATOMIC &&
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
    if (reader_take(&r, COUNT_AT).len < COUNT_AT) {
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

/* A script may read any key that it is given, so all of its keys are tracked. */
void track_txn(struct node *n, struct conn *c, slice_t ops, uint64_t index)
{
    struct reader r = reader_of(ops);
    bool script = false;
    while (r.ok && reader_left(&r) > 0 && cache_conn(c)->tracking) {
        slice_t key = reader_bytes(&r), op = reader_bytes(&r);
        uint8_t first = op.len > 0 ? op.ptr[0] : 0;
        script =
            first == CACHE_NAMED ? script : first == CACHE_SEVERAL && op.len > 1 && op.ptr[1] == CACHE_MULTI_SCRIPT;
        if (r.ok && (script || (first != CACHE_NAMED && first != CACHE_SEVERAL && first != CACHE_WATCHED &&
                                op.len > 0 && cache_op_reads(op)))) {
            track_logged_read(n, c, key, index);
        }
    }
}

void cache_txn_track(struct node *n, struct conn *c, slice_t entry, uint64_t index)
{
    struct cache_conn *k = cache_conn(c);
    if (k->tracks_txn) {
        k->tracks_txn = false;
        track_txn(n, c, slice_of(entry.ptr + COUNT_AT + 4, entry.len - COUNT_AT - 4), index);
    }
}

const struct txn_ops CACHE_TXN_OPS = {.add_op = add_op, .authorize = authorize, .validate = validate, .apply = apply};

void cache_put_one(struct buf *out, slice_t key, slice_t op)
{
    buf_put_u8(out, CACHE_ENTRY_BATCH);
    cache_put_op(out, key, op);
}

void cache_put_watched(struct buf *out, slice_t key, uint64_t index, uint8_t was)
{
    uint8_t condition[10] = {CACHE_WATCHED};
    le64_put(condition + 1, index);
    condition[9] = was;
    cache_put_one(out, key, slice_of(condition, sizeof condition));
}
