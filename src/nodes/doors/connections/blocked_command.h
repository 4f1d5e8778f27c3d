/* Keeps the record of a command that waits for other clients (struct blocked_command in conn.h). Pipelines, INFO and
 * everything that interrupts a wait use only this record (docs/internals/blocking.md, "Blocked commands"). */
#ifndef SYN_NODES_DOORS_CONNECTIONS_BLOCKED_COMMAND_H
#define SYN_NODES_DOORS_CONNECTIONS_BLOCKED_COMMAND_H

#include "nodes/doors/door.h"

/* The reply for UNBLOCK_ERROR. It also serves for a seal and a drain, during which conn_reply() replaces it. */
#define UNBLOCKED_REPLY SLICE_LIT("-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n")

/* Declares that the call's arguments ask it to wait. A handler does so before call_take_turn() and before it sends a
 * request. A command that runs again keeps its state. */
void call_may_block(const struct call *c, enum blocked_state state);

/* Records the call's keys for INFO. `must_exist` is true if deleting one of them ends its wait. */
void blocked_set_keys(const struct call *c, const slice_t *keys, uint32_t n_keys, bool must_exist);

/* Names the object that will fill the slot, and the function that ends its wait. An owner that goes away without
 * replying must pass NULL for both. A command that never blocks may have an owner too, to learn of UNBLOCK_CLOSED. */
void blocked_set_owner(struct node *n, struct conn *c, uint64_t slot, unblock_fn end, void *owner);

/* Records that a command has taken its place. Does nothing if it has ended or its client has gone. */
void blocked_confirm(struct node *n, conn_id_t conn, uint64_t slot);

/* Ends the wait in one slot, unless it is already ending for this reason or a stronger one. If the command has no owner
 * at present, its next owner is notified. */
void blocked_end(struct node *n, struct conn *c, uint64_t slot, enum unblock why);

/* Implements TRAIT_REPLACES_EARLIER for the command in this slot. Returns true if it has been replaced itself. */
bool blocked_replace(struct node *n, struct conn *c, uint64_t slot);

/* Ends all waits of a connection. With UNBLOCK_NONE, it only notifies the new owners of commands that are ending. */
void blocked_end_all(struct node *n, struct conn *c, enum unblock why);

/* Implements CLIENT UNBLOCK. Returns false if no command of the connection is blocked. */
bool blocked_end_oldest(struct node *n, struct conn *c, enum unblock why);

/* Records that a client has closed its sending side, and ends its waits. Some of its input may still be unread. */
void blocked_on_half_close(struct node *n, conn_id_t id);

/* Returns true if the client counts as blocked. All its commands have then taken their places, so it misses no later
 * write, and precedes the clients that block later at any node. */
bool conn_is_blocked(const struct conn *c);

/* Appends the lines of INFO that count this node's blocked clients and their keys. */
void blocked_put_info(struct node *n, struct buf *out);

#endif
