/* Verifies a group's newest snapshot and the backlog files (queue messages that are stored outside the log) that it
 * refers to. It works with any implementation of the store. */
#ifndef SYN_STORAGE_SNAPSHOT_VERIFY_H
#define SYN_STORAGE_SNAPSHOT_VERIFY_H

#include "storage/store.h"

/* Reads the whole snapshot at `index` and its backlog files, and appends a line to `damage` for each problem. Unless
 * `check` is NULL, it is called with each backlog file's bytes in order, and returns false if they are damaged.
 *
 * Returns false if the snapshot itself is unreadable, so that the group's state is lost on this node. If only a backlog
 * file is damaged it returns true, because only the messages in that file are lost. */
bool store_verify_snapshot(struct store *s, uint32_t group, uint64_t index,
                           bool (*check)(struct backlog_check *c, slice_t bytes, bool end), struct buf *damage);

#endif
