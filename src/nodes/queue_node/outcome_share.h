/* Keeps outcomes within their share of a node's memory and disk (docs/internals/outcomes.md, "Room"). */
#ifndef SYN_NODES_QUEUE_NODE_OUTCOME_SHARE_H
#define SYN_NODES_QUEUE_NODE_OUTCOME_SHARE_H

#include "nodes/queue_node/group_queue.h"

/* Fills `out` with what each database's outcomes use on this node, and returns the sum. */
struct outcome_usage outcomes_node_usage(const struct node *n, struct outcome_usage out[DATABASES]);

/* If this node leads the group, and some database's outcomes exceed their share, it proposes to evict the oldest. */
void outcome_share_duty(struct node *n, struct node_group *g);

#endif
