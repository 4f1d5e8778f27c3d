/* Implements cache_sm_draining.h. */
#include "nodes/legacy/replay/allowances/cache_sm_draining.h"

#include "nodes/cache_node/machine/cache_sm_internal.h"

#include <sys/param.h>

enum { WORK_DIVISOR = 32, WORK_BYTES_MIN = 4096, UPKEEP_BYTES = 256 * 1024, POPPED_BYTES = 32 * 1024 * 1024 };
enum { SCRIPT_RESERVE_DIVISOR = 4, SCRIPT_RESERVE_BYTES = 256 * 1024 * 1024 };

_Static_assert(2 * DRAIN_ESSENTIAL == ALLOWANCE_ROWS, "each class has a row for keys and one for the disk");

static uint64_t *limit_of(struct cache_sm *m, enum tenant_resource resource, uint32_t database, enum drain_class class)
{
    return &m->overdrafts[(resource == RESOURCE_DISK ? DRAIN_ESSENTIAL : 0u) + class - DRAIN_WORK][database];
}

/* Celery's record of a task is less than half larger than the task. The last allowance therefore suffices for the whole
 * backlog, and for POPPED_BYTES of tasks that had left the database when it began. */
static uint64_t size_of(enum drain_class class, uint64_t used)
{
    return class == DRAIN_WORK     ? MAX(used / WORK_DIVISOR, WORK_BYTES_MIN)
           : class == DRAIN_UPKEEP ? UPKEEP_BYTES
                                   : used / 2 + POPPED_BYTES;
}

/* Returns true if `bytes` more exceed neither the limit nor the database's quota by more than a 32nd. */
static bool is_near_limit(const struct cache_sm *m, uint32_t database, uint64_t bytes)
{
    return cache_sm_quota_excess(m, database, bytes) <= sm_quota_of(m, database) / WORK_DIVISOR &&
           (sm_shortage(m, bytes) <= sm_node_limit(m) / WORK_DIVISOR || sm_bound_admits(m, database, bytes));
}

bool cache_sm_group_has_script_reserve(const struct cache_sm *m)
{
    return cache_sm_usage(m).bytes <= m->bound + m->bound / SCRIPT_RESERVE_DIVISOR + SCRIPT_RESERVE_BYTES;
}

bool cache_sm_has_script_reserve(const struct cache_sm *m, uint32_t database)
{
    return cache_sm_group_has_script_reserve(m) &&
           cache_sm_quota_excess(m, database, 0) <=
               sm_quota_of(m, database) / SCRIPT_RESERVE_DIVISOR + SCRIPT_RESERVE_BYTES;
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
        if (each == DRAIN_WORK ? used + bytes <= *limit || is_near_limit(m, database, bytes) : used <= *limit) {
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
