/* Implements tenant_table.h. */
#include "nodes/tenants/tenant_table.h"

#include <sys/param.h>

struct tenant_budget tenants_budget_for(const struct tenant_table *t, enum tenant_resource resource,
                                        struct tenant_budget budget, uint32_t database)
{
    uint64_t others = 0;
    for (uint32_t db = 0; db < DATABASES; db++) {
        others += db != database ? t->overshoot[resource][db] : 0;
    }
    /* The disk's total has a key twice: in its snapshot, and in the room for the next one. */
    budget.total -= MIN(budget.total, resource == RESOURCE_DISK ? MIN(2 * others, t->disk_overshoot_max) : others);
    return budget;
}

/* A database counts with what it counted before or with its limit, whichever is more. The others thus gain no room when
 * their own growth lowers that limit. The largest comes first, because its overshoot may be all that refuses them. */
static void update_overshoot(struct tenant_table *t, enum tenant_resource resource, struct tenant_budget budget,
                             const uint64_t used[DATABASES])
{
    uint64_t *overshoot = t->overshoot[resource], added[DATABASES];
    for (uint32_t db = 0; db < DATABASES; db++) {
        added[db] = used[db] - MIN(used[db], t->of[resource][db].used - overshoot[db]);
        overshoot[db] = MIN(overshoot[db], added[db]);
    }
    for (;;) {
        uint32_t db = DATABASES;
        for (uint32_t i = 0; i < DATABASES; i++) {
            db = added[i] != 0 && (db == DATABASES || used[i] > used[db]) ? i : db;
        }
        if (db == DATABASES) {
            return;
        }
        uint64_t limit = tenant_limit(tenants_budget_for(t, resource, budget, db), used[db], t->of[resource][db].quota);
        overshoot[db] = MIN(added[db], used[db] - MIN(used[db], limit));
        added[db] = 0;
    }
}

void tenants_update(struct tenant_table *t, enum tenant_resource resource, struct tenant_budget budget,
                    const uint64_t used[DATABASES])
{
    if (resource != RESOURCE_KEYS) { /* State machines admit keys by their own figures. */
        update_overshoot(t, resource, budget, used);
    }
    for (uint32_t db = 0; db < DATABASES; db++) {
        struct tenant_usage *u = &t->of[resource][db];
        struct tenant_budget own = tenants_budget_for(t, resource, budget, db);
        u->used = used[db];
        u->limit = tenant_limit(own, u->used, u->quota);
        u->level = tenant_level(own, u->used, u->quota, u->level);
        u->is_refused = u->level == LEVEL_FULL;
    }
}

void tenants_refuse(struct tenant_table *t, struct buf *error, uint32_t database, enum tenant_resource resource)
{
    t->of[resource][database].refusals++;
    tenant_put_refusal(error, database, resource);
}
