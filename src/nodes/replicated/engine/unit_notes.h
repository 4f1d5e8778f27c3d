/* Only a replica sees that a script flushes or runs away, or that a stream command works on a topic. Only the client's
 * node knows the client. From cluster version 10 on, a unit's result therefore has notes, which that node logs.
 *
 * A note is a STEP_COMMAND (unit.h) with a length prefix. That of a runaway script is "EVALSHA sha setting". */
#ifndef SYN_NODES_REPLICATED_ENGINE_UNIT_NOTES_H
#define SYN_NODES_REPLICATED_ENGINE_UNIT_NOTES_H

#include "nodes/replicated/engine/execution.h"

enum { NOTE_ARGUMENTS = 6 };

/* Notes a command that has just run, if it needs an audit line that the client's node does not write by itself. */
void unit_notes_add_command(const struct command_context *c);

/* Notes that a script was stopped at the limit that `setting` names. */
void unit_notes_add_runaway(const struct command_context *c, const char *sha, const char *setting);

#endif
