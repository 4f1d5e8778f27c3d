/* Shares CACHE_MEMORY, and the limits of the directory of cached copies, among the groups of a node
 * (docs/internals/cache.md, "Sharing memory"). */
#ifndef SYN_NODES_CACHE_NODE_MEMORY_SHARING_H
#define SYN_NODES_CACHE_NODE_MEMORY_SHARING_H

#include "nodes/node_state.h"
#include "nodes/cache_node/machine/cache_sm_tenants.h"

struct cache_msg;

/* A follower's latest statement of how much memory its node uses for everything except one group. */
struct memory_report {
    uint64_t others_bytes, others_evictable; /* as in struct memory_view */
    uint64_t capacity;                       /* its memory_sharing_capacity() */
    uint64_t valid_until_ms;
    struct node_memory node;
};

/* A node's state for one group. None of it is replicated. */
struct memory_sharing {
    /* The group's use of memory and its bound when the node last compared them with those of its other groups. */
    uint64_t seen_bytes, seen_bound;
    uint64_t expired_bytes; /* the part of seen_bytes that had expired */
    /* In a cluster that was just restored: the size with which the replica was loaded, and the limit at that time. The
     * limit is 0 until then. */
    uint64_t restored_bytes, restored_limit;
    /* On a follower: the content, recipient and time of its latest report. The time is in whole report intervals. */
    uint64_t sent_bytes, sent_evictable, sent_interval;
    node_id_t sent_to;
    /* On the leader: the followers' reports, indexed like node.peers. */
    struct memory_report reports[NODE_PEERS_MAX];
};

/* Brings the bounds of all groups up to date, sends the reports that are due, starts evictions, and limits the
 * directories. Call it about ten times a second, and when this node begins to lead a group. */
void memory_sharing_update(struct node *n);

/* Updates bounds and reports at once if this turn has changed a group's use of memory considerably. */
void memory_sharing_turn(struct node *n);

/* Takes the report of the follower `from` of group `g`. Returns false if it is malformed. */
bool memory_sharing_receive(struct node *n, struct node_group *g, node_id_t from, const struct cache_msg *m);

/* Records that the entry which a struct node_group is applying has refused a database `bytes` of memory. */
void memory_sharing_refused(void *group, uint32_t database, uint64_t bytes);

/* Returns the most memory that this node gives to keys: CACHE_MEMORY, or half of its memory if that is more. */
uint64_t memory_sharing_capacity(const struct node *n);

/* Returns the limit in effect on this node: that of CONFIG SET maxmemory, up to the capacity, or else CACHE_MEMORY. */
uint64_t memory_sharing_limit(const struct node *n);

/* Returns the memory that this node reserves for the directories of the groups that share memory by use. */
uint64_t memory_sharing_directory_bytes(const struct node *n);

/* Returns everything that this node counts against CACHE_MEMORY, including that reservation. */
uint64_t memory_sharing_used_bytes(const struct node *n);

#endif
