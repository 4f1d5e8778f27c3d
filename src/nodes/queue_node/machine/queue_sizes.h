/* Figures for the metrics and the console whose cost does not grow with the number of topics or messages. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_SIZES_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_SIZES_H

#include "nodes/queue_node/machine/queue_sm.h"

/* Works like queue_sm_largest(), but `messages` counts those that are ready for the slowest consumer group. */
uint32_t queue_sm_readiest(const struct queue_sm *sm, uint32_t max, struct topic_sizes *out);

/* Adds to *held the stored messages that a topic's depth leaves out, because every consumer group has taken them. It
 * subtracts its steps from *budget. If that is too small, it adds a lower bound and returns false. */
bool queue_sm_count_held(const struct queue_sm *sm, uint64_t topic, uint64_t *budget, uint64_t *held);

#endif
