/* Functions of access_service.c that the node reaches through service_calls.h, which says when each is called. */
#ifndef SYN_NODES_ACCESS_ACCESS_SERVICE_H
#define SYN_NODES_ACCESS_ACCESS_SERVICE_H

#include "nodes/service.h"

/* Puts a changed user table into effect on this node, and sends it to the peers that wait for it. */
void access_turn(struct node *n);

/* Keeps this node's copy of the user table up to date. Loads ACL_FILE into a cluster that has no users. */
void access_cron(struct node *n);

/* Drops the peer's pending request for the next user table, if it has one. */
void access_forget_peer(struct node *n, node_id_t peer);

#endif
