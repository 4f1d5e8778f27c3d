/* The settings that are fixed for the life of a cluster, and how a node that joins learns them. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_CREATION_SETTINGS_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_CREATION_SETTINGS_H

#include "communication/messages.h"

#include <stdbool.h>

struct node;
struct link;

/* The same settings, but its groups are divided otherwise among services (service_layout.h). */
bool creation_layout_differs(const struct node *n, const struct peer_hello *h);
/* Other settings than ours, but one of the two has nothing yet and can take the other's. */
bool creation_settings_can_adopt(const struct node *n, const struct peer_hello *h);
/* Over a link that is proven and not accepted: tells an empty node how the cluster was created. */
void creation_settings_send(struct node *n, struct link *l);
/* An empty node hears it. True: it was that message; the process starts again with these settings (EF_STOP,
 * NODE_EXIT_RESTART). */
bool creation_settings_receive(struct node *n, const struct link *l, const struct peer_msg *m);

#endif
