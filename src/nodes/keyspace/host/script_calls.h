/* Reports the commands that a script calls to INFO and MONITOR on its client's node. That node sees them itself when it
 * applies the script's entry. Outside the log only the leader runs the script, so it appends records to its reply.
 *
 * A record is a u8 outcome, the command's name or an error as `bytes`, and its subcommand as `bytes`. */
#ifndef SYN_NODES_KEYSPACE_HOST_SCRIPT_CALLS_H
#define SYN_NODES_KEYSPACE_HOST_SCRIPT_CALLS_H

#include "nodes/replicated/engine/execution.h"

enum script_call_outcome { SCRIPT_CALL_DONE, SCRIPT_CALL_FAILED, SCRIPT_CALL_REJECTED, SCRIPT_CALL_ERROR };

/* Counts a command. `argv` are its arguments as the script wrote them. */
void script_calls_count(const struct command_context *c, const slice_t *argv, enum script_call_outcome outcome);

/* Counts a RESP error that a script has received and not returned. */
void script_calls_count_error(struct execution *x, slice_t error);

/* Counts the records of a reply on the client's node. It stops at a malformed one. */
void script_calls_receive(struct node *n, slice_t records);

#endif
