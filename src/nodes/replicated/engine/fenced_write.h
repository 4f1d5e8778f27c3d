/* Checks the option FENCE of SET against the lock itself (docs/locks.md, "Fencing tokens"). */
#ifndef SYN_NODES_REPLICATED_ENGINE_FENCED_WRITE_H
#define SYN_NODES_REPLICATED_ENGINE_FENCED_WRITE_H

#include "nodes/replicated/engine/execution.h"

/* Returns true if the execution's group has the lock `resource` of `database`, and that lock has passed from the holder
 * of `token` to a newer one, whose token is then stored in *newest. `resource` has no database prefix. */
bool lock_has_passed_on(const struct execution *x, uint32_t database, slice_t resource, uint64_t token,
                        uint64_t *newest);

#endif
