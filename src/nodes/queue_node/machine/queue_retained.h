/* Tells the message store how much of a chunk it must keep. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_RETAINED_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_RETAINED_H

#include "nodes/queue_node/machine/queue_sm.h"

struct partition;

/* Returns true if the machine's cluster version has FEATURE_CHUNK_REWRITES. */
bool queue_sm_allows_rewrites(const struct queue_sm *sm);

/* Counts the offsets in [from, to] for which queue_sm_needs() is true, and adds the number of records that it has
 * visited to *work. It requires queue_sm_allows_rewrites(). */
uint64_t queue_sm_count_needed(const struct queue_sm *sm, uint64_t topic, uint32_t partition, uint64_t from,
                               uint64_t to, uint64_t *work);

/* Implements queue_sm_stores() for a partition with lanes. `to` is below the partition's end. */
bool lanes_need(const struct partition *p, uint64_t from, uint64_t to);

#endif
