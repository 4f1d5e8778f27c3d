/* Keeps a burst on a slow link from looking like a missing leader (docs/internals/wire.md, "Slow links").
 *
 * A sender puts marks between its messages, and the receiver echoes them once its clients have room. The echoes pace a
 * leader's replies to reads and to consumers. Marks and echoes also show that data is moving. If a ping is overdue
 * meanwhile, the link has a backlog, and timeouts stop as they do for a busy leader (clocks/busy.h). Under PBFT, nodes
 * forward no requests and send none of this. */
#ifndef SYN_NODES_BASE_NODE_PEERS_LINK_FLOW_H
#define SYN_NODES_BASE_NODE_PEERS_LINK_FLOW_H

#include "nodes/base_node/links.h"

struct pending_read;

/* Counts a message that has been added to the peer's frame. Returns true if a mark now follows it, after which the
 * frame should end. */
bool link_flow_on_send(struct node *n, struct node_peer *p, size_t bytes);

/* Records that a part of a long frame has arrived. */
void link_flow_on_partial_frame(struct node *n, struct node_peer *p);

/* Returns true if a ping to the peer, which may be NULL, is overdue. */
bool link_flow_has_backlog(const struct node *n, const struct node_peer *p);

/* Handles ADMIN_FLOW. Returns false if it is malformed. */
bool link_flow_receive(struct node *n, struct node_peer *p, struct reader *r);

/* Returns true if a read must wait for room on its link, in which case its group gets a turn when there is some.
 * `held_bytes` adds up the memory of the group's reads that wait. */
bool link_flow_holds(struct node *n, struct pending_read *rd, size_t *held_bytes);

/* Counts the reply to a read, before it is sent. */
void link_flow_on_reply(struct node *n, const struct pending_read *rd, size_t bytes);

/* Returns true if the link to the node `to` has room for a reply of this class. */
bool link_flow_has_room(struct node *n, node_id_t to, enum flow_class class);

/* Counts a reply before it is sent. `delayed_ms` is when it began to wait for room, or 0. */
void link_flow_count(struct node *n, node_id_t to, enum flow_class class, size_t bytes, uint64_t delayed_ms);

/* Sends the echoes that were withheld while this node's clients had no room. */
void link_flow_send_echoes(struct node *n);

#endif
