/* The settings that are fixed for the life of a cluster, and how a node that joins learns them. */
#ifndef SYN_NODES_BASE_NODE_CREATED_H
#define SYN_NODES_BASE_NODE_CREATED_H

#include "communication/messages.h"

#include <stdbool.h>

struct node;
struct link;

/* The same settings, but its groups are divided otherwise among services (served.h). */
bool created_is_divided(const struct node *n, const struct peer_hello *h);
/* Other settings than ours, but one of the two has nothing yet and can take the other's. */
bool created_may_learn(const struct node *n, const struct peer_hello *h);
/* Over a link that is proven and not accepted: tells an empty node how the cluster was created. */
void created_teach(struct node *n, struct link *l);
/* An empty node hears it. True: it was that message; the process starts again with these settings (EF_STOP,
 * NODE_EXIT_LEARNED). */
bool created_told(struct node *n, const struct link *l, const struct peer_msg *m);

#endif
