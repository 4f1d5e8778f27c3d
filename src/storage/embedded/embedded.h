/* The embedded store: log, snapshots and backlog files in one directory of this node (docs/internals/disk.md; W1-W13).
 */
#ifndef SYN_STORAGE_EMBEDDED_H
#define SYN_STORAGE_EMBEDDED_H

#include "storage/files.h"
#include "storage/store.h"

/* The directory that these file operations reach. */
struct store_location embedded_location(const struct files *files);
/* Whether store_open would take the directory for these options', without a change to it. Otherwise *error says why
 * not. */
enum store_status embedded_check_identity(const struct files *f, const struct store_options *options,
                                          struct buf *error);

#endif
