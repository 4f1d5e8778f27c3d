/* Lets an empty node ask the addresses in its CLUSTER_NODES who the members are, because names and numbers that it has
 * derived from that list may not be the cluster's (docs/settings.md, "Names of nodes").
 *
 * A query is a link of its own, which the driver dials as MEMBER_QUERY_QUESTION. Both ends authenticate as members do,
 * but by name, and neither becomes the other's peer. The member then sends ADMIN_MEMBERS. If that list corrects the
 * asking node's, the node stops with NODE_EXIT_RESTART and the message. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_MEMBER_QUERY_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_MEMBER_QUERY_H

#include "nodes/base_node/gateways/gateway_search.h"

/* The values of `to` in the two ends' HELLOs. They differ, so that an answer cannot be replayed as a question. */
#define MEMBER_QUERY_QUESTION SEED_ID_MIN
#define MEMBER_QUERY_ANSWER (SEED_ID_MIN + 1)
/* The number of a node that runs only to ask, and stops at any answer. It exceeds all members', so it dials no peer. */
#define MEMBER_QUERY_SELF (SEED_ID_MIN - 1)

/* Returns true if the node has never belonged to a cluster and has no link, so that its identity may still change. */
bool member_query_is_needed(const struct node *n);

/* Handles a message on either end of a query's link. */
void member_query_receive(struct node *n, struct link *l, const struct peer_msg *m);

/* Decodes the list in an answer, and returns its length, or 0 if the message is not a valid answer. */
uint32_t member_query_decode(slice_t message, struct node_member list[NODE_MEMBERS_MAX]);

/* Returns the member of `list` that an entry of CLUSTER_NODES stands for: the one at its address, else the one that is
 * named after its host, else the one with its name. Returns NULL if there is none. */
const struct node_member *member_query_match(const struct node_member *entry, const struct node_member *list,
                                             uint32_t count);

#endif
