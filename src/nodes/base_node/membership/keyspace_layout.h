/* The keyspace layout, KEYSPACE=single or sharded, which says whether database 0 is one group or is spread over all of
 * them. It is fixed when a cluster is created (docs/internals/architecture.md, "Groups"). */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_KEYSPACE_LAYOUT_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_KEYSPACE_LAYOUT_H

#include "communication/messages.h"

#include <stdbool.h>

struct node;
struct node_options;
struct node_peer;

/* This node's layout. */
struct keyspace_layout {
    bool single;
    uint64_t meta_seq; /* The write of the cluster metadata that stores the last change of `single`. */
};

/* What an empty node would accept as the layout of a new cluster. The values are part of BOOTSTRAP_PROPOSE. */
enum keyspace_offer { OFFER_SHARDED = 0, OFFER_EITHER = 1, OFFER_SINGLE = 2 };

/* What a peer has last reported about its layout, in HELLO or in a bootstrap proposal. */
struct peer_keyspace {
    bool single;         /* It has the single layout. */
    bool accepts_single; /* It is empty, and would bootstrap a cluster with the single layout. */
    bool in_cluster;     /* It already belongs to a cluster, so its layout is final. */
};

/* Returns the layout in a cluster's creation settings as a NAME=value line. Settings that name none are sharded. */
slice_t keyspace_layout_line(slice_t settings);

/* Gives the options the layout of the cluster that was created with `settings`. */
void keyspace_layout_inherit(struct node_options *o, slice_t settings);

/* Loads the layout from `stored_settings`, or takes it from the KEYSPACE setting if the node is empty. Called in
 * node_new after bootstrap_start, and before any state machine is created. */
void keyspace_layout_init(struct node *n, slice_t stored_settings);

/* Returns "single" or "sharded", or "pending" while the node belongs to no cluster. */
const char *keyspace_layout_name(const struct node *n);

/* Returns true if a peer's HELLO shows the same creation settings as this node's, except for the keyspace layout. */
bool keyspace_layout_differs(const struct node *n, const struct peer_hello *h);

/* Records the layout in an authenticated HELLO. An empty node adopts the layout of an existing cluster, or stops if its
 * KEYSPACE setting contradicts it. Returns true if the layouts differed and the caller must close the link, so that it
 * is opened again. Otherwise such a link is left to the peer, which needs this node's HELLO. */
bool keyspace_layout_on_hello(struct node *n, struct node_peer *p, const struct peer_hello *h);

/* Returns what this node offers in its bootstrap proposals. */
enum keyspace_offer keyspace_layout_offer(const struct node *n);

/* Switches an empty node to the single layout if all members accept it. Returns true if it has switched. */
bool keyspace_layout_negotiate(struct node *n);

/* Closes the links to peers with another layout, once this node belongs to a cluster. Such links are left from the time
 * when both nodes were empty. */
void keyspace_layout_close_links(struct node *n);

#endif
