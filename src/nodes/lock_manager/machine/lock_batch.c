/* Encodes and applies LOCK_OP_BATCH, which carries several operations of one node in one entry (lock_batch.h). */
#include "nodes/lock_manager/machine/lock_batch.h"

#include "communication/resp.h"
#include "nodes/lock_manager/machine/lock_internal.h"
#include "nodes/replicated/cluster_features.h"

bool lock_batch_allows(const struct lock_op *op, uint32_t group, uint32_t cluster_version)
{
    bool kind = op->kind == LOCK_OP_ACQUIRE || op->kind == LOCK_OP_RELEASE || op->kind == LOCK_OP_RENEW;
    return kind && op->n == 1 && op->wait_ms == 0 && op->key.len == 0 && op->permits == 0 &&
           (op->session == 0 || group == 0) && (op->idem.len == 0 || cluster_version >= FEATURE_BATCHED_IDS);
}

bool lock_batch_must_resubmit(const struct lock_sm *sm, const struct lock_op *op)
{
    return op->idem.len > 0 && sm->waiting_idems.count > 0 &&
           waiter_find_idem((struct lock_sm *)sm, op_idem(op)) != NULL;
}

uint32_t lock_batch_count(slice_t items)
{
    return items.len > 0 ? items.ptr[0] : 0;
}

void lock_batch_add(struct buf *items, const struct lock_op *op)
{
    if (items->len == 0) {
        buf_put_u8(items, 0);
    }
    syn_assert(items->ptr[0] < LOCK_BATCH_OPS_MAX);
    items->ptr[0]++;
    buf_put_u32(items, 0);
    size_t start = items->len;
    lock_op_encode(items, op);
    le32_put(items->ptr + start - 4, (uint32_t)(items->len - start));
}

struct reader lock_batch_reader(slice_t items)
{
    struct reader r = reader_of(items);
    reader_u8(&r);
    return r;
}

bool lock_batch_next(struct reader *r, struct lock_op *op, slice_t *resource)
{
    return lock_op_decode(reader_bytes(r), op, resource, 1);
}

/* Applies the next operation, and appends its reply to sm->batch_replies. Waiters get the locks that it releases before
 * the following operation runs, as they would between two entries. */
static void apply_next(struct lock_sm *sm, struct reader *r)
{
    struct lock_op op;
    slice_t resource;
    if (!lock_batch_next(r, &op, &resource) || !lock_batch_allows(&op, sm->opt.group, sm->cluster_version)) {
        sm->stats.refused_malformed++;
        resp_error(&sm->batch_replies, "ERR", "this operation is not valid in a batch: nothing was done");
        return;
    }
    op.req = (struct request_id){0}; /* Duplicates are detected by the request ID of the batch. */
    if (op.idem.len == 0) {
        sm->answers = &sm->batch_replies;
        lock_dispatch(sm, &op);
        sm->answers = NULL;
    } else if (lock_batch_must_resubmit(sm, &op)) {
        buf_append_slice(&sm->batch_replies, LOCK_BATCH_RESUBMIT);
    } else {
        lock_run_step(sm, &op, &sm->batch_replies);
    }
    regrant_all(sm);
    lock_pack_some(sm);
}

void lock_op_batch(struct lock_sm *sm, const struct lock_op *batch)
{
    struct buf *replies = &sm->batch_replies;
    struct reader r = lock_batch_reader(batch->items);
    uint32_t count = lock_batch_count(batch->items);
    buf_clear(replies);
    buf_put_u32(replies, count);
    for (uint32_t i = 0; i < count; i++) {
        buf_put_u32(replies, 0);
        size_t start = replies->len;
        apply_next(sm, &r);
        le32_put(replies->ptr + start - 4, (uint32_t)(replies->len - start));
    }
    buf_append_slice(reply_begin(sm), buf_slice(replies));
    reply_end(sm, batch->req, IDEM_NONE, LOCK_DONE);
}
