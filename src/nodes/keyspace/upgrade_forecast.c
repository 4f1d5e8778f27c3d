/* Implements tenants/upgrade_forecast.h. It applies the newest rules to a copy of the node's table of usage. */
#include "nodes/tenants/upgrade_forecast.h"

#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/machine/cache_sm_internal.h"
#include "nodes/cache_node/machine/directory_cost.h"
#include "nodes/keyspace/disk_sharing.h"
#include "nodes/keyspace/eviction/eviction.h"
#include "nodes/queue_node/machine/queue_internal.h"
#include "nodes/queue_node/queue_memory.h"
#include "nodes/queue_node/queue_usage.h"

#include <inttypes.h>

/* Returns the memory of streams that the group does not count yet: that of streams without a key, which is also added
 * to `used`, and before FEATURE_LONG_COMMANDS that of consumer groups. */
static uint64_t uncounted_stream_bytes(struct queue_sm *sm, uint64_t used[DATABASES])
{
    uint64_t bytes = 0, handle = 0;
    const struct cache_item key = {.exists = true, .value = slice_of(&handle, sizeof handle)};
    for (struct list *it = sm->streams.next; sm->n_directory_streams > 0 && it != &sm->streams; it = it->next) {
        const struct topic *t = CONTAINER_OF(it, struct topic, of_streams);
        uint64_t own = topic_is_keyed(t) ? 0 : stream_counted_bytes(t) + item_cost(topic_name(t), &key);
        used[t->database] += own;
        bytes += own;
    }
    return bytes + sm->stream_bytes + sm->group_bytes - queue_sm_stream_bytes(sm);
}

static void forecast_keys(struct node *n, struct tenant_table *t)
{
    struct tenant_usage *keys = t->of[RESOURCE_KEYS];
    uint64_t used[DATABASES], limit = memory_sharing_limit(n), evictable = 0;
    /* Older versions do not measure the reservation for the directories, so its maximum is taken. */
    uint64_t added = n->cluster_version < FEATURE_ENGINE ? limit / DIRECTORY_SHARE : 0;
    bool any_refused = false;
    for (uint32_t db = 0; db < DATABASES; db++) {
        used[db] = keys[db].used;
        any_refused |= keys[db].is_refused;
        keys[db].level = keys[db].is_refused ? LEVEL_FULL : LEVEL_AMPLE;
    }
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        /* Streams that NODE_TYPE separates from the cache get a limit that holds whatever fitted before. */
        if (cache_machine(g) != NULL && n->layout.stream_service != SERVICE_QUEUE) {
            added += uncounted_stream_bytes(queue_machine(g)->sm, used);
        }
        evictable += cache_machine(g) != NULL ? eviction_evictable_bytes(g) : 0;
    }
    if (n->cluster_version < FEATURE_TENANTS && (added > 0 || any_refused)) {
        struct tenant_budget budget = tenant_memory_budget(limit, used);
        budget.total = memory_sharing_used_bytes(n) + added;
        budget.total -= evictable < budget.total ? evictable : budget.total;
        /* A write is refused before it exceeds the limit, so a full memory can be slightly below it. */
        budget.total = any_refused && budget.total < limit ? limit : budget.total;
        tenants_update(t, RESOURCE_KEYS, budget, used);
    }
}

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

/* Measures a shallow copy of the node, so that the forecast and the refusals follow one rule. */
static void forecast_disk(const struct node *n, struct tenant_table *t)
{
    struct node *upgraded = xmalloc(sizeof *upgraded);
    *upgraded = *n;
    upgraded->cluster_version = n->opt.version_max;
    disk_sharing_measure(upgraded);
    memcpy(t->of[RESOURCE_DISK], upgraded->tenants.of[RESOURCE_DISK], sizeof t->of[RESOURCE_DISK]);
    free(upgraded);
}

/* Returns true if the current version refuses the database. Before FEATURE_TENANTS, it refuses all databases or none.
 */
static bool is_full_now(struct node *n, enum tenant_resource resource, uint32_t db)
{
    const struct tenant_usage *u = &n->tenants.of[resource][db];
    if (resource == RESOURCE_QUEUES && n->cluster_version < FEATURE_TENANTS) {
        return n->cluster_version >= FEATURE_QUEUE_CONTROL && n->opt.queue_memory_bytes != 0 &&
               queue_memory_used(n) >= levels_memory_limit(n, RESOURCE_QUEUES);
    }
    return u->is_refused || (resource == RESOURCE_DISK && n->space_low) ||
           (resource != RESOURCE_KEYS && n->cluster_version >= FEATURE_TENANTS && u->level >= LEVEL_FULL);
}

void upgrade_forecast_put(struct node *n, struct buf *out)
{
    if (n->opt.is_gateway || n->cluster_version >= n->opt.version_max) {
        return;
    }
    struct tenant_table t = n->tenants;
    forecast_keys(n, &t);
    forecast_queues(n, &t);
    forecast_locks(n, &t);
    forecast_disk(n, &t);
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
