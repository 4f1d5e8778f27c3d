/* Decides which names a script may use in the group where it runs, and when it should run in another group
 * (docs/internals/engine.md, "Node types"). Everything here is deterministic. */
#ifndef SYN_NODES_KEYSPACE_ENGINE_SCRIPT_PLACEMENT_H
#define SYN_NODES_KEYSPACE_ENGINE_SCRIPT_PLACEMENT_H

#include "nodes/keyspace/engine/execution.h"

/* Returns true if a command that a script calls may use this name, which has its database prefix. Otherwise it replies
 * with an error, and may set unit_state.redirected. */
bool script_may_use_here(struct command_context *c, enum name_kind kind, slice_t name);

/* Returns false, with an error, if the cluster lacks the command's service, or the script has been redirected. */
bool script_may_call_here(struct command_context *c);

/* Records that the script executes the command. Unless that merely looks for a key, the script stays in its group. */
static inline void script_note_call(struct command_context *c)
{
    c->run->current.placed |=
        c->cmd->flags & CMD_WRITE || (c->cmd->flags & CMD_READ && !(c->cmd->traits & TRAIT_ANY_TYPE));
}

#endif
