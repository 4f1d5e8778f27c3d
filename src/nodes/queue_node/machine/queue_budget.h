/* What the partition machine refuses when QUEUE_MEMORY runs out (docs/internals/queue.md, "The memory budget"). */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_BUDGET_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_BUDGET_H

#include "nodes/queue_node/machine/queue_sm.h"

struct partition;
struct position;

enum queue_memory_level {
    QUEUE_MEMORY_AMPLE,
    QUEUE_MEMORY_SCARCE, /* Messages with DELAY and further consumer groups are refused. */
    QUEUE_MEMORY_FULL,   /* All publishes are refused. */
};

/* Returns the estimated memory of all topics other than streams, which may differ between replicas. */
uint64_t queue_sm_budgeted_bytes(struct queue_sm *sm);

/* Returns the level that the last QUEUE_OP_MEMORY has recorded. */
enum queue_memory_level queue_sm_memory_level(const struct queue_sm *sm);
void queue_op_memory(struct queue_sm *sm, struct reader *r);

/* Returns true if there is no memory for a message. */
bool budget_refuses_message(const struct queue_sm *sm, const struct partition *p, const struct publish_item *it);

/* Returns the limit that rules out another position, as the text of QUEUE_LIMIT, or NULL. */
const char *part_refuses_position(const struct queue_sm *sm, const struct partition *p);

/* Returns true if memory is scarce, and a position with this many pends of one kind may get no more. */
bool budget_caps_pends(const struct queue_sm *sm, uint32_t pends);

/* Returns true if memory is full, and the position takes no new messages because too many have failed. */
bool budget_stops_failures(const struct queue_sm *sm, const struct position *pos);

#endif
