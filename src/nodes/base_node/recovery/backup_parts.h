/* Loads the snapshot of a PBFT backup into a node that has no state and is not running. The backup holds the snapshot
 * in the form that state transfer uses: a manifest, followed by the parts whose digests it lists
 * (state_transfer/checkpoint.h). The caller executes the disk writes that each call leaves in n->fx. */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_BACKUP_PARTS_H
#define SYN_NODES_BASE_NODE_RECOVERY_BACKUP_PARTS_H

#include "utils/buf.h"

struct node;

/* Prepares the node for the parts that `manifest` lists. Returns false if the manifest is malformed. */
bool backup_parts_begin(struct node *n, slice_t manifest);

/* Loads the next part, whose `number` is counted from 0. After the last one, the node's state machines hold the
 * snapshot's state. Returns false if the part is malformed or does not match the manifest. */
bool backup_parts_load(struct node *n, uint32_t number, slice_t part);

/* Returns true once the last part has been loaded. */
bool backup_parts_complete(const struct node *n);

#endif
