/* Encodes an internal command as a batch of one unit (internal_command.h). */
#include "nodes/keyspace/host/internal_command.h"

#include "nodes/replicated/engine/unit.h"
#include "nodes/node_state.h"

void internal_command_fill(struct node *n, struct request *r, const char *name, slice_t argument, slice_t keys)
{
    const slice_t argv[] = {slice_str(name), argument};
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
