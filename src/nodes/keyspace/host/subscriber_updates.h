/* Brings a group's replicated subscriber counts (subscriber_table.h) up to date before scripts run
 * (docs/internals/pubsub.md, "Counts for scripts"). */
#ifndef SYN_NODES_KEYSPACE_HOST_SUBSCRIBER_UPDATES_H
#define SYN_NODES_KEYSPACE_HOST_SUBSCRIBER_UPDATES_H

#include "nodes/node_state.h"

/* Proposes the changes of subscriptions that the group's log lacks. Returns false if the log has no room for all of
 * them yet, in which case no script may be proposed. */
bool subscriber_updates_propose(struct node *n, struct node_group *g);

#endif
