/* Returns a command that the engine cannot complete to its handler (docs/internals/engine.md, "Streams").
 *
 * The handler runs again, with call.handed_back, once the client's earlier commands have been answered. It must not
 * use the client's queue, because the units there wait for its reply. */
#ifndef SYN_NODES_KEYSPACE_ROUTING_HAND_BACK_H
#define SYN_NODES_KEYSPACE_ROUTING_HAND_BACK_H

#include <stdbool.h>

struct client_queue;

/* Call it when a queue has nothing in flight. Returns true if its first unit had been handed back. That command then
 * counts as in flight until it is answered, which may be before this returns. If the client has gone, the function
 * drops such units instead, and those that may block. */
bool hand_back_begin(struct client_queue *q);

/* Lets the queue continue after the command has been answered, or its client has gone. This may free the queue. */
void hand_back_end(struct client_queue *q);

#endif
