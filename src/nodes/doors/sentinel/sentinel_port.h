/* SENTINEL_PORT, on which a node acts only as a Redis Sentinel, and the addresses in a sentinel's replies. */
#ifndef SYN_NODES_DOORS_SENTINEL_SENTINEL_PORT_H
#define SYN_NODES_DOORS_SENTINEL_SENTINEL_PORT_H

#include "nodes/base_node/peers/announced_address.h"
#include "nodes/doors/door.h"

/* Returns true if a Redis Sentinel has a command of this name. The port treats all others as unknown. */
bool sentinel_port_knows(slice_t name);

/* Runs a command that arrived on SENTINEL_PORT, in place of call_run(). */
void sentinel_port_run(struct call *c);

/* Returns the port on which `asker` should use a peer as a sentinel, which is of the kind that it uses here. Returns 0
 * if the peer has no such port. */
uint16_t sentinel_port_for(const struct node *n, const struct node_peer *p, const struct conn *asker);

/* Publishes +switch-master to this node's subscribers, each with the addresses that it can reach. NULL stands for this
 * node. */
void sentinel_publish_switch(struct node *n, const struct node_peer *from, const struct node_peer *to);

/* Publishes +elected-leader, with which Redis Sentinel begins the failover of the master `from`. */
void sentinel_publish_failover(struct node *n, const struct node_peer *from);

/* Makes this node's StackExchange.Redis clients examine their servers again. Does nothing without SENTINEL_PORT. */
void sentinel_publish_reconfigure(struct node *n);

/* Writes the reply to SENTINEL MASTER (cmd_sentinel.c). */
void sentinel_put_master(struct call *c);

#endif
