/* Writes a deduplication table in one piece, as the snapshots of cluster version 1 hold it. */
#include "nodes/legacy/replay/snapshots/v1.h"

#include "nodes/state_machine/dedup.h"
#include "nodes/state_machine/snapshot_records.h"

void dedup_save(const struct dedup *d, struct buf *out, uint8_t first_kind)
{
    const struct list *items[DEDUP_TABLES] = {&d->origins_all, &d->records_all, &d->idems_all};
    for (unsigned i = 0; i < DEDUP_TABLES; i++) {
        list_each (it, (struct list *)items[i]) {
            size_t body = record_begin(out, (uint8_t)(first_kind + i));
            d->tables[i].save(CONTAINER_OF(it, struct snap_item, link), out);
            record_end(out, body);
        }
    }
}
