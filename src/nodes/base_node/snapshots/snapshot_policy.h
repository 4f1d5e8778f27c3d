/* When a group is snapshotted: one rule for every size of state, log and disk (docs/internals/disk.md, "When a group is
 * snapshotted"). Pure arithmetic. All fields are bytes. */
#ifndef SYN_NODES_BASE_NODE_SNAPSHOTS_SNAPSHOT_POLICY_H
#define SYN_NODES_BASE_NODE_SNAPSHOTS_SNAPSHOT_POLICY_H

#include <stdbool.h>
#include <stdint.h>

struct snapshot_disk {
    uint64_t log_min;    /* the log may be this long whatever the state is */
    uint64_t log_max;    /* and no longer than this; 0: no such limit */
    uint64_t state;      /* of the newest snapshots of all groups */
    uint64_t log;        /* the log's files */
    uint64_t free_bytes; /* free on the disk; UINT64_MAX: not known */
    bool low;            /* only what gives room back is taken */
};

struct snapshot_group {
    uint64_t log;   /* from its first entry that no snapshot covers to the end of the log, entries of other groups
                       included; 0: it has none */
    uint64_t state; /* of its newest snapshot */
    uint64_t dead;  /* on the disk only because its newest snapshot has or names it */
};

/* How long the log may become before the groups that hold its oldest entries are snapshotted. */
uint64_t snapshot_log_bound(const struct snapshot_disk *d);
bool snapshot_is_due(const struct snapshot_disk *d, const struct snapshot_group *g);

#endif
