/* A start, between node_new and the first step: each group is brought to where its disk is (docs/internals/disk.md,
 * "Recovery"). */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_NODE_RESTORE_H
#define SYN_NODES_BASE_NODE_RECOVERY_NODE_RESTORE_H

#include "storage/store.h"

struct node;

/* Restores each group's snapshot and applies what the log is known to have committed behind it. Nobody else uses the
 * store meanwhile; backlog files may be written. Not OK: error says of which group what cannot be read or understood.
 */
enum store_status node_restore(struct node *n, struct store *s, const struct store_recovery *r, struct buf *error);

/* Then, for who wants all that there is: also the entries that may not have been committed. The node is not to run
 * afterwards. */
enum store_status node_restore_uncommitted(struct node *n, struct store *s, const struct store_recovery *r,
                                           struct buf *error);

#endif
