/* Ends the waits of a RESP client that has closed its sending side. ioredis disconnects in that way, and then waits for
 * the server to close the connection. Its blocking commands time out at once, so it is given nothing that arrives
 * later.
 *
 * A request for a lock keeps waiting, because scripts send one through nc and read the grant. If its client has gone
 * altogether, the I/O layer finds that out (io/network/shell_keepalive.c). */
#ifndef SYN_NODES_DOORS_CONNECTIONS_HALF_CLOSE_H
#define SYN_NODES_DOORS_CONNECTIONS_HALF_CLOSE_H

#include "nodes/node.h"

struct conn;

/* Records that a client has closed its side, and ends its waits. Some of its input may still be unread. */
void half_close_begin(struct node *n, conn_id_t id);

/* Ends the waits that have begun since. Call it after running commands, and from the connection's timers. It does
 * nothing unless the client has closed its side. */
void half_close_check(struct node *n, struct conn *c);

#endif
