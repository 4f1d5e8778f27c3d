/* Validates and applies the lock operations and queries of a transaction. They run in order within one entry. A lock
 * that one of them releases is granted to a waiter only after the last one has run (lock_sm.h). */
#include "nodes/lock_manager/machine/lock_internal.h"

#include "communication/resp.h"

#include <stdlib.h>

void lock_txn_add(struct buf *all, bool query, slice_t op)
{
    buf_put_u8(all, query);
    buf_put_bytes(all, op);
}

/* Once a transaction's lock replies exceed this size, LOCK.INFO is refused. A transaction could otherwise build an
 * oversized reply by querying one lock many times. */
enum { INFO_REPLIES_BYTES_MAX = LIMIT_FRAME_BYTES / 8 };

struct step {
    bool query;
    struct lock_query q;
    struct lock_op op;
    slice_t names[LIMIT_ACQUIREALL_NAMES];
};

/* Decodes the next step of a transaction into *s. Returns false if it is malformed, is not allowed in a transaction or
 * at this cluster version, or has an invalid signature. */
static bool next_step(const struct lock_sm *sm, struct reader *r, struct step *s)
{
    s->query = reader_u8(r) != 0;
    slice_t bytes = reader_bytes(r);
    if (s->query) {
        return r->ok && lock_query_decode(bytes, &s->q) && (s->q.kind == LOCK_Q_CHECK || s->q.kind == LOCK_Q_INFO);
    }
    bool valid = r->ok && lock_op_decode(bytes, &s->op, s->names, LIMIT_ACQUIREALL_NAMES) &&
                 s->op.kind >= LOCK_OP_ACQUIRE && s->op.kind <= LOCK_OP_CONVERT;
    s->op.req = (struct request_id){0}; /* Deduplication applies to the whole transaction, not to its steps. */
    s->op.wait_ms = 0;
    return valid && sm->cluster_version >= lock_op_first_version(&s->op) &&
           (s->op.key.len == 0 || lock_op_verify(&s->op));
}

void lock_run_step(struct lock_sm *sm, struct lock_op *op, struct buf *answers)
{
    uint8_t idem[LOCK_KEYED_IDEM_BYTES];
    /* Each step may add an idempotency id (IDEM) to a table of limited size, so old ids are evicted before every
     * step. */
    dedup_advance(&sm->dedup, op->req, 0, sm->time_ms);
    op->idem = lock_op_idem(op, idem);
    if (lock_idem_is_reused(sm, op, answers)) {
        return;
    }
    const struct idem *before = op->idem.len > 0 ? dedup_find_idem(&sm->dedup, op_idem(op)) : NULL;
    if (before != NULL) {
        lock_repeat(sm, op, before, answers);
        return;
    }
    sm->answers = answers;
    lock_dispatch(sm, op);
    sm->answers = NULL;
}

static enum lock_txn_verdict validate_step(const struct lock_sm *sm, const struct step *s, struct buf *why)
{
    uint64_t newest;
    if (!s->query) {
        bool unknown =
            s->op.session != 0 && sm->opt.group != 0 && session_find((struct lock_sm *)sm, s->op.session) == NULL;
        return unknown ? LOCK_TXN_NEEDS_SESSION : LOCK_TXN_OK;
    }
    if (s->q.kind != LOCK_Q_CHECK || lock_sm_is_current(sm, s->q.resource, s->q.token, &newest)) {
        return LOCK_TXN_OK;
    }
    resp_error(why, "FENCED", "the newest token of %.*s is %llu, and the transaction checks %llu: nothing was done",
               (int)(s->q.resource.len < 128 ? s->q.resource.len : 128), (const char *)s->q.resource.ptr,
               (unsigned long long)newest, (unsigned long long)s->q.token);
    return LOCK_TXN_REFUSED;
}

enum lock_txn_verdict lock_sm_validate(const struct lock_sm *sm, slice_t all, struct buf *why)
{
    struct reader r = reader_of(all);
    struct step s;
    enum lock_txn_verdict st = LOCK_TXN_OK;
    while (st == LOCK_TXN_OK && reader_left(&r) > 0) {
        if (!next_step(sm, &r, &s)) {
            resp_error(why, "ERR", "a part of the transaction cannot be read: nothing was done");
            return LOCK_TXN_REFUSED;
        }
        st = validate_step(sm, &s, why);
    }
    return st;
}

bool lock_txn_authorize(slice_t all, bool (*may)(slice_t op, uint64_t origin, uint32_t cluster_version),
                        uint64_t origin, uint32_t cluster_version)
{
    struct reader r = reader_of(all);
    bool ok = true;
    while (ok && reader_left(&r) > 0) {
        bool query = reader_u8(&r) != 0;
        slice_t op = reader_bytes(&r);
        ok = r.ok && (query || may(op, origin, cluster_version));
    }
    return ok;
}

static int by_number(const void *a, const void *b)
{
    uint64_t x = le64_get(a), y = le64_get(b);
    return x < y ? -1 : x > y;
}

/* Each session is reported only once. The caller registers it with the transaction's group, and every registration
 * resends the whole transaction. */
void lock_txn_sessions(slice_t all, void (*fn)(void *arg, uint64_t session), void *arg)
{
    struct reader r = reader_of(all);
    struct buf found = {0};
    uint64_t before = 0;
    struct lock_op op;
    slice_t names[LIMIT_ACQUIREALL_NAMES];
    while (reader_left(&r) > 0) {
        bool query = reader_u8(&r) != 0;
        slice_t bytes = reader_bytes(&r);
        if (r.ok && !query && lock_op_decode(bytes, &op, names, LIMIT_ACQUIREALL_NAMES) && op.session != 0) {
            buf_put_u64(&found, op.session);
        }
    }
    if (found.len > 0) {
        qsort(found.ptr, found.len / sizeof(uint64_t), sizeof(uint64_t), by_number);
    }
    for (r = reader_of(buf_slice(&found)); reader_left(&r) > 0;) {
        uint64_t session = reader_u64(&r);
        if (session != before) {
            fn(arg, session);
        }
        before = session;
    }
    buf_fini(&found);
}

void lock_sm_apply_steps(struct lock_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, slice_t all,
                         struct lock_out *out, struct buf *answers)
{
    struct reader r = reader_of(all);
    struct step s;
    size_t first = answers->len;
    lock_apply_begin(sm, index, term, time_ms, all, out);
    while (reader_left(&r) > 0 && next_step(sm, &r, &s)) {
        buf_put_u32(answers, 0);
        size_t at = answers->len;
        if (s.query && s.q.kind == LOCK_Q_INFO && answers->len - first > INFO_REPLIES_BYTES_MAX) {
            resp_error(answers, "LIMIT", "too many locks to show in one transaction: ask without MULTI");
        } else if (s.query) {
            lock_sm_query(sm, sm->time_ms, &s.q, answers);
        } else {
            lock_run_step(sm, &s.op, answers);
        }
        le32_put(answers->ptr + at - 4, (uint32_t)(answers->len - at));
    }
}

void lock_sm_end_txn(struct lock_sm *sm)
{
    lock_apply_end(sm);
}
