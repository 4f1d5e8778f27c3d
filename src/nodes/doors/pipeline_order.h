/* Decides which commands of a pipeline may be in flight together (pipeline_order.c). */
#ifndef SYN_NODES_DOORS_PIPELINE_ORDER_H
#define SYN_NODES_DOORS_PIPELINE_ORDER_H

#include <stdbool.h>

struct call;
struct conn;
struct node;

/* Returns true if the command may begin now. Otherwise it sets c->again, and the connection offers the command again
 * when all earlier ones are answered. */
bool pipeline_may_begin(struct call *c);
/* Records a command whose handler has run and left its reply for later. */
void pipeline_begun(const struct call *c);
/* Call it when a reply is ready but waits behind an older one. The paused command may have depended only on this reply,
 * and must not wait for an unrelated command that is blocked. */
void pipeline_on_reply(struct node *n, struct conn *c);
/* Returns true if a command with WAIT or BLOCK is among those whose replies have not left. */
bool pipeline_is_blocked(const struct conn *c);

#endif
