/* The handshake between a gateway and a member (docs/internals/gateway.md, "Links").
 *
 * It is the members' exchange of HELLOs, under GATEWAY_SECRET. A gateway's HELLO has the newest cluster version that it
 * supports in place of an incarnation, and `to` is 0 if it only asks a seed for the cluster's description. */
#ifndef SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_HELLO_H
#define SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_HELLO_H

#include "nodes/base_node/links.h"

/* The u8 that follows ADMIN_GATEWAY_REFUSED. A gateway has its own text for each, because the sender is not trusted. */
enum gateway_refusal {
    GATEWAY_ADMITTED,
    GATEWAY_TOO_EARLY,
    GATEWAY_UNDER_PBFT,
    GATEWAY_WRITE_BACK,
    GATEWAY_OLD_CLUSTER,
    GATEWAY_OLD_PROGRAM,
    GATEWAY_MEMBER_LACKS_SECRET,
    GATEWAY_LACKS_SECRET,
    GATEWAY_ID_TAKEN,
    GATEWAY_TABLE_FULL,
    GATEWAY_REFUSALS
};

#define GATEWAY_OLD_CLUSTER_TEXT "the member's release or cluster version is too old: upgrade the cluster first"

static inline uint32_t gateway_hello_version(const struct peer_hello *h)
{
    return (uint32_t)h->incarnation;
}

/* Handles a message at either end of a gateway's link, during the handshake or after it. It may close the link. */
void gateway_link_receive(struct node *n, struct link *l, const struct peer_msg *m);

/* Closes a gateway's link, and returns true, if it was admitted without GATEWAY_SECRET and the cluster has users now.
 */
bool gateway_link_is_barred(struct node *n, struct node_peer *p);

#endif
