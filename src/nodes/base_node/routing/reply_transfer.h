/* Carries a reply that is too long for one frame to the node that made the request (docs/internals/engine.md, "Long
 * replies"). Services do not notice this: they send and receive whole replies.
 *
 * The sender keeps the reply and offers it. The receiver pulls one offered reply at a time, in pieces, so that other
 * messages pass in between and it takes no more than its clients have room for. Nothing here is replicated. If a
 * transfer breaks off, the request is resent like any other whose reply was lost. */
#ifndef SYN_NODES_BASE_NODE_ROUTING_REPLY_TRANSFER_H
#define SYN_NODES_BASE_NODE_ROUTING_REPLY_TRANSFER_H

#include "communication/messages.h"
#include "utils/list.h"

struct node;
struct node_peer;
struct request;

struct reply_transfers {
    struct list outgoing, incoming; /* oldest first */
    uint64_t last_id;
    uint64_t progress_ms; /* when the first incoming transfer last advanced, or waited for this node's clients */
    uint64_t check_ms;    /* when reply_transfers_timers() next has work */
};

void reply_transfers_init(struct reply_transfers *all);
void reply_transfers_fini(struct reply_transfers *all);

/* Keeps a copy of the reply and offers it to the peer, which must be linked. */
void reply_transfer_begin(struct node *n, struct node_peer *to, const struct peer_forward_reply *reply);

/* Handles a message with the status FORWARD_OFFER, FORWARD_PULL or FORWARD_PIECE. */
void reply_transfer_receive(struct node *n, struct node_peer *from, const struct peer_forward_reply *message);

/* Returns true if the node `to`, which is 0 for this one, has taken enough of its earlier replies to be sent another
 * long one. */
bool reply_transfers_have_room(const struct node *n, node_id_t to);

/* Returns true if the request must not time out yet, because transfers are advancing, and either one of them is its
 * reply or the leader is holding it back until they end. */
bool reply_transfers_delay(const struct node *n, const struct request *r);

/* Frees abandoned transfers and resumes waiting ones. It must be called at `check_ms`. */
void reply_transfers_timers(struct node *n);

#endif
