/* Decides which lock operations a node may submit under PBFT, where nodes are not trusted (docs/internals/locks.md). */
#ifndef SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_AUTHORIZE_H
#define SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_AUTHORIZE_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

/* The condition under which a node may submit a kind of operation. A kind that is missing from the table in
 * lock_authorize.c is always refused, and tests/locks/test_lock_authorize.c reports the omission. */
enum lock_authorization {
    LOCK_ALLOW_UNSET,
    LOCK_ALLOW_NOBODY,      /* never: only a Raft leader or another group issues it */
    LOCK_ALLOW_CLIENT,      /* any node: a client could request it, or it affects no other node */
    LOCK_ALLOW_OWN_ORIGIN,  /* only about a request of the node's current process */
    LOCK_ALLOW_PAST_ORIGIN, /* only about an earlier process of the same node */
    LOCK_ALLOW_EMPTY,       /* no field but a horizon: the replicated state determines the effect */
};
/* Returns the condition for `kind`, an enum lock_op_kind, or LOCK_ALLOW_UNSET if the kind is unknown. */
enum lock_authorization locks_authorization_of(uint32_t kind);

/* Returns true if the encoded operation `op` may be applied. `origin` identifies the current process of the node that
 * submitted it (state_machine/request_origin.h). An operation with fields that `cluster_version` lacks is refused,
 * just as an older release refuses what it cannot decode. */
bool locks_authorize(slice_t op, uint64_t origin, uint32_t cluster_version);

#endif
