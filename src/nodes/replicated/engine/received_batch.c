/* Implements received_batch.h. */
#include "nodes/replicated/engine/received_batch.h"

#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/engine/execution.h"

bool batch_locate_units(const struct engine_machine *m, uint32_t version, slice_t op, struct received_batch *in)
{
    struct batch *b = &in->b;
    in->upload = NULL;
    if (!batch_decode_head(op, b)) {
        return false;
    }
    if (version < FEATURE_LONG_COMMANDS) {
        b->flags &= (uint8_t) ~(BATCH_PART | BATCH_UPLOADED);
    }
    if (version < FEATURE_ATTACHED_POPS) {
        b->flags &= (uint8_t)~BATCH_POPS;
    } else if (b->flags & BATCH_POPS) {
        struct reader r = reader_of(b->units);
        in->pops = reader_bytes(&r);
        b->units = r.ok ? slice_of(r.p, reader_left(&r)) : SLICE_NONE;
    }
    if (b->flags & (BATCH_PART | BATCH_UPLOADED)) {
        if (!upload_part_decode(b->units, &in->part)) {
            return false;
        }
        struct upload *u = upload_table_find(&m->uploads, (struct request_id){b->req.origin, in->part.number});
        if (b->flags & BATCH_PART || u == NULL || u->bytes.len != in->part.offset) {
            b->units = SLICE_NONE;
            return true;
        }
        in->upload = u;
        b->units = buf_slice(&u->bytes);
    }
    return true;
}

bool batch_receive(const struct engine_machine *m, uint32_t version, slice_t op, struct received_batch *in)
{
    return batch_locate_units(m, version, op, in) &&
           ((in->b.flags & (BATCH_PART | BATCH_UPLOADED) && in->upload == NULL) ||
            batch_units_are_valid(&in->b, version));
}

void batch_put_declared_keys(const struct batch *b, uint8_t flags, struct buf *out)
{
    for (struct reader units = reader_of(b->units); reader_left(&units) > 0;) {
        slice_t bytes = reader_bytes(&units);
        struct unit u;
        if ((bytes.ptr[0] & flags) != flags || !unit_decode(bytes, &u)) {
            continue;
        }
        for (struct reader r = reader_of(u.keys); reader_left(&r) > 0;) {
            buf_put_u8(out, (u.flags & UNIT_LINE) != 0);
            buf_put_bytes(out, reader_bytes(&r));
        }
    }
}

bool batch_service_request(const struct batch *b, uint8_t service, struct buf *payload)
{
    struct reader units = reader_of(b->units);
    struct buf part = {0};
    bool any = b->flags & BATCH_SERVICE_OPS && service_has_steps(service);
    for (struct unit u; any && batch_next_unit(&units, &u);) {
        any = unit_service_part(&u, service, &part);
    }
    any = any && part.len > 0;
    buf_clear(payload);
    if (any) {
        buf_put_u8(payload, service);
        buf_append_slice(payload, buf_slice(&part));
    }
    buf_fini(&part);
    return any;
}
