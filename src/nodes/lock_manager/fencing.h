/* The part of the lock service that the queue may call: the check of a fencing token. */
#ifndef SYN_NODES_LOCK_MANAGER_FENCING_H
#define SYN_NODES_LOCK_MANAGER_FENCING_H

#include "utils/slice.h"

struct node_group;

/* Returns true if the grant with fencing token `token` no longer holds `resource` and a newer token has been granted
 * for it; *newest is then the newer token. Returns false for an unknown resource. It reads only the replicated state of
 * `g`, which must have a replica on this node. */
bool locks_token_is_fenced(const struct node_group *g, slice_t resource, uint64_t token, uint64_t *newest);

#endif
