/* Decides whether clients should be sent to this node. http_status.c has the checks. */
#ifndef SYN_NODES_DOORS_HTTP_SERVING_H
#define SYN_NODES_DOORS_HTTP_SERVING_H

#include <stdbool.h>

struct node;

/* Returns true if /servez answers 200: the node is ready, or would be if its disk were not full. Consumers must reach
 * such a node, because consuming is what frees the space. */
bool node_can_serve(struct node *n);

#endif
