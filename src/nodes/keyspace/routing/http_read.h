/* The HTTP route that reads keys of every type. */
#ifndef SYN_NODES_KEYSPACE_ROUTING_HTTP_READ_H
#define SYN_NODES_KEYSPACE_ROUTING_HTTP_READ_H

#include "nodes/doors/http_door.h"

/* The route table with POST /read. */
extern const struct route_table http_read_routes;

#endif
