/* Decodes the log entry of a transaction. transactions.h describes the format. */
#include "nodes/legacy/replay/transactions.h"

/* Reads one part. Returns false unless its first byte is above that of the previous part, and is the main ID of a
 * service that supports transactions. */
static bool decode_part(struct reader *r, uint8_t previous_id, struct transaction_part *p)
{
    p->payload = reader_bytes(r);
    if (!r->ok || p->payload.len < 2 || p->payload.ptr[0] <= previous_id) {
        return false;
    }
    p->service = service_by_id(p->payload.ptr[0]);
    return p->service != NULL && p->service->id == p->payload.ptr[0] && p->service->txn_ops != NULL;
}

bool transaction_decode(slice_t op, struct transaction_entry *e)
{
    struct reader r = reader_of(op);
    *e = (struct transaction_entry){.req.origin = reader_u64(&r)};
    e->req.seq = reader_u64(&r);
    e->low = reader_u64(&r);
    for (uint8_t previous_id = 0; r.ok && reader_left(&r) > 0; previous_id = e->parts[e->n++].payload.ptr[0]) {
        if (e->n == SERVICE_IDS || !decode_part(&r, previous_id, &e->parts[e->n])) {
            return false;
        }
    }
    return reader_done(&r) && e->n > 0 && e->req.origin != 0;
}
