/* Decides when a gateway reaches a member through another one (relay.h), and when it returns to the direct link. */
#ifndef SYN_NODES_BASE_NODE_GATEWAYS_LINK_CHOICE_H
#define SYN_NODES_BASE_NODE_GATEWAYS_LINK_CHOICE_H

#include "nodes/base_node/links.h"

/* The state of the choice for one member. */
struct link_choice {
    link_id_t relayed;     /* The relayed link, from the start of its handshake, or 0. */
    node_id_t via;         /* The member through which it was opened. */
    uint64_t relay_at_ms;  /* The earliest time for the next relayed link. */
    uint64_t return_at_ms; /* Until this time, the gateway stays on a relayed link. */
    uint32_t attempts;
    uint32_t short_links; /* How many direct links in a row have failed soon after they opened. */
};

/* Records that `l` has become the member's link, and logs that. */
void link_choice_on_link_up(struct node *n, struct node_peer *p, const struct link *l);

/* Records the end of a link to the member, or of an attempt. It may change the time of the next dial. */
void link_choice_on_link_down(struct node *n, struct node_peer *p, const struct link *l);

/* Opens relayed links to the members that have no link. */
void link_choice_duty(struct node *n);

#endif
