/* Implements held_acks.h. */
#include "nodes/replicated/engine/held_acks.h"

#include "nodes/queue_node/machine/queue_fence.h"
#include "nodes/queue_node/machine/queue_internal.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "nodes/replicated/commands/queues/queue_replies.h"
#include "nodes/replicated/engine/writer.h"
#include "utils/hash.h"

struct settlement {
    struct queue_head head;
    struct queue_settle settle;
    struct settle_item first;
};

/* Returns false unless the operation settles deliveries by their receipts. */
static bool read_settlement(const struct execution *x, slice_t op, struct settlement *s)
{
    struct reader r = reader_of(op);
    if (!queue_get_head(&r, &s->head) || s->head.kind != QUEUE_OP_SETTLE ||
        !queue_get_settle(&r, x->env.version, &s->settle)) {
        return false;
    }
    r = reader_of(s->settle.items);
    return queue_get_settle_item(&r, x->env.version, &s->first) && !s->first.by_id;
}

static uint64_t delivery_hash(const struct settlement *s, const struct settle_item *it)
{
    const struct receipt *r = &it->receipt;
    return hash_u64(hash_u64(hash_u64(hash_bytes(s->settle.topic, s->settle.group) + r->partition) + r->offset) +
                    r->delivery);
}

static bool is_ended(const struct execution *x, uint64_t hash)
{
    return offset_set_run(&x->held_deliveries, hash, false) > 0;
}

bool held_acks_add(struct execution *x, slice_t op, struct buf *out)
{
    struct settlement s;
    bool is_held = x->env.version >= FEATURE_FAILED_COMMITS && read_settlement(x, op, &s) &&
                   (s.first.kind == SETTLE_ACK || is_ended(x, delivery_hash(&s, &s.first)));
    const struct topic *t = is_held ? topic_live(x->env.queue, s.settle.topic) : NULL;
    if (t == NULL) {
        return false;
    }
    buf_put_bytes(&x->held_acks, op);
    buf_put_u32(out, 1 + sizeof(uint32_t) + s.settle.n);
    buf_put_u8(out, QUEUE_DONE);
    buf_put_u32(out, s.settle.n);
    struct reader items = reader_of(s.settle.items);
    for (uint32_t i = 0; i < s.settle.n; i++) {
        struct settle_item it;
        bool settles = queue_get_settle_item(&items, x->env.version, &it) && !is_ended(x, delivery_hash(&s, &it)) &&
                       queue_settles(x->env.queue, t, s.settle.group, &it) != NULL;
        if (settles && !it.is_early) {
            offset_set_add(&x->held_deliveries, delivery_hash(&s, &it));
        }
        buf_put_u8(out, settles ? SETTLE_OK : SETTLE_STALE);
    }
    return true;
}

/* Appends the error that the client gets for a queue operation with this result, if there is one. */
static void put_queue_error(const struct execution *x, slice_t op, slice_t result, struct buf *error)
{
    struct reader r = reader_of(op), rows = reader_of(result);
    struct queue_head head;
    struct settlement s;
    struct publish_item it;
    struct publish_row row;
    uint32_t count = reply_head_get(&rows).count;
    if (read_settlement(x, op, &s) && s.first.kind != SETTLE_ACK && reader_u8(&rows) != SETTLE_OK) {
        put_settled(error, 0, false);
    } else if (queue_get_head(&r, &head) && head.kind == QUEUE_OP_PUBLISH && reader_u32(&r) == count) {
        while (error->len == 0 && queue_get_item(&r, &it) && publish_row_get(&rows, &row)) {
            const struct topic *t = topic_live(x->env.queue, it.topic);
            uint8_t status = row.status & ~PUBLISH_UNCONFIRMED;
            if (status != PUBLISH_OK && status != PUBLISH_DUPLICATE && status != PUBLISH_MERGED) {
                put_publish_refusal(error, x->env.version, status, t != NULL ? topic_name(t) : SLICE_LIT(""),
                                    row.offset, &it);
            }
        }
    }
}

static bool is_error(slice_t reply)
{
    return reply.len > 0 && reply.ptr[0] == '-';
}

static bool is_queue_step(const struct step *s)
{
    return s->kind == STEP_SERVICE_OP && s->service == SERVICE_QUEUE;
}

/* Appends the first error among the results of the current transaction, if there is one. */
static void put_first_error(const struct execution *x, slice_t all_results, struct buf *error)
{
    struct reader steps = reader_of(x->current.unit->steps), results = reader_of(all_results);
    for (struct step s; error->len == 0 && step_next(&steps, &s);) {
        slice_t result = s.kind == STEP_FAILED ? s.bytes : s.kind == STEP_WATCH ? SLICE_NONE : reader_bytes(&results);
        if (is_queue_step(&s)) {
            put_queue_error(x, s.bytes, result, error);
        } else if (is_error(result)) {
            buf_append_slice(error, result);
        }
    }
}

static void mark_acknowledgements(const struct execution *x, struct buf *out, size_t body)
{
    struct reader steps = reader_of(x->current.unit->steps);
    struct reader results = reader_of(slice_of(out->ptr + body, out->len - body));
    for (struct step s; step_next(&steps, &s);) {
        struct settlement settlement;
        slice_t result = s.kind == STEP_FAILED || s.kind == STEP_WATCH ? SLICE_NONE : reader_bytes(&results);
        if (is_queue_step(&s) && read_settlement(x, s.bytes, &settlement) && settlement.first.kind == SETTLE_ACK &&
            result.len > 0) {
            out->ptr[result.ptr - out->ptr] = STEP_RESULT_DEAD_LETTER;
        }
    }
}

/* Appends a held operation in which each acknowledgement makes its message a dead letter. */
static void put_failed(const struct execution *x, slice_t op, slice_t reason, struct buf *out)
{
    struct settlement s;
    bool is_valid = read_settlement(x, op, &s);
    syn_assert(is_valid);
    queue_put_head(out, &s.head);
    queue_put_settle(out, s.settle.topic, s.settle.group, s.settle.n);
    struct reader items = reader_of(s.settle.items);
    for (struct settle_item it; queue_get_settle_item(&items, x->env.version, &it);) {
        struct settle_item failed = {.kind = SETTLE_ACK,
                                     .mode = NACK_FATAL,
                                     .receipt = it.receipt,
                                     .delay_ms = SETTLE_DELAY_DEFAULT,
                                     .reason = reason,
                                     .is_early = it.is_early};
        queue_put_settle_item(out, it.kind == SETTLE_ACK ? &failed : &it);
    }
}

void held_acks_apply(struct execution *x, enum unit_status status, struct buf *out, size_t body)
{
    slice_t result = slice_of(out->ptr + body, out->len - body);
    struct buf error = {0}, reason = {0}, part = {0}, failed = {0}, unused = {0};
    bool has_steps = status == UNIT_DONE && x->current.unit->flags & UNIT_TRANSACTION;
    if (has_steps) {
        put_first_error(x, result, &error);
    } else if (is_error(result)) {
        buf_append_slice(&error, result);
    }
    if (error.len > 0) {
        const uint8_t *end = memchr(error.ptr, '\r', error.len);
        buf_append_str(&reason, "the commit failed: ");
        buf_append(&reason, error.ptr + 1, (end != NULL ? (size_t)(end - error.ptr) : error.len) - 1);
        /* Each receipt gets a copy of the reason, which must not multiply the size of a long batch. */
        reason.len = queue_truncate_reason(buf_slice(&reason), LIMIT_REASON_BYTES).len;
    }
    if (error.len > 0 && has_steps) {
        mark_acknowledgements(x, out, body);
    }
    for (struct reader ops = reader_of(buf_slice(&x->held_acks)); reader_left(&ops) > 0;) {
        slice_t op = reader_bytes(&ops);
        if (error.len > 0) {
            buf_clear(&failed);
            put_failed(x, op, buf_slice(&reason), &failed);
            op = buf_slice(&failed);
        }
        queue_txn_add(&part, op);
    }
    writer_apply_part(writer_of(x), SERVICE_QUEUE, buf_slice(&part), false, &unused);
    buf_fini(&x->held_acks);
    offset_set_fini(&x->held_deliveries);
    buf_fini(&error);
    buf_fini(&reason);
    buf_fini(&part);
    buf_fini(&failed);
    buf_fini(&unused);
}
