/* Measures a node's topics against QUEUE_MEMORY (docs/internals/queue.md, "The memory limit"). */
#ifndef SYN_NODES_QUEUE_NODE_QUEUE_MEMORY_H
#define SYN_NODES_QUEUE_NODE_QUEUE_MEMORY_H

#include "nodes/queue_node/group_queue.h"

/* Returns what the topics of all replicas on this node count against QUEUE_MEMORY. */
uint64_t queue_memory_used(struct node *n);

/* At a leader, clears the level for all databases that old data may contain. The levels of recorded_levels.h replace
 * it. */
void queue_memory_duty(struct node *n, struct node_group *g);

#endif
