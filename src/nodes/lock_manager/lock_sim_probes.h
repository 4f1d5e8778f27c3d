/* Read-only access to a node's lock state, for the simulator's checkers and for tests. */
#ifndef SYN_NODES_LOCK_MANAGER_LOCK_SIM_PROBES_H
#define SYN_NODES_LOCK_MANAGER_LOCK_SIM_PROBES_H

#include <stdint.h>

/* The lock service's ID, which is the first byte of its operations (service.h). The output that its state machine
 * passes to an observer is a struct lock_out. */
enum { SERVICE_LOCKS = 1 };

struct lock_sm;
struct node;

/* Returns the lock state machine of `group`, or NULL if the node has no replica of that group. */
const struct lock_sm *node_locks(const struct node *n, uint32_t group);

#endif
