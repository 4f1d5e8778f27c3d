/* What the topic directory counts against QUEUE_MEMORY (docs/internals/queue.md, "The memory limit"). */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_TOPICS_BUDGET_H
#define SYN_NODES_QUEUE_NODE_MACHINE_TOPICS_BUDGET_H

#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/topics.h"

/* Stores the levels that the directory's group has recorded. Under PBFT, `partitions` is the machine that has all
 * partitions, with which a node's SUBSCRIBED_BY_SEEK is verified. Otherwise it is NULL. */
void topics_set_levels(struct topics *t, const struct tenant_levels *levels, const struct queue_sm *partitions);

/* Completes the usage of a node's groups with the rows, and with the partitions and positions that it does not host. */
void topics_add_usage(const struct topics *t, struct queue_usage out[DATABASES]);

/* The topic or consumer group that an operation names. */
struct creation {
    uint32_t database;
    uint64_t bytes;   /* what its partitions or positions take; 0 for an operation that never creates any */
    bool is_expected; /* It does not exist, and would be admitted now. */
    bool is_early;    /* The directory would reply TOPIC_DROPPING. */
};

/* Describes an operation of the directory without applying it. */
struct creation topics_predict(const struct topics *t, slice_t op);

#endif
