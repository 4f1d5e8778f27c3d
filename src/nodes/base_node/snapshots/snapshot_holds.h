/* Keeps what a follower or a backup is still reading when a newer snapshot replaces it: the snapshot with its backlog
 * files, and for a follower also the log after it (docs/internals/disk.md, "Held snapshots"). */
#ifndef SYN_NODES_BASE_NODE_SNAPSHOTS_SNAPSHOT_HOLDS_H
#define SYN_NODES_BASE_NODE_SNAPSHOTS_SNAPSHOT_HOLDS_H

#include "utils/buf.h"

struct checkpoint_snapshot;
struct node;
struct node_group;

enum {
    SNAPSHOT_HOLD_MS = 5 * 60 * 1000, /* A hold ends when its reader has been silent for this long. */
    BACKUP_HOLDS_MAX = 8,
};

/* A snapshot that one or more backups are reading. */
struct backup_hold {
    uint64_t index; /* The snapshot's index, or 0 if the slot is free. */
    uint64_t until_ms;
    uint32_t readers; /* How many backups have been offered the snapshot, and have not finished it. */
    struct checkpoint_snapshot *description; /* Under PBFT, a copy that the hold owns. Under Raft it is NULL. */
};

struct snapshot_holds {
    struct backup_hold backups[BACKUP_HOLDS_MAX];
    struct buf indexes; /* The held snapshots as the store last learned them, as u64. */
    bool holds_log;     /* The log must be kept from before the newest snapshot, after `log_floor`. */
    uint64_t log_floor;
    uint64_t installed_index; /* The last snapshot that was received since the start. The log continues from it. */
};

/* Ends the holds that have expired or that the disk has no space for, and informs the store of all changes. */
void snapshot_holds_update(struct node *n, struct node_group *g);

/* Starts or renews a backup's hold on the snapshot at `index`. Returns NULL if that is neither the newest snapshot nor
 * still held. The result is valid until the next call of a function of this file. */
struct backup_hold *snapshot_hold_for_backup(struct node *n, struct node_group *g, uint64_t index);

/* Reports that a backup has read the last bytes of the snapshot at `index`, so that the hold ends soon unless
 * another backup shares it. */
void snapshot_hold_finished(const struct node *n, struct node_group *g, uint64_t index);

/* Returns true if the snapshot at `index` was held at the last update. */
bool snapshot_is_held(const struct snapshot_holds *h, uint64_t index);

/* Frees the memory of the holds. */
void snapshot_holds_fini(struct snapshot_holds *h);

#endif
