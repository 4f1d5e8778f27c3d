/* Moves the streams of older cluster versions from the topic directory into the key tables of their groups
 * (docs/internals/queue.md, "Upgrading streams"). */
#ifndef SYN_NODES_LEGACY_REPLAY_STREAM_ADOPTION_H
#define SYN_NODES_LEGACY_REPLAY_STREAM_ADOPTION_H

#include "nodes/queue_node/directory_streams.h"

/* On a leader, takes the next step unless one is under way. The group must have streams to adopt, or their rows. */
void stream_adoption_continue(struct node *n, struct node_group *g);

/* Applies an entry that begins with an enum adoption_step. */
void stream_adoption_apply(struct node *n, struct node_group *g, const struct applied_op *e);

/* Answers a QQ_ADOPTION query. */
void stream_adoption_query(struct node *n, struct node_group *g, const struct queue_query *q, struct buf *reply);

#endif
