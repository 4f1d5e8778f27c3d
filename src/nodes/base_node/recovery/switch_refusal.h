/* Words the error SEALED according to what this node knows of the switch. Replicas may know different phases, so the
 * reply of an applied entry must be SEALED_REPLY instead. */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_SWITCH_REFUSAL_H
#define SYN_NODES_BASE_NODE_RECOVERY_SWITCH_REFUSAL_H

#include "nodes/node.h"

#define SEALED_COMMITTED_TEXT                                                                                          \
    "this cluster is sealed for a switch to another one, and never serves again: nothing was done, connect to the "    \
    "new cluster"

/* Returns the RESP error for a new request. It suggests a retry only while the switch can still be abandoned. */
slice_t switch_refusal(const struct node *n);

#endif
