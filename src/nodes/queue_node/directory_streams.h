/* Streams that were created before their cluster used the command engine belong to the topic directory, until their
 * group adopts them as keys (docs/internals/queue.md, "Upgrading streams"). These functions start that work only if
 * there are such streams. */
#ifndef SYN_NODES_QUEUE_NODE_DIRECTORY_STREAMS_H
#define SYN_NODES_QUEUE_NODE_DIRECTORY_STREAMS_H

#include "nodes/service.h"

struct queue_query;

/* The first byte of an entry of the adoption. These values are no queue_op_kind. */
enum adoption_step {
    ADOPTION_LOCAL = 128, /* The directory's group adopts a page of its own streams, or removes their rows. */
    ADOPTION_PAGE,        /* Another group adopts the page that follows. */
    ADOPTION_FORGET,      /* The directory removes rows of the group whose u32 number follows. */
};

/* On a leader, takes the next step of the adoption, unless none is needed or one is under way. */
void directory_streams_continue(struct node *n, struct node_group *g);

/* Returns true if the entry, which belongs to the queue service, is a step of the adoption. */
bool directory_streams_own_entry(const struct node_group *g, const struct applied_op *e);

/* Applies such an entry. */
void directory_streams_apply(struct node *n, struct node_group *g, const struct applied_op *e);

/* Answers a QQ_ADOPTION query. */
void directory_streams_query(struct node *n, struct node_group *g, const struct queue_query *q, struct buf *reply);

#endif
