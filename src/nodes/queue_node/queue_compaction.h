/* Connects the compaction of a group's message store (log/queue_log_compaction.h) to its replica. */
#ifndef SYN_NODES_QUEUE_NODE_QUEUE_COMPACTION_H
#define SYN_NODES_QUEUE_NODE_QUEUE_COMPACTION_H

#include "nodes/queue_node/group_queue.h"

/* Completes the options of a message store whose `arg` is a struct queue_machine. */
void compaction_configure(const struct node *n, struct queue_log_options *o);

/* Does the periodic work of the message store. */
void compaction_tick(struct node *n, struct node_group *g);

/* Continues after a read or a write has ended, or entries have been applied. */
void compaction_continue(struct node *n, struct node_group *g);

/* Returns true if the operation is a list of rewrites, which any PBFT replica may propose. */
bool compaction_owns_entry(const struct node_group *g, const struct applied_op *e);

/* Applies such an operation. */
void compaction_apply(struct node *n, struct node_group *g, const struct applied_op *e);

/* Sets METRIC_QUEUE_TOPIC_DISK_BYTES. */
void compaction_metrics(struct node *n);

#endif
