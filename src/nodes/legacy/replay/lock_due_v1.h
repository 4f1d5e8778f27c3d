/* The DUE operation of cluster version 1, in which the leader lists what expires. */
#ifndef SYN_NODES_LEGACY_REPLAY_LOCK_DUE_V1_H
#define SYN_NODES_LEGACY_REPLAY_LOCK_DUE_V1_H

#include "nodes/lock_manager/machine/lock_sm.h"

/* Appends an operation that lists up to `max` items that are due, or returns false if none is. The caller must not
 * call it again until that operation has been applied or lost. */
bool lock_sm_due(struct lock_sm *sm, uint64_t now_log_ms, uint32_t max, struct buf *out);

/* Expires the listed items, except those that have been renewed since. */
void lock_op_due(struct lock_sm *sm, slice_t items);

#endif
