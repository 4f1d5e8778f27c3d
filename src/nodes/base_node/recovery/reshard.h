/* Splits the groups of a restored node, for `synaxis restore --shards` (docs/internals/resharding.md). */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_RESHARD_H
#define SYN_NODES_BASE_NODE_RECOVERY_RESHARD_H

#include "storage/store.h"

struct node;
struct node_group;
struct node_options;

/* Appends the creation settings that the cluster with the options `old` has once database 0 is divided into `shards`.
 * They are the old ones if it has that many already. Returns false, with a message in `error`, if it cannot be done. */
bool reshard_settings(const struct node_options *old, uint32_t shards, struct buf *settings, struct buf *error);

/* Returns the group from which the last resharding has derived `group`. */
uint32_t reshard_parent(const struct node_options *resharded, uint32_t group);

/* Moves the state of `old` into the `wanted` groups of `n`, a new node that has the resharded settings and no replicas.
 * Group 0 must be wanted, and `old` must host the parent of each wanted group. Both nodes keep their messages in
 * `store`. Afterwards `old` can only be freed, and `n` is ready for node_reseed. */
enum store_status node_reshard(struct node *old, struct node *n, const bool *wanted, struct store *store,
                               struct buf *error);

/* --- For the services' `split` hooks */

/* A group of the old node, and the groups of the new node that take over its state. The child that has the parent's
 * number comes first. Other machines may be restoring some of the children, which are then missing here. */
struct group_split {
    struct node *old, *n;
    struct node_group *parent, **children;
    uint32_t n_children;
    struct store *store;
    enum store_status status;
    struct buf *error;
};

/* Fills a service's empty machine in `child` with a copy of the parent's. Returns false if the split has failed. */
bool split_copy_machine(struct group_split *s, struct node_group *child, uint8_t service);

/* Executes the pending writes of both nodes' message stores. */
void split_write_messages(struct group_split *s);

/* Records the first failure of the split. */
void split_fail(struct group_split *s, enum store_status status, const char *why);

#endif
