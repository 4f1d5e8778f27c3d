/* Closes the client connections of a node that goes out of service, so that a client receives the reply to every
 * command that was executed, and none of its unanswered commands was (docs/internals/shutdown.md). */
#ifndef SYN_NODES_DOORS_CONNECTIONS_DRAIN_H
#define SYN_NODES_DOORS_CONNECTIONS_DRAIN_H

#include "nodes/doors/conn.h"

#define DRAINING_TEXT "this node is going out of service: nothing was done, ask another node"

/* The numbers of connections for which the node should not stop yet. */
struct drain_status {
    uint64_t unanswered;  /* Commands may still begin, or have begun and have no reply yet. */
    uint64_t undelivered; /* All commands have replies, but the client may not have read them. */
};

/* Takes the next step for each connection that `selects` accepts, or for all if that is NULL. Call it repeatedly from
 * `began_ms` on. */
struct drain_status doors_drain(struct node *n, uint64_t began_ms, bool (*selects)(const struct conn *c));

/* Returns what a client receives in place of `reply` while the node drains, and may make the slot silent. */
slice_t drain_filter_reply(struct conn *c, uint64_t slot, slice_t reply);

#endif
