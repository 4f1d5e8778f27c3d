/* Requests that a leader takes (leader_admission.c). */
#ifndef SYN_NODES_BASE_NODE_ROUTING_LEADER_ADMISSION_H
#define SYN_NODES_BASE_NODE_ROUTING_LEADER_ADMISSION_H

#include "nodes/base_node/groups.h"
#include "nodes/base_node/links.h"

/* A write that this leader was asked for: by node `from` under its number seq; from is 0 for this node itself. The
 * payload is not empty. OK: its answer comes when it is applied. */
enum forward_status route_take(struct node *n, struct node_group *g, node_id_t from, uint64_t seq, slice_t payload);
void route_on_forward(struct node *n, struct node_peer *p, const struct peer_forward *f);

#endif
