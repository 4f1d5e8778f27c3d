/* The rules that decide what a claim may take. Applying a claim and predicting its result both use them. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_CLAIMABLE_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_CLAIMABLE_H

#include "nodes/queue_node/machine/queue_priority.h"

/* The text of QUEUE_LIMIT for a stream whose consumer group has too many pending entries. */
#define TOO_MANY_PENDING "pending entries of a consumer group: XACK takes them out of the way"

/* Returns true if each kind of pend has its own limit in this topic, and the work of a claim is bounded. */
static inline bool has_work_queue_limits(const struct queue_sm *sm, const struct topic *t)
{
    return sm->cluster_version >= FEATURE_SHARED_GROUPS && !t->config.stream;
}

/* Returns true if the position has no room for the message at `offset`. That is the next one of the lane `priority`, or
 * the one at `next` if `priority` is 0. */
bool position_full(const struct queue_sm *sm, const struct position *pos, bool no_ack, uint64_t offset,
                   uint8_t priority);

/* Returns true if the memory budget allows the position no further delivery. */
bool position_has_enough_in_flight(const struct queue_sm *sm, const struct position *pos);

/* Returns false if, under PBFT, the directory does not assign the partition to the claim's consumer. *since is then the
 * generation of its assignment. */
bool claim_assigned(const struct queue_sm *sm, const struct topic *t, const struct queue_claim *c,
                    struct claim_part part, uint64_t *since);

/* Returns true if the message would have to wait for another one with its ORDERED key. */
bool position_would_block(const struct queue_sm *sm, const struct position *pos, uint64_t offset, uint8_t priority);

#endif
