/* Rebuilds each group's state from disk at startup, between node_new and the first step (docs/internals/disk.md,
 * "Recovery"). */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_NODE_RESTORE_H
#define SYN_NODES_BASE_NODE_RECOVERY_NODE_RESTORE_H

#include "storage/store.h"

struct node;

/* Restores each group's snapshot, and applies the later entries that are known to be committed. It needs exclusive use
 * of the store, because it may write replayed queue messages to their files. On failure, appends to `error` what could
 * not be read or understood. Returns STORE_MISMATCH if the data needs a newer program. */
enum store_status node_restore(struct node *n, struct store *s, const struct store_recovery *rec, struct buf *error);

/* Also applies the entries that may not have been committed, for offline tools that want all the data on the disk. Call
 * it after node_restore; the node must not run afterwards. On failure, appends the reason to `error`. */
enum store_status node_restore_uncommitted(struct node *n, struct store *s, const struct store_recovery *rec,
                                           struct buf *error);

/* Applies a run of archived entries, which starts at index `first`, to a restored node that does not run. The entries
 * that the group has already applied are skipped. It may be called for ever, because it frees the memory and the
 * message files that are no longer needed. On failure, appends the reason to `error`; the node is then unusable. */
enum store_status node_replay(struct node *n, struct store *s, uint32_t group, uint64_t first, slice_t run,
                              struct buf *error);

/* Lets the node read stream entries from `s` synchronously. node_restore includes this. */
void node_use_store(struct node *n, struct store *s);

#endif
