/* Measures the topics of each database on this node (docs/internals/queue.md, "The memory limit"). */
#ifndef SYN_NODES_QUEUE_NODE_QUEUE_USAGE_H
#define SYN_NODES_QUEUE_NODE_QUEUE_USAGE_H

#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_budget.h"

/* Fills `out` with what each database uses on this node. */
void queue_node_usage(struct node *n, struct queue_usage out[DATABASES]);

/* Returns the stored name of a database's largest topic or stream on this node, or an empty slice, and sets *bytes. The
 * name is borrowed until the next entry is applied. */
slice_t queue_largest_topic(struct node *n, uint32_t database, bool by_disk, uint64_t *bytes);

/* These implement service.measure_tenants and service.set_levels. */
void queue_measure_tenants(struct node *n);
void queue_set_levels(struct node *n, struct node_group *g, const struct tenant_levels *levels);

/* Returns true if an operation of the directory must wait, because earlier ones may fill its database before a level
 * is recorded. A command of a few bytes can take megabytes. The next two functions keep track of those operations.
 * A topic also waits until its deleted namesake has been dropped. */
bool creation_must_wait(struct node *n, struct node_group *g, slice_t op);
void creation_proposed(struct node *n, struct node_group *g, slice_t op);
void creation_applied(struct node *n, struct node_group *g, const struct applied_op *e);

#endif
