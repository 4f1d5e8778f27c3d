/* Reads a lock resource as cluster version 1 stored it: in one record with its holders and its wait queue.
 */
#include "nodes/legacy/replay/snapshots/v1.h"

#include "nodes/lock_manager/machine/lock_snapshot_records.h"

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
