/* Implements tenants/upgrade_forecast.h. It applies the newest rules to a copy of the node's table of usage. */
#include "nodes/tenants/upgrade_forecast.h"

#include "nodes/node_state.h"
#include "nodes/queue_node/queue_usage.h"

#include <inttypes.h>

static void forecast_queues(struct node *n, struct tenant_table *t)
{
    struct queue_usage usage[DATABASES];
    uint64_t used[DATABASES];
    queue_node_usage(n, usage);
    for (uint32_t db = 0; db < DATABASES; db++) {
        used[db] = usage[db].newest_memory;
    }
    tenants_update(t, RESOURCE_QUEUES, tenant_memory_budget(n->opt.queue_memory_bytes, used), used);
}

static void forecast_locks(const struct node *n, struct tenant_table *t)
{
    uint64_t used[DATABASES];
    for (uint32_t db = 0; db < DATABASES; db++) {
        used[db] = t->of[RESOURCE_LOCKS][db].used;
    }
    tenants_update(t, RESOURCE_LOCKS, tenant_memory_budget(n->opt.lock_memory_bytes, used), used);
}

/* Returns true if the current version refuses the database. */
static bool is_full_now(const struct node *n, enum tenant_resource resource, uint32_t db)
{
    const struct tenant_usage *u = &n->tenants.of[resource][db];
    return u->is_refused || (resource == RESOURCE_DISK && n->space_low) ||
           (resource != RESOURCE_KEYS && u->level >= LEVEL_FULL);
}

void upgrade_forecast_put(struct node *n, struct buf *out)
{
    if (n->opt.is_gateway || n->cluster_version >= n->opt.version_max) {
        return;
    }
    struct tenant_table t = n->tenants;
    for (uint32_t db = 0; db < DATABASES; db++) {
        t.of[RESOURCE_KEYS][db].level = t.of[RESOURCE_KEYS][db].is_refused ? LEVEL_FULL : LEVEL_AMPLE;
    }
    forecast_queues(n, &t);
    forecast_locks(n, &t);
    buf_printf(out, "%s# Upgrade\r\nupgrade_version:%u\r\n", out->len > 0 ? "\r\n" : "", n->opt.version_max);
    for (uint32_t i = 0; i < DATABASES * RESOURCE_COUNT; i++) {
        uint32_t db = i / RESOURCE_COUNT, resource = i % RESOURCE_COUNT;
        const struct tenant_usage *u = &t.of[resource][db];
        bool is_scarce = resource == RESOURCE_QUEUES && u->level == LEVEL_SCARCE;
        if (u->used > 0) {
            buf_printf(out,
                       "upgrade%u_%s:used=%" PRIu64 ",limit=%" PRIu64 ",full=%d,scarce=%d,used_now=%" PRIu64
                       ",full_now=%d\r\n",
                       db, tenant_resource_name(resource), u->used, u->limit <= INT64_MAX ? u->limit : 0,
                       u->level >= LEVEL_FULL, is_scarce, n->tenants.of[resource][db].used,
                       is_full_now(n, resource, db));
        }
    }
}
