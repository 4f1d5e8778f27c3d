/* Tells a client library where to send its commands (docs/internals/libraries.md, "Finding the leaders"). */
#ifndef SYN_NODES_DOORS_CONNECTIONS_HELLO_ROUTES_H
#define SYN_NODES_DOORS_CONNECTIONS_HELLO_ROUTES_H

struct call;

/* Replies to HELLO with the option ROUTES: which groups hold the connection's database, and which this node leads. */
void hello_routes_reply(struct call *c);

#endif
