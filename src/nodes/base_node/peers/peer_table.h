/* The table of nodes that this node must be able to reach: the members, and former members that are still in the
 * configuration of a hosted group. */
#ifndef SYN_NODES_BASE_NODE_PEERS_PEER_TABLE_H
#define SYN_NODES_BASE_NODE_PEERS_PEER_TABLE_H

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;
struct node_peer;

/* Returns a free slot in node.peers, evicting an unneeded peer if the table is full. Returns NULL if no slot can be
 * freed. */
struct node_peer *peers_alloc_slot(struct node *n);

/* Closes the links to peers that have long been unneeded, and frees their slots. It also runs the periodic checks of
 * the replication factor, node types and log block counts. Calls are rate-limited internally. */
void peers_duty(struct node *n);

/* Returns the number of members to which this node is linked, counting itself unless it is a gateway. */
uint32_t members_linked(const struct node *n);

/* Returns how many members make a quorum: a majority under Raft, and all but f under PBFT. */
uint32_t members_quorum(const struct node *n);

/* Returns true if this node is linked to no majority of the nodes that should host the group. */
bool group_is_unreachable(struct node *n, uint32_t group);

/* Returns true if this node lacks a quorum although its replica's role does not show it. A Raft leader steps down
 * without a quorum, but a PBFT replica keeps its view. */
bool node_is_stalled(const struct node *n);

/* Returns true if this node is the one that exports the group's shared metrics: its Raft leader, or a PBFT primary that
 * is linked to a quorum. A primary that is cut off keeps its role, although the others choose a new one. */
bool group_is_acting_leader(const struct node *n, const struct node_group *g);

#endif
