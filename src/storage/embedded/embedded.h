/* The embedded store, which keeps a node's log, snapshots and backlog files (queue messages that are stored outside the
 * log) in one directory. docs/internals/disk.md specifies its formats and its invariants, W1 to W13. */
#ifndef SYN_STORAGE_EMBEDDED_H
#define SYN_STORAGE_EMBEDDED_H

#include "storage/files.h"
#include "storage/store.h"

/* Returns the location of an embedded store in `files`, for store_open. `files` is borrowed for as long as the location
 * is used. */
struct store_location embedded_location(const struct files *files);
/* Checks, without changing anything, whether the directory belongs to the node and cluster that `options` describes, as
 * store_open requires. If it does not, returns a failure status and appends the reason to `error`. */
enum store_status embedded_check_identity(const struct files *f, const struct store_options *options,
                                          struct buf *error);
/* Gives a directory in which nothing was ever promised to another node, like store_reinit. Returns 0 or -errno. */
int embedded_rename(const struct files *f, node_id_t self, slice_t name);

#endif
