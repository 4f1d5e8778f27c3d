/* The expected formats of the queue's replies, against which a node validates replies from other nodes
 * (base_node/routing/reply.h). */
#ifndef SYN_NODES_QUEUE_NODE_QUEUE_REPLY_FORMAT_H
#define SYN_NODES_QUEUE_NODE_QUEUE_REPLY_FORMAT_H

#include "nodes/base_node/routing/reply.h"

/* Distinguishes an operation on partitions, an operation on the topic directory, and a read-only query. */
enum queue_request_kind { QUEUE_REQUEST_OPERATION, QUEUE_REQUEST_TOPICS, QUEUE_REQUEST_QUERY };
/* Returns the format of the reply to `request`, which is given without its leading service byte. If the request cannot
 * be decoded, the format matches any reply. */
struct reply_format queue_reply_format_of(enum queue_request_kind kind, slice_t request);

#endif
