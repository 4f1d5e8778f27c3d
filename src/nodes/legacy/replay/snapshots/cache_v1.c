/* Writes and reads the snapshot records of cluster version 1 that each hold a whole table of the cache's store. */
#include "nodes/legacy/replay/cache_sm_entries.h"

/* The order of the list is kept, because it decides what is evicted first. */
static void put_table(const struct snap_table *table, struct list *all, uint32_t n, struct buf *out)
{
    buf_put_u32(out, n);
    list_each (it, all) {
        table->save(CONTAINER_OF(it, struct snap_item, link), out);
    }
}

void legacy_write_whole_tables(struct cache_sm *m)
{
    struct buf *out = &m->snap_writer.out;
    size_t at = record_begin(out, REC_GRAVES);
    buf_put_u64(out, m->graves.forgotten);
    put_table(&table_graves, &m->graves.all, m->graves.n, out);
    record_end(out, at);
    if (m->fills.n > 0 || m->stales.n > 0) {
        at = record_begin(out, REC_FILLS);
        put_table(&table_fills, &m->fills.all, m->fills.n, out);
        put_table(&table_stales, &m->stales.all, m->stales.n, out);
        record_end(out, at);
    }
}

bool sm_fills_restore(struct cache_sm *m, struct reader *r)
{
    bool ok = m->fills.n == 0 && m->stales.n == 0;
    uint32_t n = reader_u32(r);
    for (uint32_t i = 0; ok && r->ok && i < n; i++) {
        ok = sm_fill_restore(m, r, false);
    }
    n = reader_u32(r);
    for (uint32_t i = 0; ok && r->ok && i < n; i++) {
        ok = sm_stale_restore(m, r);
    }
    return ok && reader_done(r);
}
