/* Moves each lock to its new group when a restore reshards the cluster (service.split). */
#include "nodes/base_node/recovery/reshard.h"
#include "nodes/lock_manager/group_locks.h"
#include "nodes/lock_manager/machine/lock_sm_split.h"

static uint32_t group_of(void *n, slice_t resource)
{
    return node_name_group(n, SERVICE_LOCKS, resource);
}

void locks_split(struct group_split *s)
{
    for (uint32_t i = 0; i < s->n_children && split_copy_machine(s, s->children[i], SERVICE_LOCKS); i++) {
        lock_sm_keep_share(lock_machine(s->children[i]), &s->n->layout.splits, s->n->opt.groups, group_of, s->n);
    }
}
