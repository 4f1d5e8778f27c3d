/* What a node may ask of queues, streams and topics where replicas may lie (docs/internals/queue.md, "Where replicas
 * may lie"). */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_AUTHORIZE_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_AUTHORIZE_H

#include "nodes/queue_node/machine/topics.h"

/* Of each kind of operation. A kind that the table leaves out is asked for by nobody, and test_queue_may_ask says so.
 */
enum queue_authorization {
    QUEUE_ALLOW_UNSET,
    QUEUE_ALLOW_NOBODY,   /* one group says it to another */
    QUEUE_ALLOW_CLIENT,   /* what its clients may ask for */
    QUEUE_ALLOW_STREAM,   /* likewise, of topics with one partition alone */
    QUEUE_ALLOW_OWN_NODE, /* likewise, and whoever consumes does it through that node */
    QUEUE_ALLOW_EMPTY,    /* with nothing in it: the replicated state says what is due */
};
enum queue_authorization queue_authorization_of(uint32_t kind);  /* enum queue_op_kind */
enum queue_authorization topics_authorization_of(uint32_t kind); /* enum topic_op_kind */

/* op: an operation as the log has it, asked for by the node whose present life is `origin`
 * (base_node/routing/request_origin.h). */
bool queue_authorize(const struct queue_sm *sm, slice_t op, uint64_t origin);
bool topics_authorize(slice_t op, uint64_t origin, uint64_t node);

#endif
