/* A copy-on-write view of a data directory, as a `struct files`. The directory is never changed: writes go to memory or
 * to unlinked files in another directory, and are discarded when the view is closed. */
#ifndef SYN_IO_OFFLINE_FILES_OVERLAY_H
#define SYN_IO_OFFLINE_FILES_OVERLAY_H

#include "storage/files.h"
#include "storage/store.h"

/* Opens a view of `dir`, and locks it so that no node can start on it meanwhile. `scratch` is a borrowed descriptor of
 * the directory for written data, or -1 to keep that data in memory.
 *
 * Returns STORE_LOCKED if a node is running on `dir`, STORE_CORRUPT if it is not a data directory, or STORE_FAILED if
 * it cannot be read. In these cases it appends a message to `error`. */
enum store_status files_overlay_open(const char *dir, int scratch, struct files *out, struct buf *error);
/* Opens an empty view whose files are in the directory `scratch`. A running node may need the same disk, so writes fail
 * once half of its free space is gone. On failure, it returns STORE_FAILED and appends a message to `error`. */
enum store_status files_overlay_open_empty(const char *scratch, struct files *out, struct buf *error);
/* Discards all writes, unlocks the directory and frees the view. */
void files_overlay_close(struct files *f);

#endif
