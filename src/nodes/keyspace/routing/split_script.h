/* Completes a script that needs a group on other nodes (script_placement.h). This runs on the client's node. */
#ifndef SYN_NODES_KEYSPACE_ROUTING_SPLIT_SCRIPT_H
#define SYN_NODES_KEYSPACE_ROUTING_SPLIT_SCRIPT_H

#include "nodes/keyspace/routing/client_queue.h"

/* Takes over a unit whose result is a valid UNIT_REDIRECTED. Its client's later units wait until it is answered. */
void split_script_continue(struct node *n, struct pending_unit *take_u, const struct unit_result *result,
                           uint64_t index);

/* Returns true if the reply is the error of a request that no leader has answered. */
bool split_script_timed_out(slice_t reply);

#endif
