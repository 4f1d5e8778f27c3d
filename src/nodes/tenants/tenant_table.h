/* What each database uses on one node, by resource (docs/internals/tenants.md). None of it is replicated. */
#ifndef SYN_NODES_TENANTS_TENANT_TABLE_H
#define SYN_NODES_TENANTS_TENANT_TABLE_H

#include "nodes/state_machine/tenant_rule.h"

struct tenant_table {
    struct tenant_usage of[RESOURCE_COUNT][DATABASES];
    /* What each database has added beyond its limit and still holds. It does not count against the others. */
    uint64_t overshoot[RESOURCE_COUNT][DATABASES];
    uint64_t disk_overshoot_max; /* The disk has this much room for overshoot. Any more counts against everybody. */
    /* An estimate of what applied entries have added since queues and locks were measured. Each entry counts with its
     * size. A service adds to it if a small entry can take much memory. */
    uint64_t unmeasured_bytes;
};

/* Returns the budget by which a database is judged: `budget` without the overshoot of the other databases. */
struct tenant_budget tenants_budget_for(const struct tenant_table *t, enum tenant_resource resource,
                                        struct tenant_budget budget, uint32_t database);

/* Stores the use of one resource, and derives each database's `limit`, `level` and `is_refused` from it. */
void tenants_update(struct tenant_table *t, enum tenant_resource resource, struct tenant_budget budget,
                    const uint64_t used[DATABASES]);

/* Counts a refusal, and names the database and the resource in `error` (tenant_put_refusal). */
void tenants_refuse(struct tenant_table *t, struct buf *error, uint32_t database, enum tenant_resource resource);

#endif
