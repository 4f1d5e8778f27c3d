/* Keeps a node from sending the same writes again and again to a leader that cannot take them (docs/internals/wire.md,
 * "Busy leaders"). The sender keeps them, asks the leader how many bytes it has room for, and sends no more. */
#ifndef SYN_NODES_BASE_NODE_ROUTING_BACKOFF_H
#define SYN_NODES_BASE_NODE_ROUTING_BACKOFF_H

#include "nodes/base_node/requests.h"

/* A sender's state for one group. The two ends are values of `sent_bytes`, so a late or repeated answer from the leader
 * offers no room twice. */
struct backoff {
    uint64_t sent_bytes;  /* The total size of the writes that were sent after waiting for room. */
    uint64_t log_end;     /* The leader's log has room for writes that end at or before this. */
    uint64_t memory_end;  /* The leader's memory and pace allow appends that begin before this. */
    uint64_t spare_bytes; /* What writes that were sent at most once have left over for third attempts. */
    uint64_t ask_ms;      /* The earliest time of the next question. */
    bool is_answered;     /* Both ends come from a leader that is ready, so only its load can hold a write back. */
};

/* Returns true if this node, which leads the group, is too busy for the write. */
bool backoff_is_busy(struct node *n, const struct node_group *g, slice_t payload);

/* Forgets the leader's room, after it has refused a write or has been replaced. */
void backoff_forget_room(struct backoff *b);

/* Records that `r` is being sent, or proposed by this node. */
void backoff_on_send(struct request *r);

/* Records that the leader, which may be this node, has refused `r` with this status. */
void backoff_on_refusal(struct node *n, struct request *r, enum forward_status status);

/* Returns FORWARD_OK if `r`, which awaits room, may go to node `to` now. Otherwise it may ask that node for room, and
 * returns FORWARD_BUSY if the write has met a busy leader, or FORWARD_NOT_READY. */
enum forward_status backoff_admit(struct node *n, struct request *r, node_id_t to);

/* Records that `r` has ended. */
void backoff_request_ended(struct node *n, const struct request *r);

/* Handles ADMIN_ROOM, which is a sender's question or a leader's answer. Returns false if it is malformed. */
bool backoff_receive(struct node *n, struct node_peer *p, struct reader *r);

#endif
