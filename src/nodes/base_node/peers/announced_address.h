/* The addresses that Sentinel drivers are given for each node. Behind NAT, or from another DNS domain, they differ from
 * those that the nodes use among themselves. A node reports its own to each peer when their link opens. */
#ifndef SYN_NODES_BASE_NODE_PEERS_ANNOUNCED_ADDRESS_H
#define SYN_NODES_BASE_NODE_PEERS_ANNOUNCED_ADDRESS_H

#include "utils/buf.h"

struct node;
struct node_peer;

struct client_address {
    const char *host; /* points into the node or the peer */
    uint16_t resp_port;
    uint16_t sentinel_port; /* 0 if the node has no SENTINEL_PORT */
};

/* Returns where a client reaches a peer, or this node if `p` is NULL. For a `direct` client (conn.direct), the
 * ANNOUNCE_ settings are ignored. */
struct client_address announced_address(const struct node *n, const struct node_peer *p, bool direct);

/* Appends this node's settings to its version report (cluster_version_send). */
void announced_address_encode(const struct node *n, struct buf *op);

/* Reads a peer's settings from its version report. If they are absent or malformed, they count as not set. */
void announced_address_decode(struct node_peer *p, struct reader *r);

/* These store and restore all of a peer's addresses, so that a node that restarts while it is cut off can send drivers
 * there. Loading returns false if the bytes are malformed. */
void announced_address_save(const struct node_peer *p, struct buf *out);
bool announced_address_load(struct node_peer *p, slice_t saved);

#endif
