/* Failover for drivers that use Redis Sentinel (docs/internals/decisions/035-every-node-is-its-own-sentinel.md). */
#ifndef SYN_NODES_DOORS_SENTINEL_H
#define SYN_NODES_DOORS_SENTINEL_H

#include "nodes/doors/door.h"

/* The name in Redis' own sentinel.conf, and in the examples of most drivers. */
#define SENTINEL_MASTER "mymaster"

/* Returns the failover state of a node that has not served yet. The caller releases it with free(). */
struct sentinel *sentinel_new(void);

/* Returns true if the node is ready now, and records that, so that a driver that is sent here on this answer is
 * disconnected if the node fails. */
bool sentinel_serves(struct node *n);

/* Returns true if ROLE, INFO and HELLO should report this node as a master: while it is ready, and afterwards for as
 * long as an election may take. */
bool sentinel_is_master(struct node *n);

/* Records that a connection talks to this node as a sentinel. Connections that its host opens soon afterwards count as
 * the data connections of a Sentinel driver; this connection itself does not. */
void sentinel_note_client(struct node *n, struct conn *c);

/* Decides whether a new connection counts as the data connection of a Sentinel driver. */
void sentinel_conn_opened(struct node *n, struct conn *c);

/* If the connection has subscribed to Sentinel events: records its host, closes it if this node is no master, and asks
 * for doors_timers to run in time for the next check. */
void sentinel_check_subscriber(struct node *n, struct conn *c);

/* Sends an event to every connection that has subscribed to the channel, by name or by pattern. */
void sentinel_publish(struct node *n, const char *channel, const char *payload);

#endif
