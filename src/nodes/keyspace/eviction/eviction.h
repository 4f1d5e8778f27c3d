/* Evicts keys when CACHE_MEMORY is full, under the policy of each database (docs/internals/eviction.md).
 *
 * The policies and the removal of keys are replicated. The choice of keys is not: a leader makes it from what its node
 * knows about their use. */
#ifndef SYN_NODES_KEYSPACE_EVICTION_EVICTION_H
#define SYN_NODES_KEYSPACE_EVICTION_EVICTION_H

#include "nodes/replicated/machine/policy_table.h"
#include "nodes/node.h"

struct cache_msg;
struct call;
struct key_usage;
struct memory_view;
struct node_group;

/* A node's state for eviction. None of it is replicated. */
struct eviction_node {
    struct policy_table policies; /* the newest table that the node has seen */
    bool has_caught_up;           /* Since the start, a replica with the table has been up to date. */
    bool evicts;                  /* some database has a policy other than noeviction */
    uint32_t tracked_databases;   /* a bit for each database with an LRU or LFU policy */
    struct key_usage *usage;      /* NULL if there is no such database */
    struct buf reports;           /* uses of keys that the other nodes have not been told of */
    uint64_t reports_due_ms;
    uint64_t report_window, reports_in_window; /* These limit the rate of reports. */
    uint64_t announced_version, announce_ms;   /* the table that was last sent to the other nodes, and when to repeat */
    uint64_t wake_ms;                          /* when memory_sharing_update() should run early; 0 means never */
    uint64_t evicted, evicted_as_leader;       /* numbers of keys */
    uint64_t refused_bytes[DATABASES];         /* the size of the latest write that each database was refused */
};

/* A node's state for the eviction in one group. None of it is replicated. */
struct eviction_group {
    bool evicting, updating_policies;  /* a request of this kind is in flight */
    bool holds_writes;                 /* eviction is so far behind that the leader postpones writes */
    uint64_t retry_ms;                 /* no eviction is requested before this time */
    uint64_t cursor;                   /* where the next sample of keys begins */
    uint64_t quota_cursors[DATABASES]; /* the same for a database that exceeds its quota */
    uint32_t quota_turn;               /* the database that last evicted for its quota */
};

/* --- Policies (policies.c) */

/* Returns policy_table.max_memory, as far as this node knows. */
uint64_t eviction_max_memory(struct node *n);

/* Notes a table of policies, unless the node has seen a newer one. */
void eviction_learn(struct node *n, const struct policy_table *t);

/* Spreads the policies, and keeps the table of uses in shape. Call it before the memory in use is measured. */
void eviction_update(struct node *n);

/* Handles a message of the kind CACHE_MSG_POLICIES or CACHE_MSG_USED. Returns false if it is malformed. */
bool eviction_receive(struct node *n, const struct cache_msg *m);

/* --- The use of keys (usage_reports.c) */

/* Records a use of an existing key. `only_here` is true if other replicas do not see it, so that it must be reported.
 */
void eviction_key_used(struct node *n, slice_t key, bool only_here);
void eviction_key_deleted(struct node *n, slice_t key);

/* Records the IDLETIME and FREQ options of RESTORE. */
void eviction_key_restored(struct node *n, slice_t key, uint64_t idle_s, uint8_t frequency);

/* Finds what all nodes have recorded about a key. Returns false if there is nothing. */
struct key_use;
bool eviction_find_use(const struct node *n, slice_t key, struct key_use *use);

/* Creates, resizes or frees the table of uses, as the policies and the number of keys require. */
void eviction_update_usage(struct node *n);

/* Sends the reports that are due. */
void eviction_send_reports(struct node *n);

/* Returns the memory that the table of uses takes. */
uint64_t eviction_usage_bytes(const struct node *n);

void eviction_close(struct node *n);

/* --- Evicting (evict.c) */

/* Estimates the bytes of the keys that this replica may evict. The result is 0 only if there are none. */
uint64_t eviction_evictable_bytes(const struct node_group *g);

/* On a leader, requests the eviction of the group's share of the memory that is used beyond the limit. */
void eviction_relieve(struct node *n, struct node_group *g, struct memory_view view);

/* On a leader, requests an eviction from a database that exceeds its quota by more than `expired_bytes`. */
void eviction_relieve_quotas(struct node *n, struct node_group *g, uint64_t expired_bytes);

/* Returns the time at which eviction needs a turn, or UINT64_MAX. */
uint64_t eviction_deadline(const struct node *n);

#endif
