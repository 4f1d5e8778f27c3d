/* Whether the newest snapshot of a group is whole, with the files that belong to it, over any store. */
#ifndef SYN_STORAGE_SNAPSHOT_VERIFY_H
#define SYN_STORAGE_SNAPSHOT_VERIFY_H

#include "storage/store.h"

/* Reads all of it. damage gets a line for each thing that is wrong; check (may be NULL) looks at backlog files, as
 * store_options.backlog_check. False: the snapshot itself cannot be read, so that the group's state is gone here;
 * without some of its messages it can be restored. */
bool store_verify_snapshot(struct store *s, uint32_t group, uint64_t index,
                           bool (*check)(struct backlog_check *c, slice_t bytes, bool end), struct buf *damage);

#endif
