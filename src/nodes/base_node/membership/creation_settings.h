/* The creation settings, such as GROUPS, which are fixed for the life of a cluster, and how a joining node learns
 * them. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_CREATION_SETTINGS_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_CREATION_SETTINGS_H

#include "communication/messages.h"

#include <stdbool.h>

struct node;
struct link;

/* Returns true if the peer's HELLO shows the same creation settings as this node's but a different service layout
 * (service_layout.h). */
bool creation_layout_differs(const struct node *n, const struct peer_hello *h);

/* Given a peer whose creation settings differ, returns true if exactly one of the two nodes is empty and can adopt the
 * other's settings. Always returns false under PBFT. */
bool creation_settings_can_adopt(const struct node *n, const struct peer_hello *h);

/* Sends the creation settings to an empty peer, over a link that is authenticated but whose HELLO was not accepted.
 * Does nothing if this node is the empty one. */
void creation_settings_send(struct node *n, struct link *l);

/* If `m` carries creation settings and this node is empty, arranges a restart with them (EF_STOP with
 * NODE_EXIT_RESTART) and returns true. Otherwise returns false. */
bool creation_settings_receive(struct node *n, const struct link *l, const struct peer_msg *m);

#endif
