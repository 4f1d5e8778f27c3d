/* What an answer about the queue looks like when it is one (base_node/routing/reply.h). */
#ifndef SYN_NODES_QUEUE_NODE_QUEUE_REPLY_FORMAT_H
#define SYN_NODES_QUEUE_NODE_QUEUE_REPLY_FORMAT_H

#include "nodes/base_node/routing/reply.h"

enum queue_request_kind { QUEUE_REQUEST_OPERATION, QUEUE_REQUEST_TOPICS, QUEUE_REQUEST_QUERY };
struct reply_format queue_reply_format_of(enum queue_request_kind what,
                                          slice_t asked); /* asked: without the service byte */

#endif
