/* Whom this node must be able to reach: the members, and who is none any more but still in a group of ours. */
#ifndef SYN_NODES_BASE_NODE_PEERS_PEER_TABLE_H
#define SYN_NODES_BASE_NODE_PEERS_PEER_TABLE_H

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_peer;

/* A free place for one more peer; NULL: all are needed. */
struct node_peer *peers_alloc_slot(struct node *n);
/* Now and then: closes the links to peers that are not needed any more, and forgets them. */
void peers_duty(struct node *n);
/* Members that this node is linked with, itself among them. */
uint32_t members_linked(const struct node *n);
uint32_t members_quorum(const struct node *n); /* of them, for anything to be done */

#endif
