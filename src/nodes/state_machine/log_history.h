/* Under PBFT, describes a group's state by digests: the newest snapshot on which a quorum has agreed, and all entries
 * after it (docs/internals/pbft.md, "Interface to the node"). The entries are hashed in "runs", which are
 * ranges of consecutive entries.
 *
 * The history is replicated state. Its only input is the applied entries, so all replicas take their snapshots at the
 * same entries and compute the same digests. It only decides and records; the node writes the snapshots. */
#ifndef SYN_NODES_STATE_MACHINE_LOG_HISTORY_H
#define SYN_NODES_STATE_MACHINE_LOG_HISTORY_H

#include "consensus/consensus.h"
#include "utils/buf.h"

struct history_digest {
    uint8_t b[CONSENSUS_DIGEST_BYTES];
};

/* A run: the log entries from index `first` to `last`. The digest covers the header from history_run_begin and the
 * encoded entries. */
struct history_run {
    uint64_t first, last;
    struct history_digest digest;
};

/* A member's description of a snapshot that it has written. The digest `root` covers all of the snapshot's bytes. */
struct history_snapshot {
    uint64_t index, bytes;
    struct history_digest root;
};

/* What one member has reported through the log. */
struct history_member {
    node_id_t node;
    uint32_t version; /* the cluster version that the member is ready for */
    /* The version that the member has voted to adopt without waiting for all reports, or 0. Snapshots omit it, so it is
     * cleared whenever one is taken. */
    uint32_t voted_version;
    bool wants_snapshot; /* the member has asked for an early snapshot */
    /* The last snapshot that the member has reported. */
    struct history_snapshot vote;
};

struct history_options {
    const struct pbft_crypto *crypto;
    uint32_t members;       /* the number of members, which never changes */
    uint64_t log_bytes_min; /* the minimum bytes of entries between two regular snapshots */
    uint32_t run_bytes;     /* the maximum size of a run; a larger entry gets a run of its own */
};

struct history {
    struct history_options o;
    uint64_t identity; /* tells this cluster from a reinstalled one; 0 until history_choose_identity */
    /* The newest snapshot that a quorum has agreed on. Index 0 stands for the empty state before the first entry. */
    struct history_snapshot agreed;
    /* The index of the snapshot that is waiting for a quorum, or 0 if there is none. */
    uint64_t pending_index;
    /* The total size of the entries after the pending snapshot, or after the agreed one if none is pending. */
    uint64_t logged_bytes;
    struct history_member member[CONSENSUS_MEMBERS_MAX]; /* the members that have reported, sorted by node ID */
    uint32_t n_members;
    bool backup_requested;    /* a backup waits for the next snapshot */
    uint64_t held_until_ms;   /* the log time at which the hold expires, or 0 if there is none (history_hold) */
    uint64_t last;            /* the index of the last entry that was added */
    uint64_t from;            /* the index of the first entry that `runs` and `open` cover */
    struct history_run *runs; /* the closed runs, oldest first; owned */
    uint32_t n_runs, cap_runs;
    struct buf open; /* the encoding of the run that is still growing; may be empty */
};

/* Initializes an empty history. */
void history_init(struct history *h, const struct history_options *o);
/* Frees the history's memory, and leaves it empty with the same options. */
void history_fini(struct history *h);

/* Adds an applied entry. Its index must be h->last + 1. */
void history_entry(struct history *h, const struct entry *e);
/* Derives the identity, unless there is one, from the newest entries, which have their requesters' Unix times. Call it
 * after history_entry, and before history_mark. */
void history_choose_identity(struct history *h);
/* Reports that the last entry added was a checkpoint mark (ENTRY_CHECKPOINT), the only kind of entry at which a
 * snapshot can be taken. Returns true if the caller must take a snapshot of the state after that entry. */
bool history_mark(struct history *h);
/* Postpones the snapshot that the size of the log would cause, until history_expire_hold reaches log time `until_ms`. A
 * replica that is fetching the agreed snapshot would have to start over. Requests for a snapshot still take effect, so
 * a faulty member can lengthen the log only as far as the others allow. */
void history_hold(struct history *h, uint64_t until_ms);
/* Ends the hold if it has expired at log time `now_ms`. */
void history_expire_hold(struct history *h, uint64_t now_ms);
/* Records that member `by` has written the pending snapshot. Returns true if a quorum has now reported the same
 * snapshot, which thereby becomes the agreed one. */
bool history_vote_snapshot(struct history *h, node_id_t by, const struct history_snapshot *s);
/* Records that member `by` wants an early snapshot, because it has no disk space for a longer log. Up to f members may
 * be faulty, so the request is trusted once f+1 have made it. A snapshot is then taken at the next checkpoint mark. */
void history_request_snapshot(struct history *h, node_id_t by);
/* Records that a backup needs a new snapshot, which is then taken at the next checkpoint mark. One member's request is
 * enough, because a faulty member can cause only load with it. */
void history_request_backup(struct history *h);
/* Makes the pending snapshot, which `s` describes, the agreed one. */
void history_accept_snapshot(struct history *h, const struct history_snapshot *s);
/* Records the cluster version that member `by` is ready for. Returns the lowest of all members' reports, or 0 if some
 * have not reported yet. */
uint32_t history_report_version(struct history *h, node_id_t by, uint32_t version);
/* Records that member `by` votes to adopt `version` without the members that have not reported it. The vote counts only
 * after its own report of at least that version. Returns true if a quorum has now voted for that version. */
bool history_vote_version(struct history *h, node_id_t by, uint32_t version);
/* Returns what `node` has reported, or NULL if it has reported nothing. */
const struct history_member *history_member(const struct history *h, node_id_t node);

/* Returns the runs after the agreed snapshot, including the one that is still growing, and stores their number in *n.
 * The caller frees the array. Returns NULL if they are not known, which is the case from history_load until a quorum
 * has agreed on the loaded snapshot. */
struct history_run *history_runs(const struct history *h, uint32_t *n);
/* Returns the position in h->runs of the run that begins at entry index + 1. Returns n_runs if the closed runs end at
 * `index`, and UINT32_MAX if `index` is not a run boundary. */
uint32_t history_run_after(const struct history *h, uint64_t index);

/* Appends the history's part of a snapshot. The pending snapshot must be at the last entry. */
void history_save(const struct history *h, struct buf *out);
/* Replaces the history by one that knows no members and has a pending snapshot at `index`. */
void history_restart(struct history *h, uint64_t index);
/* Replaces the history by what history_save wrote for the snapshot at `index`, which becomes the pending one. Returns
 * false if the bytes are malformed. */
bool history_load(struct history *h, uint64_t index, slice_t bytes);

/* Appends the header of a run that begins at entry `first`. The encoded entries follow it, both when the run is hashed
 * and when it is sent to another replica. */
static inline void history_run_begin(struct buf *out, uint64_t first)
{
    buf_put_u64(out, first);
}

#endif
