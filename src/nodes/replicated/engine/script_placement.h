/* Decides which names a script may use in the group where it runs, and when it should run in another group
 * (docs/internals/engine.md, "Node types"). Everything here is deterministic. */
#ifndef SYN_NODES_REPLICATED_ENGINE_SCRIPT_PLACEMENT_H
#define SYN_NODES_REPLICATED_ENGINE_SCRIPT_PLACEMENT_H

#include "nodes/replicated/engine/execution.h"

/* Returns true if a command that a script calls may use this name, which has its database prefix. Otherwise it replies
 * with an error, and may set unit_state.redirected. */
bool script_may_use_here(struct command_context *c, enum name_kind kind, slice_t name);

/* Returns false, with an error, if the cluster lacks the command's service, or the script has been redirected. */
bool script_may_call_here(struct command_context *c);

/* Records a command that the script has executed, and whose reply is complete. */
void script_note_call(struct command_context *c);

/* Prepares a unit with scripts. If it was redirected to this group, its list of absent keys is read from `info`. */
void script_placement_begin(struct execution *x, bool was_redirected, struct reader *info);

/* Ends that unit, whose result begins at the offset `body`. Returns `status`, or replaces the result with a redirection
 * and returns UNIT_REDIRECTED. */
enum unit_status script_placement_end(struct execution *x, enum unit_status status, struct buf *out, size_t body);

/* What the client's node must do for a script. */
enum redirection_kind {
    REDIRECT_RUN,         /* The script did nothing, and must run in `group`. */
    REDIRECT_IF_STREAM,   /* It did nothing. If one of `names` is a stream, it must run in that stream's group. */
    REDIRECT_DELETE_KEYS, /* It has run, and streams have replaced `names`, which the key groups must delete. */
};

/* The body of a UNIT_REDIRECTED. Each name in a list has a length prefix. */
struct redirection {
    enum redirection_kind kind;
    uint32_t group;
    slice_t names;           /* those that generic commands missed in the key group, or replaced in a stream group */
    slice_t absent_keys;     /* those of the script's KEYS that the key group lacks */
    enum unit_status status; /* With `body`, this is the result unless the script runs again. */
    slice_t body;
};

/* Returns false if the bytes are malformed. The result points into them. */
bool redirection_decode(slice_t bytes, struct redirection *r);

#endif
