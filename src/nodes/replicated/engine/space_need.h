/* Judges whether a full disk can accept a command, a transaction or a script (docs/internals/disk.md, "Full disk").
 * A script is judged by a dry run. The first five functions also decide the results of entries (disk_admission.h), so
 * changing them needs a cluster version. */
#ifndef SYN_NODES_REPLICATED_ENGINE_SPACE_NEED_H
#define SYN_NODES_REPLICATED_ENGINE_SPACE_NEED_H

#include "nodes/replicated/engine/execution.h"

struct stored_script;

enum { DRY_RUN_DELETED_KEYS = 256 };

/* The state of a unit's dry run, in which scripts skip the commands that need a log entry. */
struct dry_run {
    slice_t texts;        /* the scripts that the unit carries, each with a length prefix */
    uint64_t text_bytes;  /* the size of the scripts that the group would have to store */
    int64_t growth_bytes; /* the estimated effect of the writes that the unit's scripts have skipped */
    bool has_written;     /* The current script has skipped a write. */
    enum space_need need; /* of the current script */
    /* The hashes of recently deleted keys. */
    uint64_t deleted[DRY_RUN_DELETED_KEYS];
};

/* Returns true if the command's name is in a list that ends with NULL. */
bool command_is_among(const struct command *cmd, const char *const *names);

/* Returns true for LMOVE and its relatives. */
bool command_moves_element(const struct command *cmd);

/* Classifies a command with a valid arity by its first four arguments. If `x` is NULL, it assumes the best state. */
enum space_need command_space_need(const struct execution *x, const struct command *cmd, const slice_t *argv,
                                   uint32_t argc);

/* Returns true if the command adds a short note to an existing key, as job queues do to take or mark a job. */
bool command_is_bookkeeping(const struct command_context *c);

/* Returns true if the unit is ZADD and HSET. That is how Celery records a job that it has popped, and would lose. */
bool unit_records_popped_job(const struct unit *unit);

/* Returns false if batch_admit_to_full_disk() would refuse the unit whatever the group's state. */
bool unit_may_fit_full_disk(struct node *n, const struct unit *unit);

/* Works like full_disk_admit(). A batch is refused as a whole, and its sender resends the units that may pass alone. */
enum forward_status batch_admit_to_full_disk(struct node *n, struct node_group *g, const struct batch *b);

/* Notes a command that a dry run cannot execute. Returns true if the script may still be admitted, and should go on. */
bool dry_run_skip_call(struct command_context *c);

/* Returns the estimated size of the messages that a script's command adds, which are stored outside the state. */
uint64_t script_call_message_bytes(const struct command_context *c);

/* Returns true if the running script's effect on the size of the data must be passed to script_note_growth(). */
static inline bool script_is_rationed(const struct execution *x)
{
    return x->entry != NULL && x->g->space.rationed_from != 0 && x->g->ticket >= x->g->space.rationed_from;
}

/* Records that a run of the script has changed the size of the data from `before` to `after` bytes. */
void script_note_growth(const struct execution *x, struct stored_script *s, uint64_t before, uint64_t after);

#endif
