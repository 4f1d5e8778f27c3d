/* Checkpoints and state transfer under PBFT (docs/internals/pbft.md, "State transfer"). Under Raft,
 * node_group.checkpoints is NULL and none of this is used.
 *
 * A mark is the log entry (ENTRY_CHECKPOINT) at which a PBFT checkpoint is taken. The state at a mark consists of the
 * last snapshot that a quorum agreed on, and the entries since, which are divided into runs of consecutive entries. A
 * manifest lists the digests of the parts of that state. A lagging replica fetches the parts, and verifies each against
 * its digest. */
#ifndef SYN_NODES_BASE_NODE_STATE_TRANSFER_CHECKPOINT_H
#define SYN_NODES_BASE_NODE_STATE_TRANSFER_CHECKPOINT_H

#include "nodes/base_node/membership/version_reports.h"
#include "nodes/service.h"
#include "nodes/state_machine/log_history.h"

/* A replica can send other replicas its state as of this many recent checkpoints. */
enum { CHECKPOINT_MARKS = 4 };

/* Describes a snapshot as other replicas fetch it. It consists of chunks, which are blocks of queue messages stored
 * outside the snapshot file (struct machine_chunks), and pieces, which are the file's bytes split into equal
 * lengths. */
struct checkpoint_snapshot {
    uint64_t index, term, bytes;
    bool complete; /* All digests have been computed or received. */
    uint32_t chunks;
    /* The digests of the `chunks` chunks, followed by those of the pieces. */
    struct buf digests;
    struct buf locations[SERVICE_IDS]; /* Where this node stores the chunks, by service ID. */
};

/* The header of a manifest, the list of digests that describes the state at a checkpoint. The encoded header has the
 * size of one digest. It is followed by the digests of the chunks and pieces of the snapshot at `index`, and then by
 * one digest for each run of consecutive entries from there up to index `upto`. */
struct checkpoint_manifest {
    uint64_t index, term, upto;
    uint32_t chunks, pieces;
};

/* Appends the encoded header to `out`. */
void checkpoint_manifest_encode(struct buf *out, const struct checkpoint_manifest *header);

/* Reads the header of a whole manifest. Returns false if the manifest is inconsistent, which can happen only if more
 * than f replicas are faulty, since a quorum has signed it. */
bool checkpoint_manifest_decode(slice_t manifest, struct checkpoint_manifest *out);

/* One checkpoint, with the data from which its manifest is built. */
struct checkpoint_mark {
    /* The checkpoint's PBFT sequence number, the log index of its entry, and the index of the newest snapshot that a
     * quorum had agreed on by then. */
    uint64_t seq, index, snapshot;
    /* The manifest has been passed to consensus. */
    bool published;
    uint32_t n_runs;
    /* The runs of entries between the snapshot and the mark. The array is owned by the mark. */
    struct history_run *runs;
};

/* The buffers that split the snapshot being written into frames and pieces. */
struct checkpoint_stream {
    struct buf frame;  /* State machine output that does not fill a frame yet. */
    struct buf out;    /* Framed bytes that do not fill a piece yet. */
    bool complete;     /* The whole state is serialized, and `out` holds the last piece, which is not written yet. */
    bool write_failed; /* A disk write failed. The snapshot's digests are still computed. */
};

/* The part that is being read from disk for another replica or for a backup. Only one part is served at a time. */
struct state_transfer_sender {
    bool busy;
    uint64_t backup_request; /* The local request that waits for the part, or 0 if replica `to` does. */
    node_id_t to;
    /* The PBFT sequence number of the checkpoint that the part belongs to. */
    uint64_t seq;
    uint32_t part;
    /* request_no numbers the requests, so that a late disk read for an earlier one is recognized. If the part consists
     * of log entries, `next` to `last` are the indexes still to be read. */
    uint64_t request_no, next, last;
    struct buf bytes;
    /* A copy of the checkpoint that each member is fetching, by the member's position in the group. A busy group takes
     * many newer ones before a transfer ends. */
    struct checkpoint_mark marks[CONSENSUS_MEMBERS_MAX];
};

/* The phases of receiving a state. After a failure, the remaining parts are discarded. TRANSFER_WRITING waits for the
 * snapshot's last piece to reach the disk. */
enum transfer_phase {
    TRANSFER_IDLE,
    TRANSFER_FAILED,
    TRANSFER_CHUNKS,
    TRANSFER_PIECES,
    TRANSFER_WRITING,
    TRANSFER_RUNS
};

/* The progress of fetching a state from other replicas. */
struct state_transfer_receiver {
    enum transfer_phase phase;
    uint64_t index, term; /* The index and term of the snapshot being fetched. */
    uint32_t chunks, pieces;
    uint32_t part;     /* The number of the last part that was received. */
    struct buf wanted; /* One byte per part of the snapshot: 1 if it must be fetched, 0 if this node has it. */
    struct buf piece;  /* The piece being restored. Its first `at` bytes have been consumed. */
    size_t at;
};

/* A PBFT replica's state for checkpoints, snapshots and state transfer. */
struct group_checkpoints {
    struct history history;
    /* The index of the entry whose vote completed the quorum for the newest agreed snapshot (history.agreed). */
    uint64_t agreed_at;
    struct checkpoint_snapshot snapshots[2]; /* The agreed snapshot and the next one, in either order. */
    struct checkpoint_mark marks[CHECKPOINT_MARKS];
    uint32_t n_marks; /* The number of marks ever stored. `marks` is a ring buffer. */
    /* The next snapshot is due but the previous one is not written yet, so no entries are applied. */
    bool apply_paused;
    /* True from the start of fetching a snapshot until one is installed, even if transfers fail in between. The old
     * state cannot be continued, because its own snapshot was abandoned, and taking a snapshot determines where chunks
     * end. Its later snapshots would differ from those of the other replicas. */
    bool needs_snapshot;
    uint64_t voted_index;     /* The index of the last snapshot that this process has voted for. */
    uint64_t next_request_ms; /* The earliest time at which this node may request a snapshot again. */
    uint64_t hold_ms;         /* When this node last proposed META_SNAPSHOT_HOLD. */
    struct version_reports reports;
    struct checkpoint_stream stream;
    /* Two sections of a snapshot that is being restored, kept until the restore ends: the trailer
     * (checkpoint_put_trailer), and the output of history_save. */
    struct buf trailer, restored_history;
    struct state_transfer_sender sender;
    struct state_transfer_receiver receiver;
};

/* Returns true if entries may be applied. Applying stops while a snapshot is due but the previous one is unfinished. It
 * also stops until a fetched snapshot has replaced the state. */
static inline bool checkpoint_can_apply(const struct group_checkpoints *p)
{
    return !p->apply_paused && !p->needs_snapshot;
}

/* --- Marks and votes (checkpoint.c) */

/* Allocates g->checkpoints. Does nothing under Raft, or if it is already allocated. */
void checkpoint_init(struct node *n, struct node_group *g);

/* Frees g->checkpoints, if it is allocated, and sets it to NULL. */
void checkpoint_free(struct node_group *g);

/* Adds an entry to the group's history, which hashes all entries since the agreed snapshot. Call it before the entry is
 * applied. */
void checkpoint_before_entry(struct node_group *g, const struct entry *e);

/* If the entry just applied is an ENTRY_CHECKPOINT, records the checkpoint and starts a snapshot if one is due. It also
 * passes the digests of the state to consensus, if they are known yet (checkpoint_publish). */
void checkpoint_after_entry(struct node *n, struct node_group *g, const struct entry *e);

/* Applies a member's SERVICE_META operation: a snapshot vote, a request for a snapshot, a backup or a hold, or one
 * of version_reports.h. Anything else is counted as a refused entry. */
void checkpoint_apply_meta(struct node *n, struct node_group *g, const struct applied_op *e);

/* Passes to consensus the manifest (the list of digests) of each recent checkpoint that it does not have yet. A
 * checkpoint whose snapshot is still being hashed is left for a later call. */
void checkpoint_publish(struct node_group *g);

/* Does one turn's work: proposes this node's votes, publishes manifests, advances the snapshot, and serves and fetches
 * parts. */
void checkpoint_turn(struct node *n, struct node_group *g);

/* Returns the description of the snapshot at `index`, or NULL if this node has none. */
struct checkpoint_snapshot *checkpoint_find_snapshot(struct group_checkpoints *p, uint64_t index);

/* Returns an empty description for the snapshot at `index`. There are only two slots, so it overwrites an existing
 * description of that index, or else the slot that does not hold the snapshot that a quorum has agreed on. */
struct checkpoint_snapshot *checkpoint_new_snapshot(struct group_checkpoints *p, uint64_t index, uint64_t term);

/* Returns a copy of a description, which the caller passes to checkpoint_snapshot_free. That function accepts NULL. */
struct checkpoint_snapshot *checkpoint_snapshot_copy(const struct checkpoint_snapshot *s);
void checkpoint_snapshot_free(struct checkpoint_snapshot *s);

/* Returns the digest over all of a snapshot's chunk and piece digests. Members vote on this value. */
struct history_digest checkpoint_root_digest(const struct node *n, const struct checkpoint_snapshot *s);

/* Appends the manifest of the state that consists of snapshot `s`, which may be NULL, and the entries up to index
 * `upto`. The digests of the runs of those entries are left to the caller. */
void checkpoint_put_manifest(struct buf *out, const struct checkpoint_snapshot *s, uint64_t upto);

/* Asks the group for a snapshot on behalf of a backup, unless one is under way or was asked for a moment ago. */
void checkpoint_request_backup(struct node *n, struct node_group *g);

/* Asks the group to postpone its next snapshot, because a replica or a backup is fetching the state from this node. */
void checkpoint_hold_snapshot(struct node *n, struct node_group *g);

/* Makes the pending snapshot the agreed one if it is the state that a restored cluster starts from. That snapshot needs
 * no votes, because the cluster's ID is derived from its digest. */
void checkpoint_accept_first_snapshot(const struct node *n, struct node_group *g);

/* Returns the mark with PBFT sequence number `seq`, or NULL if it is not among the recent ones. */
const struct checkpoint_mark *checkpoint_find_mark(const struct group_checkpoints *p, uint64_t seq);

/* --- Snapshots that are identical on all replicas (checkpoint_snapshot.c) */

/* Starts a snapshot of the state after the last applied entry. If the previous snapshot is unfinished, applying pauses
 * until this one can start. */
void checkpoint_snapshot_begin(struct node *n, struct node_group *g);

/* Serializes a bounded portion of the snapshot in progress, if a step is due. */
void checkpoint_snapshot_step(struct node *n, struct node_group *g);

/* Writes the snapshot's last piece, which deletes the previous snapshot. That happens only once a quorum has voted for
 * the new one, and a stable checkpoint covers those votes. Discards the snapshot instead if it differs from the one
 * that the quorum voted for, or if a write has failed. */
void checkpoint_snapshot_finish(struct node *n, struct node_group *g);

/* Takes the next step of the snapshot at once, during log replay at startup. Returns false if none is left but writing
 * the last piece. */
bool checkpoint_snapshot_step_now(struct node *n, struct node_group *g);

/* Handles EV_SNAP_WRITTEN. After a failed write nothing more is written, but the digests are still computed, so that
 * this replica can vote for the snapshot. */
void checkpoint_on_written(struct node *n, struct node_group *g, const struct event *ev);

/* Called when the snapshot in progress has been stored or discarded. Starts the next one if it was waiting. */
void checkpoint_snapshot_written(struct node *n, struct node_group *g);

/* Parses the head of a snapshot that is being restored into g->install. Returns false if the head is malformed or has
 * an unsupported version. */
bool checkpoint_restore_head(struct node *n, struct node_group *g, slice_t part);

/* Restores the digests, chunk locations and history after a local snapshot has been read at startup. Returns false if
 * they are malformed. */
bool checkpoint_restore_end(struct node_group *g);

/* Replaces the history with that of the restored snapshot at `index`, and forgets all recent checkpoints. Index 0
 * stands for the empty state before the first entry. Returns false if the stored history is malformed. */
bool checkpoint_reset(struct group_checkpoints *p, uint64_t index);

/* Appends the snapshot file's trailer, which holds the snapshot's digests and where this node stores its chunks of
 * queue messages. The locations differ between nodes, so replicas do not compare the trailer. */
void checkpoint_put_trailer(struct node_group *g, struct buf *out);

/* --- State transfer (state_transfer_send.c and state_transfer_recv.c) */

/* Starts reading the next part that another replica has requested, unless a read is in progress. */
void state_transfer_serve(struct node *n, struct node_group *g);

/* Starts reading part `number` of the stored snapshot `s`, counting its chunks and then its pieces from 0. The local
 * request `request` gets the part as a bulk string, or null if it cannot be read. No other read may be in progress. */
void state_transfer_serve_backup(struct node *n, struct node_group *g, const struct checkpoint_snapshot *s,
                                 uint32_t number, uint64_t request);

/* Handles EV_SNAP_READ and EV_LOG_READ for the part being served, and sends the part once it is complete. */
void state_transfer_on_read(struct node *n, struct node_group *g, const struct event *ev);

/* Processes the manifests and verified parts that consensus has received, as fast as the disk and the state machines
 * accept them. */
void state_transfer_fetch(struct node *n, struct node_group *g);

/* Handles EV_SNAP_WRITTEN for a fetched snapshot, and installs the snapshot after its last piece. Returns false if no
 * fetched snapshot is being written. */
bool state_transfer_on_written(struct node *n, struct node_group *g, const struct event *ev);

#endif
