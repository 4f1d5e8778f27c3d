/* Writes the DUE operations that leaders of cluster version 1 stored, so that the tests can replay them. */
#ifndef SYN_TESTS_LOCKS_DUE_V1_WRITER_H
#define SYN_TESTS_LOCKS_DUE_V1_WRITER_H

#include "nodes/lock_manager/machine/lock_sm.h"

/* Appends an operation that lists up to `max` items that are due, or returns false if none is. The caller must not
 * call it again until that operation has been applied or lost. */
bool lock_sm_due(struct lock_sm *sm, uint64_t now_log_ms, uint32_t max, struct buf *out);

#endif
