/* The creation settings, such as GROUPS, which are fixed for the life of a cluster, and how a joining node learns
 * them. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_CREATION_SETTINGS_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_CREATION_SETTINGS_H

#include "communication/messages.h"

#include <stdbool.h>

struct node;
struct link;

/* Returns true if the peer's HELLO shows the same settings as this node's, except for how the groups are divided among
 * the services (service_layout.h). */
bool creation_layout_differs(const struct node *n, const struct peer_hello *h);

/* Given a peer whose creation settings differ, returns true if exactly one of the two nodes has no data yet, and can
 * therefore adopt the other's settings. Always returns false under PBFT, where the peer might lie. */
bool creation_settings_can_adopt(const struct node *n, const struct peer_hello *h);

/* Sends the creation settings to a peer that has no data yet, so that it can adopt them. The link is authenticated, but
 * its HELLO was not accepted because the settings differ. Does nothing if this node is the one without data. */
void creation_settings_send(struct node *n, struct link *l);

/* If `m` carries creation settings and this node has no data yet, arranges a restart with those settings (EF_STOP with
 * NODE_EXIT_RESTART) and returns true. Otherwise returns false. */
bool creation_settings_receive(struct node *n, const struct link *l, const struct peer_msg *m);

#endif
