/* The commands and routes that a gateway does not offer. The members refuse them too, if they involve a request. */
#ifndef SYN_NODES_DOORS_GATEWAY_DOORS_H
#define SYN_NODES_DOORS_GATEWAY_DOORS_H

#include "nodes/doors/command.h"

/* Restarts the idle time of a stopping gateway, unless the connection's last command may be a probe's. It is called for
 * each command, and when a connection ends. */
void gateway_note_use(struct node *n, const struct conn *c);

/* Returns true, with an error in the call, if its command needs a member. */
bool gateway_refuses_command(struct call *c);

/* Returns true if the route with this path needs a member. */
bool gateway_refuses_route(const char *path);

#endif
