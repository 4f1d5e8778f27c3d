/* Decides which commands of a pipeline may be in flight together (pipeline_order.c). */
#ifndef SYN_NODES_DOORS_CONNECTIONS_PIPELINE_ORDER_H
#define SYN_NODES_DOORS_CONNECTIONS_PIPELINE_ORDER_H

#include <stdbool.h>
#include <stdint.h>

#include "utils/slice.h"

struct call;
struct command;
struct conn;
struct node;
struct request;

/* Returns true if the command may begin now. Otherwise it sets c->again, and the command stays in the input until all
 * earlier ones are answered. */
bool pipeline_may_begin(struct call *c);
/* Records a command whose handler has run and left its reply for later. */
void pipeline_begun(const struct call *c);

/* Lets the next command reach its handler if it repeats the blocking pop that has just begun. `input` is the
 * connection's input, whose first `size` bytes are the call. */
void pipeline_allow_repeat(const struct call *c, slice_t input, size_t size);
/* Call it when a slot has been filled. If another command is blocked in WAIT or BLOCK, this rechecks the connection's
 * next command, which may have depended only on this reply. */
void pipeline_on_reply(struct node *n, struct conn *c, uint64_t slot);
/* Call it when a lock request has its place. It lets the connection's next command on that lock begin. */
void pipeline_on_waiting(struct node *n, struct request *r);
/* Records that the engine holds the connection's later commands back until the one in `slot` is answered. `release` is
 * called then, unless the connection closes first. */
void pipeline_hold(struct conn *c, uint64_t slot, void (*release)(struct conn *c));
/* Returns true if the connection has a command with WAIT or BLOCK whose reply has not been written yet. */
bool pipeline_is_blocked(const struct conn *c);

/* Returns true if a connection whose reply slots have reached BOUND_PIPELINE may still begin a command. */
bool pipeline_may_exceed_bound(const struct node *n, const struct conn *c);

/* Returns true if the command's reply is one that conn.holds_replies describes. */
bool pipeline_orders_client(const struct command *cmd);

#endif
