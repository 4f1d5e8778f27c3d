/* Lets a follower store and acknowledge new entries before it applies older ones
 * (docs/internals/event-loop.md, "Batching").
 *
 * Under load, a follower learns that a batch is committed from the append that carries the next one. Clients wait for
 * its acknowledgement of the new batch, and usually not for its applying of the old one. */
#ifndef SYN_NODES_BASE_NODE_REPLICA_APPLY_DELAY_H
#define SYN_NODES_BASE_NODE_REPLICA_APPLY_DELAY_H

#include "nodes/base_node/groups.h"

/* Returns true if the group's committed entries should not be applied in this turn. It must be called once in every
 * turn that processes the group. A delay lasts for one turn, and on a quick disk also for one log write or 2 ms. */
bool apply_is_delayed(const struct node *n, struct node_group *g);

/* Returns the time at which the group must be processed again because of a delay, or UINT64_MAX if there is none. */
uint64_t apply_delay_deadline_ms(const struct node *n, const struct node_group *g);

#endif
