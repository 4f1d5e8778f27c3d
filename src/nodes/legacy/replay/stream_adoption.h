/* Moves the streams of older cluster versions from the topic directory into the key tables of their groups
 * (docs/internals/queue.md, "Upgrading streams"). */
#ifndef SYN_NODES_LEGACY_REPLAY_STREAM_ADOPTION_H
#define SYN_NODES_LEGACY_REPLAY_STREAM_ADOPTION_H

#include "nodes/service.h"

struct queue_query;

/* Returns true if the group still has streams to adopt. Until it has none, its key table is incomplete, so commands of
 * the engine and listings of keys must wait. The result depends only on the replicated state. */
bool streams_await_adoption(const struct node_group *g);

/* On a leader, takes the next step unless one is under way. */
void stream_adoption_continue(struct node *n, struct node_group *g);

/* Returns true if the entry, which belongs to the queue service, is a step of the adoption. */
bool stream_adoption_owns(const struct node_group *g, const struct applied_op *e);
void stream_adoption_apply(struct node *n, struct node_group *g, const struct applied_op *e);

/* Answers a QQ_ADOPTION query. */
void stream_adoption_query(struct node *n, struct node_group *g, const struct queue_query *q, struct buf *reply);

#endif
