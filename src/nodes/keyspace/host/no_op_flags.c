/* Implements no_op_flags.h. */
#include "nodes/keyspace/host/no_op_flags.h"

#include "nodes/base_node/gateways/gateway_table.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/replicated/cluster_features.h"

/* An older gateway would refuse a reply with flags as malformed. */
bool no_op_flags_are_wanted(const struct exec_report *r, const struct batch *b)
{
    const struct node_peer *sender = r->g->leads ? requester_by_origin(r->n, b->req.origin & ~UINT64_C(1)) : NULL;
    return sender != NULL && id_is_gateway(sender->member.id) && sender->version_max >= FEATURE_NO_OP_FLAGS;
}

void no_op_flags_note_unit(const struct execution *x)
{
    struct exec_report *r = x->env.report;
    slice_t steps = x->current.unit->steps;
    /* A handover always needs an entry, and may be an attached pop, which is not among the batch's units. */
    if (r->reports_no_ops && !x->current.needs_log && !x->current.changed && !r->is_unrepeatable &&
        (steps.len == 0 || steps.ptr[0] != STEP_HANDOVER)) {
        buf_put_u64(&r->no_ops, (uintptr_t)steps.ptr);
    }
}

void no_op_flags_put(const struct exec_report *r, const struct batch *b, struct buf *reply)
{
    struct reader units = reader_of(b->units), no_ops = reader_of(buf_slice(&r->no_ops));
    uint64_t next = reader_u64(&no_ops);
    struct unit u;
    for (uint32_t position = 0; r->no_ops.len > 0 && batch_next_unit(&units, &u); position++) {
        if (position % 8 == 0) {
            buf_put_u8(reply, 0);
        }
        if (next == (uintptr_t)u.steps.ptr) {
            reply->ptr[reply->len - 1] |= (uint8_t)(1U << position % 8);
            next = reader_u64(&no_ops);
        }
    }
}
