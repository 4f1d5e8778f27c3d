/* Admits a member only if its release supports CLUSTER_VERSION_FLOOR (docs/internals/wire.md, "Versions").
 *
 * HELLO does not show the release. After it, the peer therefore counts as unlinked until its ADMIN_VERSION has arrived,
 * so that an older release gets no entry, vote or member list from this node. */
#ifndef SYN_NODES_BASE_NODE_PEERS_VERSION_EXCHANGE_H
#define SYN_NODES_BASE_NODE_PEERS_VERSION_EXCHANGE_H

#include "communication/messages.h"

struct node;
struct link;
struct node_peer;

/* What this node remembers about the links to one peer that it has not admitted. */
struct version_exchange {
    uint64_t paused_until_ms; /* No link with the peer is opened or accepted before this time. */
    uint64_t log_ms;          /* The refusal is logged again from this time on. */
    uint32_t unreported;      /* The number of links in a row that began without a report. */
    bool has_answered;        /* This node has answered the peer's request for its report on the current link. */
};

/* Sends the first message on the peer's link, whose HELLO has just been accepted. */
void version_exchange_begin(struct node *n, struct node_peer *p);

/* Handles a message on a link whose peer is not admitted yet. It may admit the peer, or close the link. */
void version_exchange_receive(struct node *n, struct link *l, struct node_peer *p, const struct peer_msg *m);

/* Closes the link of a peer whose release is too old, and logs what to do. */
void version_exchange_refuse(struct node *n, struct link *l, struct node_peer *p);

#endif
