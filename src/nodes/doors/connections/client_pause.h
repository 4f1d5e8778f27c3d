/* CLIENT PAUSE and CLIENT UNPAUSE, which hold back commands on keys, streams and channels at every node. Locks, topics,
 * health checks and administration continue. */
#ifndef SYN_NODES_DOORS_CONNECTIONS_CLIENT_PAUSE_H
#define SYN_NODES_DOORS_CONNECTIONS_CLIENT_PAUSE_H

#include "nodes/doors/door.h"

/* Returns the state of a node that is not paused. The caller releases it with free(). */
struct client_pause *client_pause_new(void);

/* These are the handlers of the two subcommands. */
void client_pause(struct call *c);
void client_unpause(struct call *c);

/* Returns true, and sets c->again, if the command of a RESP client must wait for the end of a pause. */
bool client_pause_holds(struct call *c);

/* Returns true, with an error in the call, for a write over HTTP during a pause. Such a request cannot wait. */
bool client_pause_refuses(struct call *c);

/* Ends a pause whose time has passed. */
void client_pause_timers(struct node *n);

#endif
