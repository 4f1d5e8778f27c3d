/* Tells a gateway which units of a logged batch were no-ops: they changed nothing, and could have run outside the log
 * (docs/internals/engine.md, "Writes that change nothing").
 *
 * The flags are a bitmap with a bit for each unit, including guards. The leader appends it to the batch's results, and
 * leaves it out if no bit is set. It is not replicated, so the reply to a repeated request has none. */
#ifndef SYN_NODES_KEYSPACE_HOST_NO_OP_FLAGS_H
#define SYN_NODES_KEYSPACE_HOST_NO_OP_FLAGS_H

#include "nodes/replicated/engine/unit.h"

struct exec_report;
struct execution;

/* Returns true if this node replies to the batch, and its sender accepts the flags. */
bool no_op_flags_are_wanted(const struct exec_report *r, const struct batch *b);

/* Notes whether the unit that has just been executed was a no-op. */
void no_op_flags_note_unit(const struct execution *x);

/* Appends the flags of an executed batch. They must be left out of the reply that the replicas record. */
void no_op_flags_put(const struct exec_report *r, const struct batch *b, struct buf *reply);

/* Returns the size of the flags of a batch with this many units. */
static inline size_t no_op_flags_size(uint32_t units)
{
    return ((size_t)units + 7) / 8;
}

/* Returns the flag of the unit at this position, counted from 0. `flags` may be empty. */
static inline bool no_op_flags_get(slice_t flags, uint32_t position)
{
    return position / 8 < flags.len && flags.ptr[position / 8] >> position % 8 & 1;
}

#endif
