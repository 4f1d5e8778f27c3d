/* Read-only access to a node's queue state, for the simulator's checkers and for tests. */
#ifndef SYN_NODES_QUEUE_NODE_QUEUE_SIM_PROBES_H
#define SYN_NODES_QUEUE_NODE_QUEUE_SIM_PROBES_H

#include "nodes/service_ids.h"

#include <stdint.h>

struct node;
struct queue_sm;
struct topics;

/* Returns the queue state machine of `group`, or NULL if the node has no replica of that group. */
const struct queue_sm *node_queue(const struct node *n, uint32_t group);
/* Returns the topic directory, which lists all topics and consumer groups, or NULL if the node has no replica of the
 * consensus group that stores it. */
const struct topics *node_topics(const struct node *n);

#endif
