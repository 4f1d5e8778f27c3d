/* Detects and repairs an "old copy": a data directory that was put back to an earlier state, so that its node has
 * forgotten votes and entries that it had acknowledged. */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_OLD_COPY_H
#define SYN_NODES_BASE_NODE_RECOVERY_OLD_COPY_H

#include "communication/messages.h"

#include <stdbool.h>

struct node;
struct node_group;
struct node_peer;
struct link;
struct reader;

/* Returns true if the HELLO comes from an old copy, because this node has seen a later start of the same data
 * directory. */
bool old_copy_detect(const struct node_peer *p, const struct peer_hello *h);

/* Remembers the peer's present directory if the accepted HELLO names another one. A copy of it that repeated a start
 * count would also repeat request IDs. */
void old_copy_remember_disk(const struct node *n, struct node_peer *p, const struct peer_hello *h);

/* Adds this node's count of durable log blocks to the peer's frame, if the count has changed. A node that later starts
 * with fewer blocks than it has reported is an old copy. */
void old_copy_send_blocks(struct node *n, struct node_peer *p);
/* Records the count of durable log blocks that a peer has reported. */
void old_copy_on_blocks(struct node_peer *p, uint64_t blocks);

/* Schedules a write of the cluster metadata if the peer's latest count of durable log blocks is not stored yet. The
 * count is compared with the one that the peer reports after a restart. */
void old_copy_on_link_down(struct node *n, const struct node_peer *p);

/* Stores the peers' counts of durable log blocks once a minute. They are normally stored when a link goes down, but all
 * nodes may lose power before any of them sees that happen. */
void old_copy_persist_blocks(struct node *n);

/* Notifies the peer that it runs on an old copy, over a link whose HELLO was not accepted. Nothing else is sent on that
 * link. */
void old_copy_refuse(struct node *n, struct link *l, const struct node_peer *p, uint64_t disk);

/* Notifies a linked peer that it runs on an old copy, and logs an error. */
void old_copy_notify(struct node *n, struct node_peer *p);

/* On a leader, sends the old-copy notice to followers that have lost entries that they had acknowledged. */
void old_copy_duty(struct node *n, struct node_group *g);

/* Handles a notice that this node runs on an old copy. The node gives its data directory a new ID, and rejoins every
 * group as if it had lost its disk. */
void old_copy_on_notice(struct node *n, struct reader *r);

/* Closes all links if the data directory's ID has changed, so that peers learn the new ID from HELLO. Called in every
 * turn. */
void old_copy_turn(struct node *n);

#endif
