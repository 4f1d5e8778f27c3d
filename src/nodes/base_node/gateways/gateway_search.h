/* How a running gateway finds the nodes that its member list does not lead to, and notices that another cluster has
 * replaced its own (docs/internals/gateway.md, "Finding the cluster"). */
#ifndef SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_SEARCH_H
#define SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_SEARCH_H

#include "nodes/base_node/gateways/cluster_description.h"
#include "nodes/base_node/gateways/gateway_table.h"

/* Any node may answer at a seed's address, so the seeds are dialled under IDs that no node has. */
#define SEED_ID_MIN (GATEWAY_ID_MIN - NODE_MEMBERS_MAX)

static inline bool id_is_seed(node_id_t id)
{
    return id >= SEED_ID_MIN && id < GATEWAY_ID_MIN;
}

struct gateway_search {
    struct seed_state {
        bool is_asked;           /* It is being dialled, or has a link. */
        bool is_foreign;         /* Another cluster has admitted the gateway there since lost_ms. */
        struct node_member node; /* The node that has last authenticated there, with the seed's address. */
    } seeds[NODE_MEMBERS_MAX];
    uint64_t lost_ms;   /* Since when nothing has shown that the cluster exists, or 0. */
    uint64_t ask_ms;    /* When the seeds are asked next; 0 while there is no reason to. */
    uint64_t review_ms; /* When the next member's addresses are tried. */
    uint32_t reviewed;  /* The index in node.peers of the last such member. */
};

/* Adopts a description's member list if it is newer, and the addresses of the nodes that the gateway lacks or cannot
 * reach. Returns false if the description is malformed. */
bool gateway_learn_nodes(struct node *n, const struct cluster_description *d);

/* These handle the authenticated HELLO on a link to a seed, and the message that follows it, which ends the link. */
void gateway_seed_link_up(struct node *n, struct link *l, const struct peer_hello *h);
void gateway_seed_receive(struct node *n, struct link *l, const struct peer_msg *m);

/* Records that a dial has failed or a link has ended. It does nothing unless `peer` stands for a seed. */
void gateway_seed_link_down(struct node *n, node_id_t peer);

/* Keeps the removed members that may still lead, and asks the seeds while the cluster does not serve. */
void gateway_search_duty(struct node *n);

#endif
