/* Implements cache_sm_draining.h. */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include <sys/param.h>

enum { WORK_DIVISOR = 32, WORK_BYTES_MIN = 4096, UPKEEP_BYTES = 256 * 1024, POPPED_BYTES = 32 * 1024 * 1024 };

static uint64_t *limit_of(struct cache_sm *m, enum tenant_resource resource, uint32_t database, enum drain_class class)
{
    return &m->drain_limits[(resource == RESOURCE_DISK ? DRAIN_ESSENTIAL : 0u) + class - DRAIN_WORK][database];
}

/* Celery's record of a task is less than half larger than the task. The last allowance therefore suffices for the whole
 * backlog, and for POPPED_BYTES of tasks that had left the database when it began. */
static uint64_t size_of(enum drain_class class, uint64_t used)
{
    return class == DRAIN_WORK     ? MAX(used / WORK_DIVISOR, WORK_BYTES_MIN)
           : class == DRAIN_UPKEEP ? UPKEEP_BYTES
                                   : used / 2 + POPPED_BYTES;
}

bool cache_sm_use_allowance(struct cache_sm *m, enum tenant_resource resource, uint32_t database,
                            enum drain_class class, uint64_t bytes)
{
    uint64_t used = cache_sm_database_bytes(m, database);
    for (enum drain_class each = resource == RESOURCE_DISK ? DRAIN_UPKEEP : DRAIN_WORK; each <= class; each++) {
        uint64_t *limit = limit_of(m, resource, database, each);
        *limit = *limit != 0 ? *limit : used + size_of(each, used);
        if (used <= *limit) {
            cache_sm_end_allowances(m, resource, database, each);
        }
        if (each == DRAIN_WORK ? used + bytes <= *limit || cache_sm_is_near_limit(m, database, bytes)
                               : used <= *limit) {
            cache_sm_end_allowances(m, resource, database, each);
            return true;
        }
    }
    return false;
}

void cache_sm_deduct_messages(struct cache_sm *m, uint32_t database, uint64_t bytes)
{
    for (enum drain_class each = DRAIN_UPKEEP; each <= DRAIN_ESSENTIAL; each++) {
        uint64_t *limit = limit_of(m, RESOURCE_DISK, database, each);
        *limit = *limit > bytes ? *limit - bytes : *limit != 0;
    }
}

void cache_sm_end_allowances(struct cache_sm *m, enum tenant_resource resource, uint32_t database,
                             enum drain_class class)
{
    while (class < DRAIN_ESSENTIAL) {
        *limit_of(m, resource, database, ++class) = 0;
    }
}

uint64_t sm_allowances_digest(const struct cache_sm *m)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < ALLOWANCE_COUNT * DATABASES; i++) {
        sum += m->drain_limits[i / DATABASES][i % DATABASES] * (2 * i + 1);
    }
    return sum;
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
