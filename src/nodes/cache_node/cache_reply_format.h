/* What an answer about the cache looks like when it is one (base_node/routing/reply.h). */
#ifndef SYN_NODES_CACHE_NODE_CACHE_REPLY_FORMAT_H
#define SYN_NODES_CACHE_NODE_CACHE_REPLY_FORMAT_H

#include "nodes/base_node/routing/reply.h"

struct reply_format cache_reply_format(bool query, slice_t asked); /* asked: without the service byte */

#endif
