/* Lets a leader see that a lock is contended before it applies a request for it. */
#ifndef SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_CONTENTION_H
#define SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_CONTENTION_H

#include "nodes/lock_manager/machine/lock_sm.h"

/* Returns true if any request waits for `resource`. */
bool lock_sm_has_waiters(const struct lock_sm *sm, slice_t resource);

#endif
