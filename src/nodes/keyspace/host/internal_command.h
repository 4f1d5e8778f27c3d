/* Internal commands, which a node sends to a group on its own behalf. Clients and scripts cannot call them.
 * They go through the command engine. An eviction is thus a write like DEL: it invalidates cached copies, aborts WATCH
 * and works for every type. */
#ifndef SYN_NODES_KEYSPACE_HOST_INTERNAL_COMMAND_H
#define SYN_NODES_KEYSPACE_HOST_INTERNAL_COMMAND_H

#include "nodes/base_node/requests.h"
#include "nodes/replicated/commands/internal/internal_commands.h"

/* Fills in the payload of a write request with a command that has one binary argument. `keys` are the length-prefixed
 * names of the keys that it may delete. */
void internal_command_fill(struct node *n, struct request *r, enum eviction_request kind, slice_t argument,
                           slice_t keys);

/* Returns the command's reply, given the result of such a request. It is an error if the command was not executed. */
slice_t internal_command_reply(slice_t result);

#endif
