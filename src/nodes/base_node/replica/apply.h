/* Applies a group's committed entries to its state machines. */
#ifndef SYN_NODES_BASE_NODE_REPLICA_APPLY_H
#define SYN_NODES_BASE_NODE_REPLICA_APPLY_H

#include "nodes/base_node/groups.h"

/* Returns the log time (the group's own clock) of the newest operation in the replica's log, committed or not. The
 * result is never below the time of the last applied entry. A new leader continues from this time. */
uint64_t group_newest_time(const struct node_group *g, const struct consensus_status *st);

/* Sets whether this node's metrics count the entries applied from here on. `led_here` is true for entries of a term in
 * which this node led the group, so that a sum over all nodes counts each entry once. */
void group_update_counts(struct node *n, struct node_group *g, bool led_here);

/* Applies the committed entries that may be applied in this turn, and sends their results. */
void group_apply_committed(struct node *n, struct node_group *g);

/* Applies `run`, a sequence of encoded entries that starts at index `first`, and discards the results. It is used at
 * startup, before the group has a consensus object (recovery/node_restore.c). */
void group_replay(struct node *n, struct node_group *g, uint64_t first, slice_t run);

#endif
