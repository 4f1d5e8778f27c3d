/* The steps that --shards adds to a restore (restore.h). Each returns 0, or an exit code with a message in r->error. */
#ifndef SYN_IO_OFFLINE_RESTORE_SHARDS_H
#define SYN_IO_OFFLINE_RESTORE_SHARDS_H

#include "io/offline/restore.h"

/* Fills r->old_options from the backup, and sets *settings to the creation settings of the resharded cluster. */
int restore_plan_shards(struct restore *r, slice_t *settings);

/* Returns true if the new cluster has more groups than the backup. */
static inline bool restore_splits(const struct restore *r)
{
    return r->node_options.groups != r->base.groups;
}

/* Replaces r->node, which has the old groups, with a node that has the new ones. */
int restore_split(struct restore *r, uint64_t wall_ms);

#endif
