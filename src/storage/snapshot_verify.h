/* Verifies a group's newest snapshot and the backlog files that it refers to, in any store. */
#ifndef SYN_STORAGE_SNAPSHOT_VERIFY_H
#define SYN_STORAGE_SNAPSHOT_VERIFY_H

#include "storage/store.h"

/* Reads the whole snapshot and its backlog files, and appends a line to `damage` for each problem. `check` may be NULL;
 * it validates backlog files, like store_options.backlog_check.
 *
 * Returns false if the snapshot itself is unreadable, so that the group's state is lost on this node. A damaged backlog
 * file only loses messages, and the result is still true. */
bool store_verify_snapshot(struct store *s, uint32_t group, uint64_t index,
                           bool (*check)(struct backlog_check *c, slice_t bytes, bool end), struct buf *damage);

#endif
