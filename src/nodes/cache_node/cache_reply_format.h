/* The expected formats of cache results, against which results from other nodes are validated
 * (base_node/routing/reply.h). */
#ifndef SYN_NODES_CACHE_NODE_CACHE_REPLY_FORMAT_H
#define SYN_NODES_CACHE_NODE_CACHE_REPLY_FORMAT_H

#include "nodes/base_node/routing/reply.h"

/* Returns the format of the result of `request`, which is a query or else a write, without its service byte. */
struct reply_format cache_reply_format(bool query, slice_t request);

#endif
