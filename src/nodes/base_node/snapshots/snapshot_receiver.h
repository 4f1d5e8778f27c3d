/* Receives a snapshot from a Raft leader, and loads it (docs/internals/disk.md, "A snapshot on its way to a peer"). */
#ifndef SYN_NODES_BASE_NODE_SNAPSHOTS_SNAPSHOT_RECEIVER_H
#define SYN_NODES_BASE_NODE_SNAPSHOTS_SNAPSHOT_RECEIVER_H

#include <stdbool.h>

struct event;
struct node;
struct node_group;

/* Does one turn's work: takes a chunk that the leader has sent, advances the transfer or the loading, and abandons a
 * transfer that is of no use any more. */
void snapshot_receiver_turn(struct node *n, struct node_group *g);

/* Handles EV_SNAP_WRITTEN for the snapshot in progress. Returns false if that is not a received one. */
bool snapshot_receiver_on_written(struct node *n, struct node_group *g, const struct event *ev);

/* Handles EV_SNAP_READ, which delivers the next part of the snapshot that is being loaded. */
void snapshot_receiver_on_read(struct node *n, struct node_group *g, const struct event *ev);

/* Frees g->receiver, if there is one. The machines in g->install are left to the caller. */
void snapshot_receiver_free(struct node_group *g);

#endif
