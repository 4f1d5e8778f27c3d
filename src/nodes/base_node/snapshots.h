/* Snapshots of a group: made, sent, received, restored (snapshots.c). */
#ifndef SYN_NODES_BASE_NODE_SNAPSHOTS_H
#define SYN_NODES_BASE_NODE_SNAPSHOTS_H

#include "consensus/consensus.h"
#include "nodes/base_node/clocks/group_clock.h"
#include "nodes/base_node/recovery/switch_state.h"
#include "nodes/service.h"
#include "utils/buf.h"

struct group_snapshot {        /* being made */
    bool making;
    bool all_written;          /* handed to the store */
    bool written;              /* durable */
    bool trimmed;              /* the log was cut by it before it counts */
    uint64_t attempt;          /* numbers them: two may be of one index */
    uint64_t index, term, offset;
    uint64_t changes;          /* node_group.changes when the snapshot began */
    uint64_t time_ms;          /* applied_time at index */
    uint32_t cluster_version;            /* likewise */
    struct group_clock clock;  /* likewise */
    uint64_t next_step_ms;
    uint32_t slices_away;      /* that the disk has not taken yet */
    struct buf head;           /* what the services have before their pieces, written up to head_at */
    size_t head_at;
    struct buf files;          /* that must be durable with it */
    uint32_t service;          /* whose turn it is, by its place in SERVICES */
    struct buf part;           /* the newest piece of its machine, written up to part_at ... */
    size_t part_at;
    uint8_t part_id;           /* ... its first byte; ... */
    bool part_end;             /* ... that is the machine's last */
};

struct group_install {         /* being received */
    bool write_failed;         /* Fetched messages could not be written. */
    bool loading;
    uint64_t index, term;
    void *machine[SERVICE_IDS]; /* being restored; NULL: the group's own is */
    uint32_t stage;            /* parts of the head that are in */
    struct buf in;             /* bytes of an unfinished part */
    uint8_t id;                /* first byte of a piece, of which piece_left bytes are to come */
    uint32_t piece_left;
    uint64_t bytes;            /* taken so far */
    struct consensus_config config;
    uint64_t time_ms;
    struct group_clock clock;
    struct switch_state switch_state;
    uint32_t cluster_version;
};

void snapshot_request(struct node *n, struct node_group *g);        /* one of what is applied, unless one is being made or received */
bool snapshot_has_step(const struct node_group *g);             /* once it is next_step_ms */
void snapshot_step(struct node *n, struct node_group *g);
void snapshot_trim(struct node *n);                             /* lets the log go of what no group needs */

/* These three implement struct fault_model under Raft. */
void snapshot_turn(struct node *n, struct node_group *g);
void snapshot_written(struct node *n, struct node_group *g, const struct event *ev);
bool snapshot_restore_head(struct node *n, struct node_group *g, slice_t part);

/* Handles the outcome of a write that belongs to the snapshot in progress. */
void snapshot_slice_written(struct node *n, struct node_group *g, const struct event *ev);

void snapshot_finish(struct node *n, struct node_group *g);     /* once the log is durable so far, too */
void snapshot_serve(struct node *n, struct node_group *g);      /* followers that want chunks */
void snapshot_raw(struct node *n, struct node_group *g, const struct event *ev);
/* Their bytes, in order, for whoever makes one; first the files that must be durable with the last of them (snap.files). data is empty afterwards. */
void snapshot_put_files(struct node *n, struct node_group *g);
void snapshot_put(struct node *n, struct node_group *g, struct buf *data, bool last);
void snapshot_give_up(struct node_group *g);                    /* the one that is being made */
/* One that is received, or taken from replicas that may lie: into new machines, which take the place of the old ones with snapshot_installed. */
void snapshot_install_begin(struct node *n, struct node_group *g, uint64_t index, uint64_t term);
/* Works like snapshot_install_reset, and also removes from the disk what a failed transfer has written. */
void snapshot_install_abandon(struct node *n, struct node_group *g);
/* Returns true if so much waits for the disk that no more should be fetched yet. */
bool snapshot_install_is_busy(const struct node *n, const struct node_group *g);
/* Frees the replica's present state unless it is small, so that memory never holds it beside a fetched one. The caller must apply no entry until
 * snapshot_installed. */
void snapshot_release_state(struct node *n, struct node_group *g);
bool snapshot_install_complete(struct node_group *g);
void snapshot_installed(struct node *n, struct node_group *g);
void snapshot_install_reset(struct node *n, struct node_group *g); /* what was received is of no use, or in its place */
bool snapshot_restore_piece(struct node *n, struct node_group *g, slice_t piece);
bool snapshot_restore_end(struct node *n, struct node_group *g);

#endif
