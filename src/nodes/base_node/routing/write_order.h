/* Keeps each chain of a node's writes to a group (enum write_chain) in order when some of them have to be resent.
 *
 * The method is go-back-N. After a node has refused such a write, it refuses the later ones on that link too. The
 * sender waits for these refusals, and then resends all of the writes, oldest first. */
#ifndef SYN_NODES_BASE_NODE_ROUTING_WRITE_ORDER_H
#define SYN_NODES_BASE_NODE_ROUTING_WRITE_ORDER_H

#include "nodes/base_node/links.h"
#include "nodes/base_node/requests.h"

/* Returns true if `r` must be parked, because it could overtake an earlier write if it went to node `to` now. */
bool write_order_holds(const struct node *n, const struct request *r, node_id_t to);

/* Returns a bit for each chain in which a parked write is followed by one that is still unanswered. */
uint8_t write_order_waiting_chains(const struct node_group *g);

/* Returns true if the forwarded write `f` must be refused, because an earlier one was and has not been resent. */
bool write_order_refuses(struct node *n, const struct node_peer *p, const struct peer_forward *f);

/* Records that this node has refused `f`, and that its sender may resend it. */
void write_order_refused(struct node *n, const struct node_peer *p, const struct peer_forward *f);

#endif
