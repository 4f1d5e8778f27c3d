/* Read-only access to a node's queue state, for the simulator's checkers and for tests. */
#ifndef SYN_NODES_QUEUE_NODE_QUEUE_SIM_PROBES_H
#define SYN_NODES_QUEUE_NODE_QUEUE_SIM_PROBES_H

#include <stdint.h>

/* The queue service's IDs, which are the first byte of its operations and requests (service.h). */
enum {
    SERVICE_QUEUE = 4,        /* operations on partitions; their output is a struct queue_out */
    SERVICE_TOPICS = 5,       /* operations on the topic directory; their output is a struct topics_out */
    SERVICE_CLAIM = 6,        /* never in the log: a request for messages that may wait at the leader (claims.c) */
    SERVICE_CLAIM_CANCEL = 7, /* never in the log: withdraws the claim whose u64 sequence number follows */
};

struct node;
struct queue_sm;
struct topics;

/* Returns the queue state machine of `group`, or NULL if the node has no replica of that group. */
const struct queue_sm *node_queue(const struct node *n, uint32_t group);
/* Returns the topic directory, which lists all topics and consumer groups, or NULL if the node has no replica of the
 * consensus group that stores it. */
const struct topics *node_topics(const struct node *n);

#endif
