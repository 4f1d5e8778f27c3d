/* The expected formats of cache results, against which results from other nodes are validated
 * (base_node/routing/reply.h). */
#ifndef SYN_NODES_CACHE_NODE_CACHE_REPLY_FORMAT_H
#define SYN_NODES_CACHE_NODE_CACHE_REPLY_FORMAT_H

#include "nodes/base_node/routing/reply.h"

struct home;

/* Returns the format of the result of `request`, which is given without its leading service ID. `query` is true for a
 * read and false for a write. */
struct reply_format cache_reply_format(bool query, slice_t request);

/* Appends the result of a gateway's UNFILL entry `op`, which has the number of the key's copies in the directory. Call
 * it before the home invalidates them. */
void cache_put_copy_count(struct buf *out, struct home *home, slice_t op);

/* Returns that number as a RESP integer. It is 0 if the result has none, as under PBFT. */
slice_t cache_get_copy_count(slice_t result);

#endif
