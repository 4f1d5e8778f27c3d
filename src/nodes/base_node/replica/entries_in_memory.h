/* Which entries of a group stay in memory, and the way back for those that a follower needs (docs/internals/disk.md,
 * "Entries that are read back"). */
#ifndef SYN_NODES_BASE_NODE_REPLICA_ENTRIES_IN_MEMORY_H
#define SYN_NODES_BASE_NODE_REPLICA_ENTRIES_IN_MEMORY_H

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;
struct event;

/* True: with these bytes of entries the log must say again what is committed. A start holds in memory what is behind
 * the last word of it. */
bool entries_commit_record_due(const struct node *n, struct node_group *g, uint64_t bytes);
void entries_evict(const struct node *n,
                   struct node_group *g); /* what is applied and on disk, beyond what is kept for followers */
void entries_request_reads(struct node *n, struct node_group *g); /* asks the log for what followers need */
void entries_on_read(struct node *n, struct node_group *g, const struct event *ev); /* EV_LOG_READ */

#endif
