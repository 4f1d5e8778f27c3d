/* The expected formats of cache results, against which results from other nodes are validated
 * (base_node/routing/reply.h). */
#ifndef SYN_NODES_CACHE_NODE_CACHE_REPLY_FORMAT_H
#define SYN_NODES_CACHE_NODE_CACHE_REPLY_FORMAT_H

#include "nodes/base_node/routing/reply.h"

/* Returns the format of the result of `request`, which is given without its leading service ID. `query` is true for a
 * read and false for a write. */
struct reply_format cache_reply_format(bool query, slice_t request);

#endif
