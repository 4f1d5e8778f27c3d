/* Tracks each group's disk usage, to decide when it needs a snapshot: how much of the log the group pins, and how much
 * space a newer snapshot would free. All groups of a node share one log. A group "pins" the log from its oldest entry
 * that no snapshot covers, because nothing from there on can be deleted. */
#ifndef SYN_NODES_BASE_NODE_SNAPSHOTS_DISK_SPACE_H
#define SYN_NODES_BASE_NODE_SNAPSHOTS_DISK_SPACE_H

#include "nodes/base_node/snapshots/snapshot_policy.h"
#include "utils/database.h"

struct node;
struct node_group;

/* One group's disk usage. A log position is a byte offset in the node's log, as counted by node.log_offset. */
struct group_space {
    uint64_t log_from; /* The log position of the group's first entry that no snapshot covers; 0 if there is none. */
    uint64_t log_from_next;       /* The value that log_from gets when the snapshot in progress completes. */
    uint64_t state_bytes;         /* The size of the newest snapshot before compression. */
    uint64_t stored_bytes;        /* The size of that snapshot's file. */
    uint64_t stored_bytes_next;   /* The size of the store's newest file, which the group may not have adopted yet. */
    uint64_t state_estimate;      /* The estimated size of the state when the newest snapshot was started. */
    uint64_t state_estimate_next; /* The estimated size of the state when the snapshot in progress was started. */
    uint64_t grown_bytes;         /* How much larger a new snapshot would be, as last computed. */
    uint64_t file_bytes;          /* The size of the group's backlog files, as last computed. */
    uint64_t metered_bytes;       /* The size that a growth limit applies to, as last computed. */
    uint64_t dead_bytes;          /* The bytes that a new snapshot would free, as last computed. */
    uint64_t replay_work;         /* The work of the long entries since the newest snapshot was started. */
    uint64_t next_check_ms;       /* When dead_bytes is computed next. */
    uint64_t retry_ms;            /* The earliest time for the next snapshot attempt. */
    uint64_t receive_retry_ms;    /* The earliest time for the next snapshot transfer, after a failed one. */
    uint64_t rationed_from;       /* The first ticket that was admitted while disks are full; 0 if there is none. */
    uint64_t rationed_estimate;   /* The estimated size of the state when that ticket was admitted. */
};

/* What the writes that this node has admitted while disks are full have used (base_node/routing/full_disk.h). */
struct space_ration {
    uint64_t log_bytes;   /* of entries that no snapshot covers yet */
    uint64_t grown_bytes; /* by which scripts have enlarged the data */
    uint64_t text_bytes;  /* of scripts that their groups did not have */
    uint64_t lock_bytes;  /* the size of the lock tables at the first rationed acquire, or 0 before it */
};

/* How the databases share this node's disk (keyspace/disk_sharing.h). */
struct disk_sharing {
    uint32_t refused;                    /* A bit for each database that any group here refuses. */
    uint32_t lacks_chunks;               /* A bit for each database that has used its share of PBFT's chunks. */
    uint64_t count_chunks_ms;            /* When the chunks are counted next. */
    uint64_t full_at_bytes[DATABASES];   /* The use of a full database when its refusal took effect. */
    uint32_t refusing_groups[DATABASES]; /* The most groups that have refused it since it became full. */
    uint64_t agreed_ms;                  /* When the groups last refused every database that is full here. */
    uint64_t snapshot_growth_bytes;      /* A group that has grown by this much needs a snapshot; 0 if none does. */
    uint64_t unit_bytes;                 /* This disk's figure for growth_limit.unit_bytes. */
    uint64_t pace_bytes_per_ms;          /* How fast large writes are admitted; 0 if there is no limit. */
    uint64_t admitted_bytes, paced_ms;   /* What had been admitted ahead of that pace at that time. */
};

/* Initializes the node's disk accounting, with the free space unknown. */
void space_init(struct node *n);

/* Records the size of the log and the free disk space, both in bytes, as the store reports them. */
void space_on_disk_status(struct node *n, uint64_t log, uint64_t free_bytes);

/* Records at startup that the group still needs the last `log_bytes` bytes of the log, because no snapshot covers its
 * entries there, and that the file of its snapshot has `stored_bytes`. */
void space_recovered(struct node_group *g, uint64_t log_bytes, uint64_t stored_bytes);

/* Advances the log position for one write of `bytes` bytes of records. */
void space_logged(struct node *n, uint64_t bytes);

/* Records that the group has applied an entry. The log cannot be trimmed past that entry until a snapshot covers it. */
void space_applied(const struct node *n, struct node_group *g);

/* Records the work of a long entry, which every start repeats until a snapshot covers it. */
void space_on_long_entry(struct node_group *g, uint64_t work);

/* Records that the group's state has been loaded from a snapshot of `bytes` bytes. */
void space_restored(struct node *n, struct node_group *g, uint64_t bytes);

/* Removes the group's snapshot from the node's total when its replica is retired. */
void space_ended(struct node *n, struct node_group *g);

/* Records that a snapshot of the group has started. */
void space_snapshot_started(struct node *n, struct node_group *g);

/* Records that the snapshot is complete, with a size of `bytes`, so that the group no longer needs the log that it
 * covers. */
void space_snapshot_done(struct node *n, struct node_group *g, uint64_t bytes);

/* Delays the next attempt after a snapshot has failed. */
void space_snapshot_failed(const struct node *n, struct node_group *g);

/* Delays the next transfer after a received snapshot was refused. */
void space_transfer_failed(const struct node *n, struct node_group *g);

/* Returns an estimate of the size of the group's state in memory. */
uint64_t space_estimate_state(const struct node_group *g);

/* Returns by how much the group's state has grown since its newest snapshot, before compression. */
uint64_t space_growth_bytes(const struct node_group *g);

/* Returns the length of the log from the first entry that no snapshot covers. */
uint64_t space_pinned_log_bytes(const struct node *n);

/* Returns how many more bytes the disk takes before it counts as full, or UINT64_MAX if that is not known. */
uint64_t space_headroom_bytes(const struct node *n);

/* Returns true if the log may grow beyond its usual size for the sake of a replica that is catching up. */
bool space_can_hold_log(const struct node *n);

/* The groups of a node take turns at the snapshots that fall due, so that other disk work waits behind at most one of
 * them. Returns true if it is now the turn of `g`, which must then start its snapshot. */
bool space_take_snapshot_turn(struct node *n, const struct node_group *g);

/* Reports that the snapshot of `g` has been written or has failed, and starts that of the next group that needs one. */
void space_pass_snapshot_turn(struct node *n, const struct node_group *g);

/* Returns true if a snapshot of the group is due and no retry delay is running. */
bool space_wants_snapshot(const struct node *n, const struct node_group *g);

/* Updates the estimate of reclaimable space, deletes files that are no longer needed or held, and marks the group for
 * processing if a snapshot is due or being received. Called periodically for each hosted group. */
void space_duty(struct node *n, struct node_group *g);

#endif
