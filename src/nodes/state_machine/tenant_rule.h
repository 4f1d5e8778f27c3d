/* The rule by which databases share a limited resource (docs/internals/tenants.md). These functions are pure, so state
 * machines may call them. */
#ifndef SYN_NODES_STATE_MACHINE_TENANT_RULE_H
#define SYN_NODES_STATE_MACHINE_TENANT_RULE_H

#include "nodes/replicated/cluster_features.h"
#include "utils/database.h"

enum tenant_resource { RESOURCE_KEYS, RESOURCE_QUEUES, RESOURCE_LOCKS, RESOURCE_DISK, RESOURCE_COUNT };

/* A full database may not grow. Only queues refuse anything to a scarce one. LEVEL_EXHAUSTED means that it has also
 * used up its allowance for draining; tenant_level() never rises to that. The values are stored in the log. */
enum tenant_level {
    LEVEL_AMPLE,
    LEVEL_SCARCE,
    LEVEL_FULL,
    LEVEL_EXHAUSTED,
    /* From FEATURE_OVERDRAFT on, the disk has these two instead: half of its overdraft is used, or all of it. */
    LEVEL_HALF_DRAWN = LEVEL_EXHAUSTED,
    LEVEL_OVERDRAWN,
};

/* Returns the level at which a database has used up its overdraft or allowance on the disk. */
static inline enum tenant_level last_disk_level(uint32_t cluster_version)
{
    return cluster_version >= FEATURE_OVERDRAFT ? LEVEL_OVERDRAWN : LEVEL_EXHAUSTED;
}

/* Returns the overdraft of a database that became full at this size. */
static inline uint64_t tenant_overdraft(uint64_t full_bytes)
{
    enum { DIVISOR = 32, BYTES_MIN = 1024 * 1024 };
    return full_bytes / DIVISOR > BYTES_MIN ? full_bytes / DIVISOR : BYTES_MIN;
}

/* The enum tenant_level of each database. `topics` is the highest level of its queues on any node, because the topic
 * directory creates partitions in other groups. */
struct tenant_levels {
    uint8_t queues[DATABASES], locks[DATABASES], disk[DATABASES], topics[DATABASES];
};

/* Bounds what commands can add to the disk before a level takes effect (docs/internals/disk.md, "Writes that expand").
 * It is all zero if the disk has room for whatever fits in memory. */
struct growth_limit {
    uint64_t pause_bytes; /* While the group's metered size exceeds this, writes that may grow wait for a new limit. */
    uint64_t unit_bytes;  /* What a first write may add. It is odd if a snapshot is due, which may show more room. */
};

static inline bool growth_is_paused(struct growth_limit limit, uint64_t metered_bytes)
{
    return limit.unit_bytes != 0 && metered_bytes > limit.pause_bytes;
}

/* One resource on one node. A database may grow while total < limit + reserve * (1 - its use / largest). */
struct tenant_budget {
    uint64_t limit; /* 0 means that only quotas apply */
    uint64_t reserve;
    uint64_t exempt;  /* Only a quota refuses a database that uses less than this. */
    uint64_t total;   /* It may include use that belongs to no database. */
    uint64_t largest; /* the use of the largest database */
};

/* One node's figures for a database (tenants/tenant_table.h). State machines count in them, and never read them. */
struct tenant_usage {
    uint64_t used;
    uint64_t limit;          /* tenant_limit(), which is UINT64_MAX if there is none */
    uint64_t quota;          /* 0 means none */
    uint64_t refusals;       /* since this node started */
    uint64_t forgotten_ids;  /* deduplication IDs that were evicted before their time */
    enum tenant_level level; /* by this node's own figures */
    bool is_refused;         /* The database is refused now, possibly because of another node. */
    bool pauses_workers;     /* Half of its overdraft is used, so workers get no new jobs. */
};

/* Returns the budget for a memory setting: a sixteenth of it is the reserve, and a 256th is exempt. */
struct tenant_budget tenant_memory_budget(uint64_t limit, const uint64_t used[DATABASES]);

/* Returns the use at which a database is refused if the others stay as they are, or UINT64_MAX for never. It may grow
 * while `used` is less. A quota of 0 means none. */
uint64_t tenant_limit(struct tenant_budget budget, uint64_t used, uint64_t quota);

/* Returns a database's level. It falls below `previous` only with a margin: half the reserve, and a 32nd of a quota. */
enum tenant_level tenant_level(struct tenant_budget budget, uint64_t used, uint64_t quota, enum tenant_level previous);

/* Returns "keys", "queues", "locks" or "disk". */
const char *tenant_resource_name(enum tenant_resource resource);

/* Appends a suffix such as " (database 3, queues)" to an error. If `error` ends with CRLF, the suffix goes before it.
 */
void tenant_put_refusal(struct buf *error, uint32_t database, enum tenant_resource resource);

/* Appends in the same way that no waiting can cure the refusal. Client libraries rely on these words. */
void tenant_put_oversize(struct buf *error, bool is_transaction);

#endif
