/* What a node may ask of queues, streams and topics where replicas may lie (docs/internals/queue.md, "Where replicas
 * may lie"). */
#ifndef SYN_NODES_QUEUE_MAY_ASK_H
#define SYN_NODES_QUEUE_MAY_ASK_H

#include "nodes/queue_node/machine/topics.h"

/* Of each kind of operation. A kind that the table leaves out is asked for by nobody, and test_queue_may_ask says so.
 */
enum queue_may {
    QUEUE_MAY_UNSAID,
    QUEUE_MAY_NOBODY, /* one group says it to another */
    QUEUE_MAY_CLIENT, /* what its clients may ask for */
    QUEUE_MAY_STREAM, /* likewise, of topics with one partition alone */
    QUEUE_MAY_SELF,   /* likewise, and whoever consumes does it through that node */
    QUEUE_MAY_BARE,   /* with nothing in it: the replicated state says what is due */
};
enum queue_may queue_may_ask_kind(uint32_t kind);  /* enum queue_op_kind */
enum queue_may topics_may_ask_kind(uint32_t kind); /* enum topic_op_kind */

/* op: an operation as the log has it, asked for by the node whose present life is `origin` (base_node/asker.h). */
bool queue_may_ask(const struct queue_sm *sm, slice_t op, uint64_t origin);
bool topics_may_ask(slice_t op, uint64_t origin, uint64_t node);

#endif
