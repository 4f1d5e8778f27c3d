/* Keeps each chain of a node's writes to a group (enum write_chain) in order when some of them have to be resent.
 *
 * The method is go-back-N. After a node has refused such a write, it refuses the later ones on that link too. The
 * sender waits for these refusals, and then resends all of the writes, oldest first.
 *
 * A lock's waiter is in its chain until the leader reports that it has its place. It must still be resent together
 * with the chain, because the leader takes any older write as a sign that the sender has gone back. */
#ifndef SYN_NODES_BASE_NODE_ROUTING_WRITE_ORDER_H
#define SYN_NODES_BASE_NODE_ROUTING_WRITE_ORDER_H

#include "nodes/base_node/links.h"
#include "nodes/base_node/requests.h"

/* Puts a request that is being submitted into its chain, if it has one. */
void write_order_enter(struct node *n, struct request *r);

/* Calls `resend` for the group's requests, or only for the parked ones, oldest first. Those that wait and belong to no
 * chain come last. */
void write_order_resend(struct node *n, const struct node_group *g, bool only_parked,
                        void (*resend)(struct node *n, struct request *r));

/* Returns true if `r` must be parked, because it could overtake an earlier write if it went to node `to` now. Behind a
 * parked write that awaits room at the leader, `r` then awaits room too. */
bool write_order_holds(const struct node *n, struct request *r, node_id_t to);

/* Returns true while a request is parked, or one that does not block has been resent and is unanswered. */
bool write_order_is_retrying(const struct node *n);

/* Returns a bit for each chain in which a parked write is followed by one that is still unanswered. */
uint8_t write_order_waiting_chains(const struct node_group *g);

/* Returns true if the forwarded write `f` must be refused, because an earlier one was and has not been resent. */
bool write_order_refuses(struct node *n, const struct node_peer *p, const struct peer_forward *f);

/* Records that this node has refused `f`, and that its sender may resend it. */
void write_order_refused(struct node *n, const struct node_peer *p, const struct peer_forward *f);

#endif
