/* Predicts what a command would do from this node's replicas, without running it. Both functions return false if they
 * cannot tell. */
#ifndef SYN_NODES_KEYSPACE_ROUTING_PREDICTIONS_H
#define SYN_NODES_KEYSPACE_ROUTING_PREDICTIONS_H

#include "nodes/doors/command.h"

/* Returns true if the command needs memory, its database has none left, and neither eviction nor expiry will make room.
 * It sets *is_behind if the replica has unapplied entries, which may have freed memory already.
 */
bool predict_out_of_memory(struct call *c, bool *is_behind);

/* Returns true if `script`, the first argument of EVAL or EVALSHA, has the flag no-writes. */
bool predict_read_only_script(struct node *n, const struct command *cmd, slice_t script);

#endif
