/* Submits the transaction of an EXEC in the format of cluster versions 5 to 7 (transactions.h). */

#include "nodes/doors/transactions/transaction.h"
#include "nodes/legacy/handlers/cache_ops_door.h"
#include "nodes/legacy/handlers/cache_txn.h"
#include "nodes/legacy/replay/transactions.h"
#include "utils/alloc.h"

#include <stdlib.h>

static bool may_begin(struct call *c)
{
    (void)c;
    return true;
}

static bool add_step(struct transaction *t, const struct transaction_step *s)
{
    if (s->service == SERVICE_CACHE) {
        return cache_txn_add_op(t->n, &t->all[SERVICE_CACHE], s->op);
    }
    return service_by_id(s->service)->txn_ops->add_op(t->n, &t->all[s->service], s->query, s->op);
}

static void add_watch(struct transaction *t, slice_t key, uint64_t index, uint8_t was)
{
    struct buf op = {0};
    cache_put_watched(&op, key, index, was);
    add_step(t, &(struct transaction_step){.service = SERVICE_CACHE, .op = buf_slice(&op)});
    buf_fini(&op);
}

/* The entry's replies come service by service. This appends them in the order of the commands, and returns false if
 * there are too few or too many. */
static bool sort_replies(const struct transaction *t, struct reader r, struct buf *out)
{
    slice_t *replies = xcalloc(t->n_parts + 1, sizeof *replies);
    for (uint32_t id = 0; id < SERVICE_IDS; id++) {
        for (uint32_t i = 0; t->all[id].len > 0 && i < t->n_parts; i++) {
            replies[i] = t->parts[i].service == id ? reader_bytes(&r) : replies[i];
        }
    }
    for (uint32_t i = 0; i < t->n_parts; i++) {
        buf_put_bytes(out, replies[i]);
    }
    free(replies);
    return reader_done(&r);
}

static void exec_done(struct node *n, struct request *r, struct reply a)
{
    struct transaction *t = (struct transaction *)(uintptr_t)r->arg;
    struct reader in = reader_of(a.bytes);
    struct buf replies = {0}, keys = {0};
    uint8_t outcome = reader_u8(&in);
    if (a.kind != REPLY_RESULT || outcome == TRANSACTION_WATCH_FAILED) {
        transaction_finish(t, a, a.kind == REPLY_RESULT);
        return;
    }
    uint64_t index = outcome == TRANSACTION_DONE_AT ? reader_u64(&in) : 0;
    bool valid = outcome <= TRANSACTION_DONE_AT && sort_replies(t, in, &replies);
    struct conn *c = conn_find(n, t->conn);
    buf_swap(&keys, &t->all[valid ? SERVICE_CACHE : 0]);
    transaction_finish(t, valid ? reply_result(buf_slice(&replies)) : reply_malformed(), false);
    if (c != NULL && index != 0 && keys.len > 0) {
        cache_txn_track(n, c, buf_slice(&keys), index);
    }
    buf_fini(&replies);
    buf_fini(&keys);
}

static void submit(struct call *c, struct transaction *t)
{
    struct request *r = call_request(c, t->group, REQUEST_WRITE, false);
    r->done = exec_done;
    r->arg = (uint64_t)(uintptr_t)t;
    buf_put_u8(&r->payload, SERVICE_OLD_TRANSACTION);
    transaction_encode(&r->payload, request_id_of(c->n, r), request_low(c->n, t->group, false), t->all);
    call_submit(c, r);
}

const struct transaction_format LEGACY_TRANSACTIONS = {
    .may_begin = may_begin, .add_watch = add_watch, .add_step = add_step, .submit = submit};
