/* Encodes an internal command as a batch of one unit (internal_command.h). */
#include "nodes/keyspace/host/internal_command.h"

#include "nodes/replicated/engine/unit.h"
#include "nodes/node_state.h"

void internal_command_fill(struct node *n, struct request *r, enum eviction_request kind, slice_t argument,
                           slice_t keys)
{
    const slice_t argv[] = {slice_str(INTERNAL_ROWS[kind].name), argument};
    struct buf step = {0}, encoded = {0};
    step_put_command(&step, 0, 0, argv, 2);
    struct unit unit = {.flags = UNIT_NEW_CLIENT, .steps = buf_slice(&step)};
    /* Declaring a key invalidates its copies even if it stays. Only write-back needs that, to take it from its owner.
     */
    if (n->opt.cache_back) {
        unit.flags |= UNIT_DECLARED_ONLY;
        unit.keys = keys;
    }
    unit_put(&encoded, &unit);
    struct batch head = {request_id_of(n, r), request_low(n, r->group, false), n->wall_ms, BATCH_FREES, SLICE_NONE};
    buf_put_u8(&r->payload, SERVICE_ENGINE);
    batch_put_head(&r->payload, &head);
    buf_put_bytes(&r->payload, buf_slice(&encoded));
    buf_fini(&step);
    buf_fini(&encoded);
}

slice_t internal_command_reply(slice_t result)
{
    struct reader in = reader_of(result);
    struct unit_result unit;
    reader_u64(&in);
    struct reader results = reader_of(reader_bytes(&in));
    if (!unit_result_next(&results, 0, &unit) || unit.body.len == 0 || resp_reply_size(unit.body) != unit.body.len) {
        return SLICE_LIT("-BUSY the group did not execute the request: retry\r\n");
    }
    return unit.body;
}
