/* Reports the commands that a script calls to INFO and MONITOR on its client's node. That node sees them itself when it
 * applies the script's entry. Outside the log only the leader runs the script, so it appends records to its reply.
 *
 * A record is a u8 outcome, the command's name or an error as `bytes`, and its subcommand as `bytes`. */
#ifndef SYN_NODES_KEYSPACE_HOST_SCRIPT_CALLS_H
#define SYN_NODES_KEYSPACE_HOST_SCRIPT_CALLS_H

#include "utils/slice.h"

struct node;

/* Counts the records of a reply on the client's node. It stops at a malformed one. */
void script_calls_receive(struct node *n, slice_t records);

#endif
