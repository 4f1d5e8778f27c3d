/* Decides when a group needs a snapshot, by one rule for every size of state, log and disk (docs/internals/disk.md,
 * "When a group is snapshotted"). The functions are pure, and all sizes are in bytes. */
#ifndef SYN_NODES_BASE_NODE_SNAPSHOTS_SNAPSHOT_POLICY_H
#define SYN_NODES_BASE_NODE_SNAPSHOTS_SNAPSHOT_POLICY_H

#include <stdbool.h>
#include <stdint.h>

/* The disk usage of the whole node. */
struct snapshot_disk {
    uint64_t log_min;    /* The log may grow to this size however small the state is. */
    uint64_t state;      /* The total size of all groups' newest snapshots. */
    uint64_t grown;      /* An estimate of how much larger new snapshots would be. */
    uint64_t files;      /* The total size of all groups' backlog files. */
    uint64_t log;        /* The total size of the log files. */
    uint64_t free_bytes; /* The free disk space; UINT64_MAX if unknown. */
    uint64_t usable;     /* See store_state.usable_bytes. */
    uint64_t segment;    /* The size of a whole log segment. */
    uint64_t reserve;    /* The largest file that a new snapshot would need, if its group's growth does not compress. */
    uint64_t slack;      /* What logs and obsolete data may take before the disk is low; 0 if that is not tracked. */
    bool low;            /* Space is so low that only writes that free space are accepted. */
    bool is_undecided;   /* Only new snapshots can show whether the disk is full for a database, and writes wait. */
    uint32_t writer;     /* The group that last began a snapshot because it was due. */
};

/* The disk usage of one group. */
struct snapshot_group {
    /* The length of the log from the group's first entry that no snapshot covers to the end, including other groups'
     * entries; 0 if there is no such entry. */
    uint64_t log;
    uint64_t state; /* The size of the group's newest snapshot. */
    uint64_t dead;  /* Obsolete data that stays on disk only because the newest snapshot contains or references it. */
    uint64_t work;  /* The work of the long entries that a restart would replay. */
};

/* Returns the size that the log may reach before the groups with the oldest entries are snapshotted. */
uint64_t snapshot_log_bound(const struct snapshot_disk *d);

/* Returns true if the log may keep growing, beyond that bound, while a replica catches up. */
bool snapshot_log_may_grow(const struct snapshot_disk *d);

/* Returns true if a snapshot that is due should wait while its predecessor is held, because the disk is too small to
 * keep both for long. */
bool snapshot_must_wait_for_readers(const struct snapshot_disk *d);

/* Returns true if the group keeps too much of the node's shared log from being trimmed, or if a new snapshot would free
 * enough space to be worth writing. */
bool snapshot_is_due(const struct snapshot_disk *d, const struct snapshot_group *g);

#endif
