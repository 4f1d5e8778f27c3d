/* Shows what a consumer group could receive now, in replies, metrics and the console. */
#ifndef SYN_NODES_QUEUE_NODE_DOORS_READINESS_VIEW_H
#define SYN_NODES_QUEUE_NODE_DOORS_READINESS_VIEW_H

#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/machine/queue_readiness.h"

/* Returns the readiness of a consumer group at a partition of a local replica. */
struct queue_readiness readiness_now(const struct node *n, uint32_t raft_group, uint64_t topic,
                                     const struct group_lag *at);

/* Adds a partition to a total, which counts as paused or limited if any partition is. */
void readiness_add(struct queue_readiness *sum, const struct queue_readiness *part);

/* Reads a READINESS_ROW. */
struct queue_readiness readiness_read(struct reader *r);

/* Appends READINESS_FIELDS fields to a RESP map. */
enum { READINESS_FIELDS = 12 };
void readiness_put(struct buf *out, struct queue_readiness readiness);

/* Appends the totals of those fields over the call's rows. */
void readiness_put_total(const struct multi *m, struct buf *out);

/* Lists the largest topics and those with the most ready messages, the most important first, and returns their number.
 * Only their IDs and names are meaningful (queue_topic_metrics.c). */
enum { NOTABLE_TOPICS_MAX = 2 * QUEUE_LARGEST_MAX };
uint32_t queue_notable_topics(const struct node *n, struct topic_sizes out[NOTABLE_TOPICS_MAX]);

#endif
