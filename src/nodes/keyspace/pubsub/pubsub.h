/* What the rest of the node calls in pub/sub (docs/internals/pubsub.md). */
#ifndef SYN_NODES_KEYSPACE_PUBSUB_PUBSUB_H
#define SYN_NODES_KEYSPACE_PUBSUB_PUBSUB_H

#include "nodes/doors/door.h"

/* Create and free engine_node.pubsub. The connections must have been freed before it is. */
struct pubsub *pubsub_new(const struct node *n);
void pubsub_free(struct node *n);

/* Delivers the messages that have become settled. Called at the end of each turn, before output is flushed. */
void pubsub_turn(struct node *n);

/* Sends all subscriber counts on each new link, and the latest changes on the others. */
void pubsub_report_subscribers(struct node *n);

/* Returns true if pubsub_turn() has left messages for the next turn. */
bool pubsub_has_pending_work(const struct node *n);

/* Handles timeouts. Called about ten times a second. */
void pubsub_cron(struct node *n);

/* Handles the payload of a PEER_PUBSUB message. */
void pubsub_on_peer(struct node *n, struct node_peer *from, slice_t payload);

/* Called after each run of entries that the replica has applied, other than those that are replayed at start-up. */
void pubsub_entries_applied(struct node *n, struct node_group *g);

/* Called when a replica is removed, or skips entries by installing a snapshot. */
void pubsub_replica_reset(struct node *n, struct node_group *g);

extern const struct command_table subscribe_rows;

#endif
