/* Judges whether a full disk can accept a command, a transaction or a script (docs/internals/disk.md, "Full disk").
 * A script is judged by its first write, which a dry run finds. Nothing here influences the result of an entry. */
#ifndef SYN_NODES_KEYSPACE_ENGINE_SPACE_NEED_H
#define SYN_NODES_KEYSPACE_ENGINE_SPACE_NEED_H

#include "nodes/keyspace/engine/execution.h"

struct stored_script;

/* The state of a unit's dry run, in which each script runs until it needs a log entry. */
struct dry_run {
    slice_t texts;        /* the scripts that the unit carries, each with a length prefix */
    uint64_t text_bytes;  /* the size of the scripts that the group would have to store */
    enum space_need need; /* of the command at which the current script has stopped */
};

/* Returns false if unit_admit_to_full_disk() would refuse the unit whatever the group's state. */
bool unit_may_fit_full_disk(struct node *n, const struct unit *unit);

/* Works like full_disk_admit() for a batch of `bytes` bytes that consists of this unit. */
enum forward_status unit_admit_to_full_disk(struct node *n, struct node_group *g, const struct unit *unit,
                                            uint64_t bytes);

/* Returns what a command needs that a script calls. */
enum space_need script_call_space_need(const struct command_context *c);

/* Returns true if the running script's effect on the size of the data must be passed to script_note_growth(). */
static inline bool script_is_rationed(const struct execution *x)
{
    return x->entry != NULL && x->g->space.rationed_from != 0 && x->g->ticket >= x->g->space.rationed_from;
}

/* Records that a run of the script has changed the size of the data from `before` to `after` bytes. */
void script_note_growth(const struct execution *x, struct stored_script *s, uint64_t before, uint64_t after);

#endif
