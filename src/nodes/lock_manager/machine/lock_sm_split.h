/* Reduces a copy of a group's locks to the share of one child, when a restore reshards the cluster. */
#ifndef SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SM_SPLIT_H
#define SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SM_SPLIT_H

#include "nodes/lock_manager/machine/lock_sm.h"
#include "utils/placement/shard_map.h"

/* Returns the new group of a resource. */
typedef uint32_t (*resource_group_fn)(void *arg, slice_t resource);

/* Removes all waiters, and the resources of other groups. Group 0 attaches its sessions to the groups that may now have
 * their locks, and any other group treats its sessions as adopted. `groups` is the new number of groups. */
void lock_sm_keep_share(struct lock_sm *sm, const struct shard_map *map, uint32_t groups, resource_group_fn group_of,
                        void *arg);

#endif
