/* Counts what the consumers of a partition could receive now, for QUEUE.LAG and the metrics. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_READINESS_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_READINESS_H

#include "nodes/queue_node/machine/queue_sm.h"

/* The limits of a consumer group over all Raft groups. A `concurrency` or `rate` of 0 means that there is none. */
struct group_limits {
    uint32_t concurrency;
    uint32_t rate, rate_ms, burst;
};

struct queue_readiness {
    /* A message that waits for its ORDERED key counts as ready until a claim has looked at it. */
    uint64_t ready;
    uint64_t delayed;         /* those that wait for their delay or backoff */
    uint64_t oldest_ready_ms; /* for how long the oldest has been ready, or 0 if none is */
    bool is_paused;
    bool is_limited; /* It is at one of its limits, or was a moment ago. */
    struct group_limits limits;
    uint64_t pause_remaining_ms; /* 0 unless it is paused with an end */
    uint64_t retrying;           /* those of `delayed` that have failed before */
    uint64_t blocked;            /* those that wait only for their ORDERED key */
};

/* Returns the counts of a consumer group at a partition, given the present log time and wall time. If it has no
 * position there, they are those of the messages that no consumer group has taken. */
struct queue_readiness queue_sm_readiness(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group,
                                          uint64_t log_ms, uint64_t wall_ms);

/* Returns queue_readiness.ready for a position. */
struct partition;
struct position;
uint64_t position_count_ready(const struct position *pos);

/* Returns the number of messages that would be ready for the partition's first consumer group. */
uint64_t newcomer_count_ready(const struct partition *p);

#endif
