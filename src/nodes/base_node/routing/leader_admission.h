/* The leader's side of request routing: accepts or refuses local and forwarded requests. */
#ifndef SYN_NODES_BASE_NODE_ROUTING_LEADER_ADMISSION_H
#define SYN_NODES_BASE_NODE_ROUTING_LEADER_ADMISSION_H

#include "nodes/base_node/groups.h"
#include "nodes/base_node/links.h"

/* Admits a write on the leader. It is request `seq` of node `from` (0 for this node), and `payload` must not be empty.
 * Returns FORWARD_OK if the write was accepted, in which case its reply is sent separately, normally when it is
 * applied. Any other status is the reason for a refusal. */
enum forward_status route_take(struct node *n, struct node_group *g, node_id_t from, uint64_t seq, slice_t payload);

/* Handles a write, read or admin request that peer `p` has forwarded, and sends a refusal if it cannot be accepted
 * here. */
void route_on_forward(struct node *n, struct node_peer *p, const struct peer_forward *f);

#endif
