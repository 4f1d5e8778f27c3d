/* Internal commands, which a node sends to a group on its own behalf. Clients and scripts cannot call them. */
#ifndef SYN_NODES_KEYSPACE_HOST_INTERNAL_COMMAND_H
#define SYN_NODES_KEYSPACE_HOST_INTERNAL_COMMAND_H

#include "nodes/base_node/requests.h"

/* Fills in the payload of a write request with a command that has one binary argument. `keys` are the length-prefixed
 * names of the keys that it may delete. */
void internal_command_fill(struct node *n, struct request *r, const char *name, slice_t argument, slice_t keys);

#endif
