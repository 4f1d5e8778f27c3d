/* Decides which messages of a linked peer are believed, and passes those to their handlers. */
#ifndef SYN_NODES_BASE_NODE_PEERS_PEER_MESSAGES_H
#define SYN_NODES_BASE_NODE_PEERS_PEER_MESSAGES_H

#include "nodes/node_state.h"

/* Implements fault_model.receive under Raft, where a peer may speak for a whole group. */
void peer_receive_trusted(struct node *n, struct node_peer *p, const struct peer_msg *m);

/* Implements fault_model.receive under PBFT, where a peer speaks only for itself. Each node proposes its own requests,
 * and learns their results and everything else about the group from its own replica. */
void peer_receive_untrusted(struct node *n, struct node_peer *p, const struct peer_msg *m);

#endif
