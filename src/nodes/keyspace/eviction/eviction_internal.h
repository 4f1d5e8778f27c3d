/* What the files of this folder share. */
#ifndef SYN_NODES_KEYSPACE_EVICTION_EVICTION_INTERNAL_H
#define SYN_NODES_KEYSPACE_EVICTION_EVICTION_INTERNAL_H

#include "nodes/cache_node/group_cache.h"
#include "nodes/keyspace/host/internal_command.h"
#include "nodes/keyspace/host/node_execution.h"

static inline struct eviction_node *eviction_here(const struct node *n)
{
    return &cache_here(n)->eviction;
}

/* --- Uses of keys (usage_reports.c) */

/* Returns the hash under which all nodes record the uses of a key. */
uint64_t usage_hash(const struct node *n, slice_t key);

/* Sends a message to all other nodes. */
void eviction_broadcast(struct node *n, enum cache_msg_kind kind, slice_t body);

/* --- Choosing keys (victims.c) */

/* Samples a database's keys, or all for DATABASES, and appends the best ones to evict for freeing about `bytes`, the
 * best first. `versions` receives them in the format of EVICTION_EVICT_KEYS, and `names` receives only their
 * length-prefixed names. If `urgent` is true, a sample that is too small for a good choice is used all the same. */
void choose_victims(struct node *n, struct node_group *g, uint32_t database, uint64_t bytes, bool urgent,
                    struct buf *versions, struct buf *names);

#endif
