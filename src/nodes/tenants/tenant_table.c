/* Implements tenant_table.h. */
#include "nodes/tenants/tenant_table.h"

void tenants_update(struct tenant_table *t, enum tenant_resource resource, struct tenant_budget budget,
                    const uint64_t used[DATABASES])
{
    for (uint32_t db = 0; db < DATABASES; db++) {
        struct tenant_usage *u = &t->of[resource][db];
        u->used = used[db];
        u->limit = tenant_limit(budget, u->used, u->quota);
        u->level = tenant_level(budget, u->used, u->quota, u->level);
        u->is_refused = u->level == LEVEL_FULL;
    }
}

void tenants_refuse(struct tenant_table *t, struct buf *error, uint32_t database, enum tenant_resource resource)
{
    t->of[resource][database].refusals++;
    tenant_put_refusal(error, database, resource);
}
