/* Lock operations that were asked before: what is answered again, and what still waits (R15, K10). The table is nodes/state_machine/dedup.h's. */
#include "nodes/lock_manager/machine/lock_internal.h"

#include "communication/resp.h"

/* This code is stored in place of a reply if the request's waiter was removed without being served. From
 * FEATURE_KEPT_PLACES on, the record holds the log time at which the wait began. */
enum { UNSERVED = 0xff };

/* Forgets that a request's waiter was removed without being served. Returns false if that was not remembered.
 * Sets sm->waited_ms if the record says when the wait began. */
static bool take_unserved(struct lock_sm *sm, struct request_id req)
{
    struct record *r = dedup_find(&sm->dedup, req);
    bool unserved = r != NULL && r->code == UNSERVED;
    if (unserved) {
        uint64_t began_ms = r->len == sizeof began_ms ? le64_get(r->reply) : sm->time_ms;
        sm->waited_ms = began_ms < sm->time_ms ? sm->time_ms - began_ms : 0;
        dedup_remove(&sm->dedup, r);
    }
    return unserved;
}

static void replay(struct lock_sm *sm, struct request_id req, uint8_t code, slice_t reply)
{
    struct lock_out *out = sm->out;
    buf_append_slice(reply_begin(sm), reply);
    struct lock_result *r = &out->results[out->n_results - 1];
    r->req = req;
    r->code = (enum lock_code)code;
    r->reply_len = reply.len;
}

/* Options such as TTL, WAIT and OWNER are left out, because a retry may change them: it has less time left to wait, and
 * the default owner is another one each time. The hash is stored in snapshots, so it must never change. */
struct idem_key op_idem(const struct lock_op *op)
{
    if (op->idem.len == 0) {
        return IDEM_NONE;
    }
    uint64_t request = hash_u64(hash_u64((uint64_t)op->kind << 8 | op->mode) ^ op->lock_id);
    for (uint32_t i = 0; i < op->n; i++) {
        request += hash_bytes(0, op->resources[i]); /* A sum does not depend on the order of the names. */
    }
    return (struct idem_key){op->idem, {op->user, request}, op_database(op)};
}

bool lock_idem_is_reused(struct lock_sm *sm, const struct lock_op *op, struct buf *reply)
{
    if (op->idem.len == 0) {
        return false;
    }
    struct idem_key key = op_idem(op);
    const struct idem *answered = dedup_find_idem(&sm->dedup, key);
    const struct waiter *waiting = answered == NULL ? waiter_find_idem(sm, key) : NULL;
    if ((answered != NULL && idem_is_reused(answered->scope, key.scope)) ||
        (waiting != NULL && idem_is_reused(waiting->scope, key.scope))) {
        resp_error(reply, "IDEMREUSED",
                   "this IDEM id was used for another resource, mode or operation: nothing was done, send a new id");
        return true;
    }
    return false;
}

/* The refusal is remembered by request only, so the id keeps the answer of its first use. */
static bool refuse_reused(struct lock_sm *sm, const struct lock_op *op)
{
    struct buf error = {0};
    bool reused = lock_idem_is_reused(sm, op, &error);
    if (reused) {
        buf_append_slice(reply_begin(sm), buf_slice(&error));
        reply_end(sm, op->req, IDEM_NONE, LOCK_ERROR);
    }
    buf_fini(&error);
    return reused;
}

bool lock_known(struct lock_sm *sm, const struct lock_op *op)
{
    if (MUTANT("K10")) {
        return false;
    }
    bool unserved = op->wait_ms != 0 && take_unserved(sm, op->req);
    const struct record *r = dedup_find(&sm->dedup, op->req);
    if (r != NULL) {
        if (r->code != UNSERVED) { /* Only a faulty node reuses the ID for a request that does not wait. */
            replay(sm, op->req, r->code, slice_of(r->reply, r->len));
        }
        return true;
    }
    if ((waiter_find(sm, op->req) != NULL || dedup_too_old(&sm->dedup, op->req)) && !MUTANT("S47")) {
        return true;
    }
    if (op->late && !unserved) {
        reply_error(sm, op->req, IDEM_NONE, "UNCERTAIN",
                    "this node was cut off for too long to learn the outcome: the lock may have been granted, check with LOCK.INFO");
        return true;
    }
    if (op->idem.len == 0) {
        return false;
    }
    if (refuse_reused(sm, op)) {
        return true;
    }
    const struct idem *x = dedup_find_idem(&sm->dedup, op_idem(op));
    if (x != NULL) {
        struct buf reply = {0};
        enum lock_code code = lock_repeat(sm, op, x, &reply);
        replay(sm, op->req, (uint8_t)code, buf_slice(&reply));
        buf_fini(&reply);
        return true;
    }
    struct waiter *w = waiter_find_idem(sm, op_idem(op));
    if (w == NULL || MUTANT("S47")) {
        return false;
    }
    waiter_take_over(sm, w, op->req);
    return true;
}

void lock_withdraw(struct lock_sm *sm, struct request_id req)
{
    struct buf b = {0};
    bool late = req.origin == 0 || dedup_too_old(&sm->dedup, req);
    take_unserved(sm, req);
    if (!late && dedup_find(&sm->dedup, req) == NULL) {
        resp_error(&b, "UNBLOCKED", "the request was withdrawn before it was granted");
        dedup_add(&sm->dedup, req, sm->time_ms, LOCK_ERROR, buf_slice(&b));
        buf_fini(&b);
    }
}

void lock_remember(struct lock_sm *sm, struct request_id req, struct idem_key idem, enum lock_code code, slice_t reply)
{
    if (req.origin != 0) {
        dedup_add(&sm->dedup, req, sm->time_ms, (uint8_t)code, reply);
    }
    if (idem.id.len > 0 && dedup_find_idem(&sm->dedup, idem) == NULL) {
        dedup_add_idem(&sm->dedup, idem, sm->time_ms, (uint8_t)code, reply);
    }
}

/* Removes the waiter of a node that is silent, and remembers that, so that the node may resend the request however old it is. */
static void drop_unserved(struct lock_sm *sm, struct waiter *w)
{
    if (sm->cluster_version >= FEATURE_LATE_REQUESTS && dedup_find(&sm->dedup, w->req) == NULL) {
        uint8_t began[sizeof w->began_ms];
        le64_put(began, w->began_ms);
        dedup_add(&sm->dedup, w->req, sm->time_ms, UNSERVED, slice_of(began, sm->cluster_version >= FEATURE_KEPT_PLACES ? sizeof began : 0));
    }
    waiter_free(sm, w);
}

/* Its records stay for their time: an origin that was only cut off asks again and must not be served twice. */
void lock_op_origin_gone(struct lock_sm *sm, const struct lock_op *op)
{
    struct origin *o = dedup_origin_find(&sm->dedup, op->target.origin);
    if (o != NULL && op->target.origin != op->req.origin) {
        while (!list_empty(&o->waiters)) {
            drop_unserved(sm, CONTAINER_OF(o->waiters.next, struct waiter, in_origin));
        }
    }
    reply_ok(sm, op);
}
