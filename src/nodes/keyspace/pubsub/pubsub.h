/* What the rest of the node calls in pub/sub (docs/internals/pubsub.md). */
#ifndef SYN_NODES_KEYSPACE_PUBSUB_PUBSUB_H
#define SYN_NODES_KEYSPACE_PUBSUB_PUBSUB_H

#include "nodes/doors/door.h"

/* The channel on which a RESP2 connection receives the invalidations of CLIENT TRACKING ... REDIRECT. */
#define TRACK_CHANNEL "__redis__:invalidate"

/* Creates and frees doors.pubsub. The connections must have been freed before it is. */
struct pubsub *pubsub_new(const struct node *n);
void pubsub_free(struct node *n);

/* Delivers the messages that have become settled. Called at the end of each turn, before output is flushed. */
void pubsub_turn(struct node *n);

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

/* --- Subscriptions (subscriptions.c) */

/* Ends all subscriptions of a connection without notifying it. */
void subscriptions_end(struct node *n, struct conn *c);

/* Returns true if the connection has subscribed to this channel by name. */
bool subscriptions_include(struct node *n, const struct conn *c, slice_t channel);

/* Returns false if the connection's user may not use one of its channels or patterns. */
bool subscriptions_are_allowed(const struct conn *c);

/* Returns how many bytes of unread messages close the connection. */
uint64_t subscriptions_output_limit(const struct conn *c);

/* Sends a message to this node's subscribers only, without the log. */
void subscriptions_publish_here(struct node *n, const char *channel, const char *payload);

/* Append this node's lines to the sections "clients" and "stats" of INFO. */
void subscriptions_info_clients(const struct node *n, struct buf *out);
void subscriptions_info_stats(const struct node *n, struct buf *out);

extern const struct command_table subscribe_rows;

#endif
