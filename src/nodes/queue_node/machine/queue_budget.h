/* What the partition machine refuses when QUEUE_MEMORY runs out (docs/internals/queue.md, "The memory limit"). */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_BUDGET_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_BUDGET_H

#include "nodes/queue_node/machine/queue_sm.h"
#include "nodes/state_machine/tenant_rule.h"

struct partition;
struct position;

enum queue_memory_level {
    QUEUE_MEMORY_AMPLE,
    QUEUE_MEMORY_SCARCE, /* Messages with DELAY and further consumer groups are refused. */
    QUEUE_MEMORY_FULL,   /* All publishes are refused. */
};

/* The resident memory of an empty partition, and of a consumer group's position there. The first position counts before
 * it exists, because a full database needs it to drain the topic. */
enum { PARTITION_BYTES = 896, POSITION_BYTES = 1152 };

/* What a database uses. `disk` is the size of the retained messages of topics and streams. */
struct queue_usage {
    uint64_t memory, disk;
    uint64_t newest_memory; /* what `memory` would be at the newest cluster version */
    uint64_t fixed;         /* the share of `memory` that empty partitions and positions would take */
};

/* Adds what each database uses in this group. The figures may differ between replicas. */
void queue_sm_add_usage(struct queue_sm *sm, struct queue_usage out[DATABASES]);

/* Stores the recorded levels, and wakes the consumers of the databases whose level has fallen. */
void queue_sm_set_levels(struct queue_sm *sm, const struct tenant_levels *levels, struct queue_out *out);

/* Returns the level of memory that applies to a partition. */
enum tenant_level part_level(const struct queue_sm *sm, const struct partition *p);

/* Returns a bit for each database in which a transaction acknowledges messages, and at least as many as it publishes.
 * With `must_shrink`, the published messages must also take no more memory than the acknowledgements free. */
uint32_t queue_txn_drained_databases(const struct queue_sm *sm, slice_t all, bool must_shrink);

/* Says who has checked the operations that are applied from now on. */
void queue_sm_set_part(struct queue_sm *sm, enum part_kind part);

/* Returns true if a message was admitted with its transaction or with its topic, so that no level refuses it. */
bool budget_exempts_message(const struct queue_sm *sm, const struct partition *p, const struct publish_item *it);

/* Appends the topic's database and the resource to an error, if the cluster version has FEATURE_TENANTS. */
void budget_name_database(struct buf *error, uint32_t cluster_version, slice_t topic);

#define QUEUE_LIMIT_GROUPS "consumer groups for QUEUE_MEMORY: consume or cancel messages, or raise it"
#define QUEUE_LIMIT_CONSUMERS "consumers for QUEUE_MEMORY: consume or cancel messages, or raise it"

/* Returns the estimated memory of all topics other than streams, which may differ between replicas. */
uint64_t queue_sm_budgeted_bytes(struct queue_sm *sm);

/* Returns the level that the last QUEUE_OP_MEMORY has recorded. */
enum queue_memory_level queue_sm_memory_level(const struct queue_sm *sm);
void queue_op_memory(struct queue_sm *sm, struct reader *r);

/* Returns true if there is no memory for a message. */
bool budget_refuses_message(const struct queue_sm *sm, const struct partition *p, const struct publish_item *it);

/* Returns the limit that rules out another position, as the text of QUEUE_LIMIT, or NULL. */
const char *part_refuses_position(const struct queue_sm *sm, const struct partition *p);

/* Works like part_refuses_position() for a subscription, which the topic directory may have admitted already. */
const char *part_refuses_subscription(const struct queue_sm *sm, const struct partition *p,
                                      const struct queue_group *o);

/* Returns true if memory is scarce, and a position with this many pends of one kind may get no more. */
bool budget_caps_pends(const struct queue_sm *sm, const struct position *pos, uint32_t pends);

/* Returns true if memory is exhausted, and the position takes no new messages because too many have failed. */
bool budget_stops_failures(const struct queue_sm *sm, const struct position *pos);

/* Appends the error for a database whose disk level is `level`. LEVEL_SCARCE means that it lacks chunks under PBFT. */
void budget_put_disk_refusal(struct buf *out, uint32_t database, enum tenant_level level);

#endif
