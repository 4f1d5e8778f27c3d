/* Evicts a group's log entries from memory, and reads them back from disk when a follower needs them
 * (docs/internals/disk.md, "Entries that are read back"). */
#ifndef SYN_NODES_BASE_NODE_REPLICA_ENTRIES_IN_MEMORY_H
#define SYN_NODES_BASE_NODE_REPLICA_ENTRIES_IN_MEMORY_H

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;
struct event;

/* Counts `bytes` of newly logged entries, and returns true if the commit index should be logged again. Recovery keeps
 * all entries after the last logged commit index in memory, so this bounds its memory use. */
bool entries_commit_record_due(const struct node *n, struct node_group *g, uint64_t bytes);

/* Evicts entries that are applied and durable, except for a recent tail that is kept for followers. */
void entries_evict(const struct node *n, struct node_group *g);

/* Starts disk reads (EF_LOG_READ) for the evicted entries that followers need. */
void entries_request_reads(struct node *n, struct node_group *g);

/* Handles EV_LOG_READ by passing the entries, or the failure, to consensus. */
void entries_on_read(struct node *n, struct node_group *g, const struct event *ev);

#endif
