/* Ends the refusals that older cluster versions recorded for all databases at once. */
#ifndef SYN_NODES_QUEUE_NODE_QUEUE_MEMORY_H
#define SYN_NODES_QUEUE_NODE_QUEUE_MEMORY_H

#include "nodes/queue_node/group_queue.h"

/* At a leader, clears the level for all databases that old data may contain. The levels of recorded_levels.h replace
 * it. */
void queue_memory_duty(struct node *n, struct node_group *g);

#endif
