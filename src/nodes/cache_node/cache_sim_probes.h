/* Read-only access to a node's cache, for tests and the simulator's checkers. */
#ifndef SYN_NODES_CACHE_NODE_CACHE_SIM_PROBES_H
#define SYN_NODES_CACHE_NODE_CACHE_SIM_PROBES_H

#include "nodes/service_ids.h"
#include "utils/slice.h"

#include <stdint.h>

struct buf;
struct cache_item;
struct cacher_view;
struct home_key_info;
struct node;

/* Returns the group that stores `key`. */
uint32_t node_cache_group(const struct node *n, slice_t key);

/* Describes the node's cached copy (line) of `key` as of its local time `now_ms`. Timeouts that have passed by then are
 * taken into account, even if the node has not processed them yet. */
void node_cache_line(const struct node *n, slice_t key, uint64_t now_ms, struct cacher_view *out);

/* Returns the index at which the node would read the group under its lease at its local time `now_ms`, or UINT64_MAX if
 * it would not. */
uint64_t node_lease_read_index(const struct node *n, uint32_t group, uint64_t now_ms);

/* Reads `key` from the node's own replica. `item` is borrowed until the next entry is applied. Returns false if the
 * node has no replica of the key's group. */
bool node_cache_memory(const struct node *n, slice_t key, struct cache_item *item, uint64_t *version);

/* Appends the whole value of `item` to `out`, joining the parts of a large value. Appends nothing if this node does not
 * have all of the parts. */
void node_cache_value(const struct node *n, const struct cache_item *item, struct buf *out);

/* Describes which nodes share or own `key`, according to the directory at the group's leader (the key's home). Returns
 * false if this node is not the home. */
bool node_cache_home(const struct node *n, slice_t key, struct home_key_info *out);

/* A node's part in the cache leases of one Raft group. Its times are on the node's own clock. */
struct cache_lease_view {
    uint64_t epoch, end_ms; /* the node's own lease */
    uint64_t home_epoch;    /* 0 unless the node is the group's home */
    bool home_is_active;
};
void node_cache_lease(const struct node *n, uint32_t group, struct cache_lease_view *out);

/* Returns the time until which this node, which must be the group's home, waits for a gateway. It is 0 for none. */
uint64_t node_lent_until_ms(const struct node *n, uint32_t group, uint32_t gateway);

/* Returns true if this node is the active home of `key`, which has expired since the last entry that it applied. */
bool node_cache_has_expired(struct node *n, slice_t key);

/* Returns the number of reads that the node has answered from its copies. */
uint64_t node_cache_hits(const struct node *n);

/* The memory of one replica, in bytes. */
struct cache_replica_memory {
    uint64_t used, bound;
    uint64_t directories; /* what the node reserves for the directories of all its groups */
    bool sets_bound;      /* The replica is a Raft leader whose bound follows the use of the other groups. */
};
/* Describes the node's replica of `group`. Returns false if it has none that takes part in the group. */
bool node_cache_replica_memory(const struct node *n, uint32_t group, struct cache_replica_memory *out);

/* Returns true if the node has no cache operation in progress (cache.md, MC4). */
bool node_cache_quiet(const struct node *n);

#endif
