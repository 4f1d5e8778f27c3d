/* The DUE operation of cluster version 1, in which the leader lists what expires. */
#ifndef SYN_NODES_LEGACY_REPLAY_LOCK_DUE_V1_H
#define SYN_NODES_LEGACY_REPLAY_LOCK_DUE_V1_H

#include "nodes/lock_manager/machine/lock_sm.h"

/* Expires the listed items, except those that have been renewed since. */
void lock_op_due(struct lock_sm *sm, slice_t items);

#endif
