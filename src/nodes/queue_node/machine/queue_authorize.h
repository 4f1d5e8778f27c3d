/* Decides which queue, stream and topic operations a node may submit under PBFT, where nodes are not trusted
 * (docs/internals/queue.md). */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_AUTHORIZE_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_AUTHORIZE_H

#include "nodes/queue_node/machine/topics.h"

/* The condition under which a node may submit a kind of operation. A kind that is missing from the tables in
 * queue_authorize.c is always refused, and tests/queue/test_queue_authorize.c reports the omission. */
enum queue_authorization {
    QUEUE_ALLOW_UNSET,
    QUEUE_ALLOW_NOBODY,   /* never: only one consensus group sends it to another */
    QUEUE_ALLOW_CLIENT,   /* any node, on behalf of its clients */
    QUEUE_ALLOW_STREAM,   /* any node, but only for a topic with one partition */
    QUEUE_ALLOW_OWN_NODE, /* any node, but only for consumers that are connected to it */
    QUEUE_ALLOW_EMPTY,    /* nothing but a horizon: the replicated state determines the effect */
};
/* Returns the condition for `kind`, an enum queue_op_kind, or QUEUE_ALLOW_UNSET if the kind is unknown. */
enum queue_authorization queue_authorization_of(uint32_t kind);
/* Returns the condition for `kind`, an enum topic_op_kind, or QUEUE_ALLOW_UNSET if the kind is unknown. */
enum queue_authorization topics_authorization_of(uint32_t kind);

/* Returns true if the encoded queue operation `op` may be applied. `origin` identifies the current process of the node
 * that submitted it (state_machine/request_origin.h). */
bool queue_authorize(const struct queue_sm *sm, slice_t op, uint64_t origin);
/* Returns true if the encoded operation `op` may be applied to the topic directory. `node` is the ID of the node that
 * submitted it, and `origin` identifies that node's current process. */
bool topics_authorize(slice_t op, uint64_t origin, uint64_t node, uint32_t cluster_version);

#endif
