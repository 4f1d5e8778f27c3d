/* What a node may ask of keys where replicas may lie (docs/internals/cache.md, "Without lines"). */
#ifndef SYN_NODES_CACHE_NODE_CACHE_AUTHORIZE_H
#define SYN_NODES_CACHE_NODE_CACHE_AUTHORIZE_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

/* Of each kind of entry. A kind that the table leaves out is asked for by nobody, and test_cache_may_ask says so. */
enum cache_authorization {
    CACHE_ALLOW_UNSET,
    CACHE_ALLOW_NOBODY,   /* what only a home or a leader says */
    CACHE_ALLOW_CLIENT,   /* what its clients, or its settings, may ask for */
    CACHE_ALLOW_ANY_NODE, /* the replicated state alone says what follows */
};
enum cache_authorization cache_authorization_of(uint32_t kind);

/* op: an entry as the log has it, asked for by the node whose present life is `origin`
 * (base_node/routing/request_origin.h). */
bool cache_authorize(slice_t op, uint64_t origin);

#endif
