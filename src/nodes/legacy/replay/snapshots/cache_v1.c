/* Reads the snapshot record of cluster version 1 that holds all fill leases and last values. */
#include "nodes/legacy/replay/cache_sm_entries.h"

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
