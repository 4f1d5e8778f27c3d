/* Read-only access to a node's lock state, for the simulator's checkers and for tests. */
#ifndef SYN_NODES_LOCK_MANAGER_LOCK_SIM_PROBES_H
#define SYN_NODES_LOCK_MANAGER_LOCK_SIM_PROBES_H

#include "nodes/service_ids.h"

#include <stdint.h>

struct lock_sm;
struct node;

/* Returns the lock state machine of `group`, or NULL if the node has no replica of that group. */
const struct lock_sm *node_locks(const struct node *n, uint32_t group);

#endif
