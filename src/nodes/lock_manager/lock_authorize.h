/* What a node may ask of the locks where replicas may lie (docs/internals/locks.md, "Where replicas may lie"). */
#ifndef SYN_NODES_LOCK_MANAGER_LOCK_AUTHORIZE_H
#define SYN_NODES_LOCK_MANAGER_LOCK_AUTHORIZE_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

/* Of each kind of operation. A kind that the table leaves out is asked for by nobody, and test_may_ask says so. */
enum lock_authorization {
    LOCK_ALLOW_UNSET,
    LOCK_ALLOW_NOBODY,      /* what only a leader says, or one group to another */
    LOCK_ALLOW_CLIENT,      /* what its clients may ask for, or what is about nobody else */
    LOCK_ALLOW_OWN_ORIGIN,  /* about a request of its present life */
    LOCK_ALLOW_PAST_ORIGIN, /* about an earlier life of its own */
    LOCK_ALLOW_EMPTY,       /* with nothing in it: the replicated state says what follows */
};
enum lock_authorization locks_authorization_of(uint32_t kind);

/* op: an operation as the log has it, asked for by the node whose present life is `origin`
 * (base_node/routing/request_origin.h). What cluster version `rules` does not have is refused, as an older program
 * refuses what it cannot decode. */
bool locks_authorize(slice_t op, uint64_t origin, uint32_t cluster_version);

#endif
