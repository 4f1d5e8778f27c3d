/* The console's view of the client connections of every node. */
#ifndef SYN_NODES_DOORS_VIEWS_CONNECTIONS_VIEW_H
#define SYN_NODES_DOORS_VIEWS_CONNECTIONS_VIEW_H

#include "nodes/base_node/observability/console_views.h"

/* The view "connections", which GET /connections returns. GET /events streams it only if it is requested by name. */
extern const struct view CONNECTIONS_VIEW;

#endif
