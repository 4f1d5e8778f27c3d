/* Judges at a leader whether a full disk can accept a unit, and bounds what the admitted scripts add to the data
 * (docs/internals/disk.md, "Full disk"). A script is judged by a dry run. */
#ifndef SYN_NODES_KEYSPACE_HOST_FULL_DISK_ADMISSION_H
#define SYN_NODES_KEYSPACE_HOST_FULL_DISK_ADMISSION_H

#include "nodes/keyspace/host/node_execution.h"

/* Returns true if the command pops or moves an element. A full disk refuses that to a worker, which could not store
 * what the job writes. */
bool command_takes_job(const struct command *cmd);

/* Returns false if batch_admit_to_full_disk() would refuse the unit whatever the group's state. */
bool unit_may_fit_full_disk(struct node *n, const struct unit *unit);

/* Works like full_disk_admit(). A batch is refused as a whole, and its sender resends the units that may pass alone. */
enum forward_status batch_admit_to_full_disk(struct node *n, struct node_group *g, const struct batch *b);

/* Returns the estimated size of the messages that a script's command adds, which are stored outside the state. */
uint64_t script_call_message_bytes(const struct command_context *c);

/* Returns true if the effect of the entry's scripts on the size of the data must be passed to script_note_growth(). */
static inline bool script_is_rationed(const struct node_group *g)
{
    return g->space.rationed_from != 0 && g->ticket >= g->space.rationed_from;
}

/* Records that a run of the script has changed the size of the data from `before` to `after` bytes. */
void script_note_growth(struct node *n, const struct node_group *g, struct stored_script *s, uint64_t before,
                        uint64_t after);

/* Refuses a command at the client's node, so that its data takes no room in the log or in a write-back cache. Returns
 * true if it has replied. It needs to be called only if disk_sharing.refused is not 0. */
bool disk_refuses_early(struct call *c);

#endif
