/* From a group's log into its machines (apply.c). */
#ifndef SYN_NODES_BASE_NODE_REPLICA_APPLY_H
#define SYN_NODES_BASE_NODE_REPLICA_APPLY_H

#include "nodes/base_node/groups.h"

/* Log time of the newest entry that will be applied before anything that is proposed now, or of those that were
 * applied. */
uint64_t group_newest_time(const struct node_group *g, const struct consensus_status *st);
/* What is applied from here on was proposed while this node led the group, or not: sums over all nodes have each count
 * once. */
void group_update_counts(struct node *n, struct node_group *g, bool ours);
void group_apply_committed(struct node *n, struct node_group *g);
/* Before there is a consensus object: at a start (node_restore.c). */
void group_replay(struct node *n, struct node_group *g, uint64_t first, slice_t run);

#endif
