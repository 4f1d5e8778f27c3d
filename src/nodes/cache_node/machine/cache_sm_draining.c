/* Implements cache_sm_draining.h. */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include <sys/param.h>

enum { RESULTS_DIVISOR = 32, RESULTS_BYTES_MIN = 4096, CLEANUP_BYTES = 256 * 1024 };

static uint64_t limit_of(const struct cache_sm *m, enum allowance kind, uint32_t database)
{
    if (m->drain_limits[kind][database] != 0) {
        return m->drain_limits[kind][database];
    }
    uint64_t used = cache_sm_database_bytes(m, database);
    return used + (kind == ALLOWANCE_RESULTS ? MAX(used / RESULTS_DIVISOR, RESULTS_BYTES_MIN) : CLEANUP_BYTES);
}

bool cache_sm_allowance_admits(const struct cache_sm *m, enum allowance kind, uint32_t database, uint64_t bytes)
{
    return cache_sm_database_bytes(m, database) + bytes <= limit_of(m, kind, database);
}

void cache_sm_use_allowance(struct cache_sm *m, enum allowance kind, uint32_t database, uint64_t message_bytes)
{
    uint64_t limit = limit_of(m, kind, database);
    m->drain_limits[kind][database] = limit > message_bytes ? limit - message_bytes : 1;
}

void cache_sm_end_allowance(struct cache_sm *m, enum allowance kind, uint32_t database)
{
    m->drain_limits[kind][database] = 0;
}

void sm_allowances_save(struct cache_sm *m)
{
    struct buf *out = &m->snap_writer.out;
    for (uint8_t i = 0; i < ALLOWANCE_COUNT * DATABASES; i++) {
        if (m->drain_limits[i / DATABASES][i % DATABASES] != 0) {
            size_t at = record_begin(out, REC_ALLOWANCE);
            buf_put_u8(out, i);
            buf_put_u64(out, m->drain_limits[i / DATABASES][i % DATABASES]);
            record_end(out, at);
        }
    }
}

bool sm_allowance_restore(struct cache_sm *m, struct reader *r)
{
    uint8_t i = reader_u8(r);
    if (i >= ALLOWANCE_COUNT * DATABASES) {
        return false;
    }
    m->drain_limits[i / DATABASES][i % DATABASES] = reader_u64(r);
    return reader_done(r);
}
