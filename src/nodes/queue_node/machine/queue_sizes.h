/* Figures for the metrics and the console whose cost does not grow with the number of topics or messages. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_SIZES_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_SIZES_H

#include "nodes/queue_node/machine/queue_sm.h"

/* Works like queue_sm_largest(), but `messages` counts those that are ready for the slowest consumer group. */
uint32_t queue_sm_readiest(const struct queue_sm *sm, uint32_t max, struct topic_sizes *out);

/* Appends up to `max` streams, or other topics, to out[*count], roughly the largest first. Returns false if there may
 * be more. It examines a bounded number of them. */
bool queue_sm_list_sizes(const struct queue_sm *sm, bool streams, uint32_t max, struct topic_sizes *out,
                         uint32_t *count);

/* Adds to *held the stored messages that a topic's depth leaves out, because every consumer group has taken them. It
 * subtracts its steps from *budget. If that is too small, it adds a lower bound and returns false. */
bool queue_sm_count_held(const struct queue_sm *sm, uint64_t topic, uint64_t *budget, uint64_t *held);

/* Returns the stored name of a database's largest topic in this group and sets *bytes, or returns an empty slice. After
 * that topic has shrunk, its successor is found by queue_sm_rank_topics(), which visits some topics at each call. */
slice_t queue_sm_largest_of(const struct queue_sm *sm, uint32_t database, bool by_disk, uint64_t *bytes);
void queue_sm_rank_topics(struct queue_sm *sm);

/* Returns the memory or the disk space that a topic takes in this group. */
uint64_t queue_sm_topic_bytes(const struct queue_sm *sm, slice_t name, bool by_disk);

#endif
