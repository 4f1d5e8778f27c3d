/* Writes and reads a lock resource as cluster version 1 stores it: in one record with its holders and its wait queue.
 */
#include "nodes/legacy/replay/snapshots/v1.h"

#include "nodes/lock_manager/machine/lock_snapshot_records.h"

static void save_whole(const struct snap_item *x, struct buf *out)
{
    struct lock_view v;
    const struct resource *r = resource_peek(x, &v);
    buf_put_bytes(out, resource_name(r));
    buf_put_u64(out, r->token);
    buf_put_u64(out, x->order);
    buf_put_u32(out, r->n_holders);
    list_each (it, &r->holders) {
        lock_save_holder(CONTAINER_OF(it, struct holder, in_resource), out);
    }
    lock_save_queue(r, out);
}

const struct snap_table lock_v1_resources = {AT_RESOURCES, REC_RESOURCE_WHOLE, save_whole};
const struct snap_table lock_v1_free = {AT_FREE, REC_RESOURCE_WHOLE, save_whole};

bool lock_v1_load_resource(struct lock_sm *sm, struct reader *r)
{
    struct resource *res = lock_load_name(sm, r);
    if (res == NULL || !lock_load_serial(sm, res, r)) {
        return false;
    }
    uint32_t holders = reader_u32(r);
    for (uint32_t i = 0; i < holders; i++) {
        if (!lock_load_holder(sm, res, r, false)) {
            return false;
        }
    }
    if (!lock_load_queue(sm, res, r)) {
        return false;
    }
    if (res->n_holders == 0 && res->n_places == 0) {
        resource_rest(sm, res);
    }
    return true;
}
