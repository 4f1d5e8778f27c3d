/* Failover for client libraries ("drivers") that use Redis Sentinel. Every node acts as a sentinel, and all of them
 * name the same master (docs/internals/sentinel.md). */
#ifndef SYN_NODES_DOORS_SENTINEL_SENTINEL_H
#define SYN_NODES_DOORS_SENTINEL_SENTINEL_H

#include "nodes/doors/door.h"

/* The default name of the master. It is the one in Redis' own sentinel.conf, and in the examples of most drivers. */
#define SENTINEL_MASTER "mymaster"

/* Returns the failover state of a node that has never been ready. The caller releases it with free(). */
struct sentinel *sentinel_new(void);

/* Returns true if drivers should use this node: it is ready, or its disk is full and no other node is known to be
 * better off. It then also marks the node as up, so that a driver that connects because of this result is disconnected
 * if the node fails. */
bool sentinel_serves(struct node *n);

/* Returns true if ROLE, INFO and HELLO should report this node as a master: while it is ready, and afterwards for as
 * long as an election may take. */
bool sentinel_is_master(struct node *n);

struct sentinel_answer {
    node_id_t master; /* It is 0 if this node can name none. */
    bool confirmed;   /* Otherwise this node is cut off, and predicts the choice of the others. */
};

/* Returns the node to which this connection's driver should be sent. Call it before sentinel_note_client(). */
struct sentinel_answer sentinel_find_master(struct node *n, const struct conn *c);

/* Returns true if this connection's handshake must fail, because its host has asked for the master and this node cannot
 * name one reliably. Nothing else makes Lettuce try its next sentinel. */
bool sentinel_turns_away(struct node *n, const struct conn *c);

/* Records that a connection uses this node as a sentinel, and notifies the master. A driver opens separate "data
 * connections" for its commands, so connections from the same host soon afterwards are taken to be those. */
void sentinel_note_client(struct node *n, struct conn *c);

/* Decides whether a new connection counts as the data connection of a Sentinel driver. */
void sentinel_conn_opened(struct node *n, struct conn *c);

/* Does nothing unless the connection has subscribed to Sentinel events. Records the subscriber's host as
 * sentinel_note_client() does, closes the connection if this node does not report itself as a master, and schedules the
 * next check. */
void sentinel_check_subscriber(struct node *n, struct conn *c);

#endif
