/* Writes this node's settings for the ceiling (replicated/engine/ceiling.h) to the logs of the groups. */
#ifndef SYN_NODES_KEYSPACE_HOST_CEILING_VOTES_H
#define SYN_NODES_KEYSPACE_HOST_CEILING_VOTES_H

#include "nodes/keyspace/host/node_execution.h"
#include "nodes/replicated/engine/ceiling.h"

/* Returns true if this node has yet to write its settings to the group's log. Scripts should wait for that. */
bool ceiling_vote_is_due(const struct node *n, const struct node_group *g);

/* Submits the votes that are due. */
void ceiling_update(struct node *n);

/* Returns the newest rules that this node has seen, or NULL if it has no replica. */
const struct script_rules *ceiling_known_rules(const struct node *n);

#endif
