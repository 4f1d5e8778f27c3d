/* Decides which databases may grow in a group's store (docs/internals/cache.md, "Memory by database"). The results
 * depend only on replicated state. Before FEATURE_TENANTS, all databases have the bound of the group. */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_TENANTS_H
#define SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_TENANTS_H

#include "nodes/cache_node/machine/cache_sm.h"
#include "utils/database.h"

/* What a Raft leader records with a bound about the fullest node that hosts the group. Under PBFT it is all zero. */
struct node_memory {
    uint64_t limit;
    uint64_t deficit;              /* by how much the other groups alone exceed the limit */
    uint64_t elsewhere[DATABASES]; /* what each database uses in the other groups */
};

/* Encodes the figures, and decodes them from the rest of `r`. The encoding is empty if the limit is 0. */
void node_memory_put(struct buf *out, const struct node_memory *node);
bool node_memory_read(struct reader *r, struct node_memory *node);

const struct node_memory *cache_sm_node_memory(const struct cache_sm *m);

/* Returns by how much the database would exceed its quota with `bytes` more, or 0. */
uint64_t cache_sm_quota_excess(const struct cache_sm *m, uint32_t database, uint64_t bytes);

/* Returns true if the database's quota allows `bytes` more. A database that evicts may overdraw it. */
bool cache_sm_quota_admits(const struct cache_sm *m, uint32_t database, uint64_t bytes);

/* Works like cache_sm_has_room(), but frees nothing, so it may be called outside an entry. */
bool cache_sm_fits(const struct cache_sm *m, uint32_t database, uint64_t bytes);

/* Reports that the database was refused `bytes`, and names it in the RESP error with which `error` ends. */
void cache_sm_refuse(const struct cache_sm *m, uint32_t database, uint64_t bytes, struct buf *error);

#endif
