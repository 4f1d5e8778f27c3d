/* The PBFT core: the state of one replica and the functions that drive it. The specification is docs/internals/pbft.md,
 * which defines the rules that comments cite (Q1, N3, D1 and so on).
 *
 * A replica is a pure object that does no I/O. The caller sets the time with pbft_clock, passes in messages, requests
 * and completed writes, and calls pbft_turn at the end of each event loop iteration (a "turn"). It then calls each of
 * these until it returns false: pbft_take_write, pbft_take_msg, pbft_take_committed, pbft_take_install and
 * pbft_wants_part. The bytes that they return are borrowed until the next call that is not one of them.
 *
 * Replicas are numbered 0 to n-1, and at most f of the n = 3f+1 may be faulty. As in Castro and Liskov's paper, h and H
 * are the low and high watermarks, and K is the checkpoint interval. The "window" is the range (h, H] of sequence
 * numbers. A "run" is a series of consecutive requests that one replica, their "origin", signs together. A "batch" is
 * the list of runs that one sequence number orders. A "vote" is a signed PRE-PREPARE or PREPARE. */
#ifndef SYN_CONSENSUS_PBFT_H
#define SYN_CONSENSUS_PBFT_H

#include "consensus/catch_up.h"
#include "consensus/pbft/pbft_msg.h"
#include "utils/assert.h"
#include "utils/mutant.h"
#include "utils/prng.h"

enum {
    /* The number of checkpoints remembered for each replica, this one included: two in the window, the stable one, and
     * one that is being computed. */
    PBFT_CHECKPOINTS_KEPT = 4,
    /* The most batches that the primary proposes ahead of execution. A deeper pipeline would gain nothing. */
    PBFT_PIPELINE = 16,
    /* How long the primary delays a batch to wait for more requests. */
    PBFT_LINGER_MS = 1,
    /* While agreeing on a batch takes at least PBFT_SLOW_BATCH_MS, a backup may have PBFT_SMALL_RUNS_MAX runs
     * outstanding that are smaller than linger_bytes. Otherwise it has one (pbft.md, "Batching"). */
    PBFT_SLOW_BATCH_MS = 10,
    PBFT_SMALL_RUNS_MAX = 2,
    /* The assumed throughput of a link and of disks under load. Retransmission timeouts grow with the size of a
     * message, so that a large one is not sent again while it is still in transit. */
    PBFT_SLOW_BYTES_PER_MS = 4096,
    /* The view change timeout doubles at most this many times. */
    PBFT_DOUBLINGS_MAX = 10,
    /* A replica that lost its disk has forgotten its votes. It votes again only once its low watermark is this many
     * windows above the highest that its peers reported, where it cannot contradict them (pbft.md, "Lost disk"). */
    PBFT_LOST_WINDOWS = 4,
    /* The number of epochs (see pbft_options.epoch) skipped after a disk loss, so that no request number is reused. The
     * previous process may have started in the same second, or have counted its epoch up from there. */
    PBFT_LOST_EPOCHS = 60,
    /* An idle replica sends STATUS, its periodic progress report, only once in this many resend intervals. */
    PBFT_IDLE_RESENDS = 10,
    /* The most sequence numbers whose messages are retransmitted in reply to one STATUS. */
    PBFT_RESEND_SLOTS = 16,
    /* The most bytes of batches and checkpoint parts sent to one peer per resend_ms. Further fetches are dropped. */
    PBFT_SERVED_BYTES_MAX = 8 << 20
};

/* The settings of a replica. They do not change after pbft_new. */
struct pbft_options {
    /* The number of replicas (3f+1, from 4 to 16), and the number of this one. */
    uint32_t n, self;
    /* The cluster and group IDs are part of every signed statement, so a signature is not valid elsewhere. */
    uint64_t cluster;
    uint32_t group;
    uint64_t seed; /* Seeds the nonces. */
    /* The count of executed requests starts here. It is 0 unless the cluster was restored from a backup. */
    uint64_t first_index;
    /* The lowest epoch (the upper half of a request number) that this start may use. Wall time in seconds is suitable,
     * because it keeps growing even if the disk is lost. The epoch is also raised above the one stored on disk. */
    uint32_t epoch;
    struct pbft_crypto crypto;
    uint32_t interval; /* K. At most PBFT_WINDOW_MAX / 2. */
    /* CLOCK_SLACK: the replica votes for a batch only if its time is this close to the local wall clock. */
    uint32_t slack_ms;
    /* A request that is not executed within this time, or three resend_ms if that is shorter, is sent to all
     * replicas. */
    uint32_t request_ms;
    /* The view change timeout, before any doubling. */
    uint32_t view_ms;
    /* The interval between STATUS messages, which trigger retransmission. */
    uint32_t resend_ms;
    /* The primary adds no run that would take a batch beyond this size, unless the batch is empty. */
    uint32_t batch_bytes_max;
    /* While fewer bytes of requests than this are waiting, they are held so that they share signatures, normally
     * until the previous run or batch has been executed. 0 disables the delay. */
    uint32_t linger_bytes;
    /* After proposing this many bytes in one checkpoint interval, the primary fills the rest of it with empty batches.
     * This bounds the batches kept in memory and on disk until the next checkpoint. 0 disables the padding. */
    uint32_t interval_bytes;
    /* The limit on the bytes of unexecuted requests queued for each origin. */
    uint32_t queue_bytes_max;
};

/* The protocol's own part of the replicated state. Every checkpoint covers it. */
struct pbft_exec_state {
    /* The number of batches executed, and the number of requests executed. */
    uint64_t seq, index;
    /* The log time: the group's own clock, which advances by the differences between batch times (pbft.md, T1). */
    uint64_t log_ms;
    /* The time of the latest batch, and the view in which that batch was first proposed. */
    uint64_t time_ms, batch_view;
    /* The highest batch_view so far, plus 1. The node's log entries carry it in place of a Raft term. */
    uint64_t term;
    /* The number of the last executed request of each origin. */
    uint64_t last_request[PBFT_MEMBERS_MAX];
};

/* PBFT_OPERATION is a request to apply. PBFT_TAKE_CHECKPOINT means that the caller must call pbft_checkpoint for
 * `seq`. */
enum pbft_applied_kind { PBFT_OPERATION, PBFT_TAKE_CHECKPOINT };
/* One step of execution, as returned by pbft_take_committed. */
struct pbft_applied {
    enum pbft_applied_kind kind;
    /* `seq` is the batch's sequence number. The others are the values of struct pbft_exec_state after this step. */
    uint64_t seq, index, term, log_ms;
    /* For PBFT_OPERATION only: the replica that made the request, the request's number, and its bytes. */
    uint32_t origin;
    uint64_t number;
    slice_t payload;
};

/* Records that the caller must make durable and then confirm with pbft_written(no). */
struct pbft_write {
    uint64_t no;
    slice_t records;
    bool replace; /* The records replace all earlier ones. */
};
/* A message for the caller to send to replica number `to`. */
struct pbft_out {
    uint32_t to;
    enum pbft_type type;
    slice_t bytes;
};

/* The steps of a state transfer, in the order in which pbft_take_install returns them. A checkpoint's state is fetched
 * in pieces called "parts", and its "manifest" lists their digests. */
enum pbft_install_kind {
    /* `bytes` lists the digests of the checkpoint's parts. The caller must call pbft_request_parts. */
    PBFT_INSTALL_MANIFEST,
    /* `bytes` is a requested part, already verified against its digest. */
    PBFT_INSTALL_PART,
    /* All requested parts have been delivered. The caller must call pbft_installed. */
    PBFT_INSTALL_DONE
};
/* One step of the transfer of the checkpoint at `seq`. Parts are numbered from 1. */
struct pbft_install {
    enum pbft_install_kind kind;
    uint64_t seq;
    uint32_t part;
    slice_t bytes;
};

/* Proof that a replica is faulty: it signed two different digests for one view and sequence number. */
struct pbft_equivocation {
    uint32_t replica;
    enum pbft_type type;
    uint64_t view, seq;
    struct pbft_digest digest[2];
    struct pbft_sig sig[2];
};

/* An encoded batch with its digest. It is reference counted through pbft_body_set. */
struct pbft_body {
    uint32_t refs;
    struct pbft_digest digest;
    size_t len;
    uint8_t bytes[];
};

/* The latest vote or COMMIT that one replica sent for a sequence number. `sig` is unused for a COMMIT, which is not
 * signed. */
struct pbft_logged_vote {
    bool present;
    /* True if `sig` is known to be valid. Otherwise only the link has authenticated the vote (pbft.md, N10). */
    bool verified;
    uint64_t view;
    struct pbft_digest digest;
    struct pbft_sig sig;
};

/* The message log for one sequence number in the window. */
struct pbft_slot {
    uint64_t seq; /* 0 if the slot is unused. */
    /* True if this replica has assigned `digest` to this sequence number in `view`. */
    bool pre_prepared;
    uint64_t view;
    struct pbft_digest digest;
    struct pbft_body *body; /* NULL if the batch was missing, or is the null batch (a gap filler). */
    /* The latest vote and the latest COMMIT of each replica. */
    struct pbft_logged_vote prepares[PBFT_MEMBERS_MAX], commits[PBFT_MEMBERS_MAX];
    /* The prepared certificate of the highest view for which this replica also has the batch, and that batch. */
    struct pbft_cert prepared;
    struct pbft_body *prepared_body;
    /* The write that stores `prepared`. It is reset to 0 once the write is durable and this replica's COMMIT counts. */
    uint64_t prepared_write_no;
    /* The DECIDED message of each replica, in which it reports that it has seen this batch committed. */
    struct {
        bool present;
        uint64_t view;
        struct pbft_digest digest;
    } decided_by[PBFT_MEMBERS_MAX];
    /* True once the batch is known to be committed, by a quorum of COMMITs or by f+1 DECIDED messages. */
    bool decided;
    uint64_t decided_view; /* The view of the deciding COMMITs. */
    struct pbft_digest decided_digest;
    struct pbft_body *decided_body;
    struct pbft_digest wanted; /* The digest of the missing batch that was requested with FETCH. */
    /* The batch most recently received or proposed for this sequence number. */
    struct pbft_body *fetched;
    uint64_t fetch_sent_ms;
    /* The batch of a PRE-PREPARE in `proposal_view` whose runs have not been verified yet, or NULL (pbft.md, N11). */
    struct pbft_body *proposal;
    uint64_t proposal_view;
    /* True if the slot needs signatures verified at the end of the turn, unless further votes make that needless. */
    bool needs_verification;
    /* The monotonic time at which a digest was first assigned to this sequence number. */
    uint64_t pre_prepared_ms;
    /* The time at which this replica last retransmitted its messages for this slot to each peer. */
    uint64_t resent_ms[PBFT_MEMBERS_MAX];
    /* The local wall clock minus the batch's time, if the difference was too large to vote. Otherwise 0. */
    int64_t clock_skew_ms;
    uint64_t clock_skew_view; /* The view of that batch. */
};

/* The time by which pauses have extended the wait that began at since_ms, and the longest of those pauses. */
struct pbft_extension {
    uint64_t since_ms, ms, longest_ms;
};

/* A replica's measure of how promptly the primary of `view` orders requests (pbft.md, P1 and P3). */
struct pbft_pace {
    uint64_t view, wasted_ms;
    uint64_t paused_ms;    /* When the last pause ended. */
    uint64_t suspected_ms; /* When this replica last found a primary too slow. */
    uint32_t doublings;    /* How often that has doubled the delay that it allows. */
    bool too_slow;         /* The next turn suspects the view. */
    uint64_t holds_up_ms;  /* Since when the group has waited for this primary's checkpoint; 0 if it does not. */
};

/* An encoded run that waits to be executed. */
struct pbft_queued_run {
    struct pbft_queued_run *next;
    /* The numbers of its first and last request, the time it was queued, and the time of its next retransmission. */
    uint64_t first, last, since_ms, resend_at_ms;
    bool is_resent;
    size_t len;
    uint8_t bytes[];
};
/* The unexecuted runs of one origin, in order. */
struct pbft_queue {
    struct pbft_queued_run *head, *tail;
    size_t bytes;
    uint64_t served_ms; /* When a run from this queue was last executed. */
    struct pbft_extension extension;
};

/* A checkpoint of this replica's own state. `seq` is 0 if the element is unused. */
struct pbft_own_checkpoint {
    uint64_t seq;
    struct pbft_exec_state exec;
    /* True once `manifest` and `digest` are filled in. */
    bool has_digest;
    /* The encoded `exec` followed by the digests of the state's parts. `digest` is its hash. */
    struct buf manifest;
    struct pbft_digest digest;
};
/* A replica's CHECKPOINT message. */
struct pbft_checkpoint_vote {
    uint64_t seq;
    struct pbft_digest digest;
    struct pbft_sig sig;
};

/* An outgoing message. `to` has a bit for each replica that it has yet to be sent to. The message is held until write
 * number `after_write_no` is durable. */
struct pbft_pending_msg {
    uint32_t to;
    enum pbft_type type;
    uint64_t after_write_no;
    struct buf bytes;
};

/* What this replica knows about another replica. It also keeps its own messages in such a record. */
struct pbft_peer {
    /* The peer's latest valid VIEW-CHANGE, encoded, or empty if there is none. */
    struct buf view_change;
    /* The view and the low watermark in `view_change`. */
    uint64_t change_view, change_h;
    /* The highest view that the peer has asked for with SUSPECT, a non-binding request for a view change. */
    uint64_t wanted_view;
    /* When the primary first saw that the peer had left alone for a later view, or 0 (pbft.md, V3). */
    uint64_t stranded_ms;
    /* How often this process has resigned as primary to let the peer rejoin (pbft.md, V3). */
    uint32_t handovers;
    /* Until this time, the replica's runs and the decisions on them also travel through the backups (pbft.md, P2). */
    uint64_t detour_until_ms;
    struct pbft_checkpoint_vote checkpoints[PBFT_CHECKPOINTS_KEPT];
    /* The peer's latest STATUS, and the time at which this replica last replied to one. */
    struct pbft_status_msg status;
    uint64_t status_replied_ms;
    /* The last batch that the peer has reported as executed or has since sent COMMIT for. It affects only what
     * operators see, and readiness. */
    uint64_t progress_seq;
    /* The start of the current rate limit period, and the bytes served to the peer in it (see pbft_may_serve). */
    uint64_t served_since_ms, served_bytes;
    /* True if the peer has echoed the nonce that this replica sent after losing its disk. */
    bool echoed;
};

/* A batch that a NEW-VIEW carries over from an earlier view. */
struct pbft_reproposal {
    uint64_t seq;
    struct pbft_digest digest;
};

/* One replica. */
struct pbft {
    struct pbft_options o;
    struct prng prng;
    /* The monotonic time and the wall time, as set by pbft_clock. */
    uint64_t now_ms, wall_ms;
    /* True if a new view contradicts a decided batch, which takes more than f faulty replicas. The replica then stops
     * taking part. */
    bool halted;

    uint64_t view;
    /* True if the replica takes part in `view`, and false while it waits for that view's NEW-VIEW. */
    bool active;
    /* The write that stores `view` and `active`. */
    uint64_t view_write_no;
    /* view_since_ms is when the replica requested or entered `view`. change_at_ms is when it stops waiting for NEW-VIEW
     * and asks for the next view, or 0 until a quorum has asked for this one. */
    uint64_t view_since_ms, change_at_ms;
    struct pbft_extension change_extension;
    /* How long a write to this replica's disk currently takes. The view change timers allow for it. */
    uint64_t disk_delay_ms;
    /* Until late_until_ms, a batch may be lateness.ms older than slack_ms allows, because it waited during pauses. */
    struct pbft_extension lateness;
    uint64_t late_until_ms;
    /* The number of times that the view change timeout has doubled. */
    uint32_t attempts;
    struct pbft_pace pace;
    /* True if signatures are verified only when they are needed (pbft.md, N10 and N11). The node sets it once no
     * replica can return to a release that cannot read the resulting certificates. */
    bool lazy_verification;
    /* True if this replica's runs carry timestamps. The node sets it at the floor version. In a new cluster, which
     * begins below that, the previous release discards such runs. */
    bool run_times;
    /* The number of invalid signatures in votes, and in batches, that were found after pbft_step had returned. */
    uint64_t late_bad_votes, late_bad_batches;
    /* True if the replica suspects its view because its own timeout expired, and not only because others do. */
    bool timed_out;
    /* The NEW-VIEW of the current view, kept for replicas that missed it. */
    struct buf new_view;
    /* The paper's min-s and max-s: the NEW-VIEW carried over the sequence numbers in (min_s, max_s]. */
    uint64_t min_s, max_s;
    struct pbft_reproposal reproposals[PBFT_WINDOW_MAX];
    uint32_t n_reproposals;

    /* The low watermark h, and the size of the window, 2K. */
    uint64_t low_watermark, window;
    struct pbft_cert stable; /* The certificate of the checkpoint at h. */
    /* An array of `window` slots. Sequence number s uses the slot at s % window. */
    struct pbft_slot *slots;
    uint64_t next_seq; /* The next sequence number to propose as primary. */

    struct pbft_exec_state exec;
    /* How far execution has got in batch `seq`: the unread runs and requests, and the next request's number. */
    struct {
        bool in_batch, in_run;
        struct reader runs, requests;
        uint32_t origin;
        uint64_t number, seq;
    } cursor;
    struct pbft_own_checkpoint checkpoints[PBFT_CHECKPOINTS_KEPT];
    /* True if the local state is known to be wrong or incomplete. Execution stops until a state transfer replaces
     * it. */
    bool needs_state_transfer;
    /* How often the local state has differed from a stable checkpoint since the process started. */
    uint32_t state_mismatches;
    /* True after a restart, until the node has been asked for the digests of its state at h (pbft.md, D5). */
    bool checkpoint_at_start;
    /* The latest stable checkpoint that this replica has not reached. There is none if `signers` is 0. */
    struct pbft_cert target;
    /* The latest checkpoint whose manifest this replica has fetched, and the write that records it (pbft.md, C5). There
     * is none if `signers` is 0. */
    struct pbft_cert fetched;
    uint64_t fetched_write_no;
    bool stores_fetched;  /* True once `fetched` has been written, so that it must be part of every rewrite. */
    uint64_t progress_ms; /* When exec.seq last advanced. */

    /* The epoch stored on disk, and the write that stores it. No run is sent before that write is durable. */
    uint32_t epoch;
    uint64_t epoch_write_no;
    /* The number of the first request in `open_run`. */
    uint64_t next_number;
    /* This replica's requests that have not been signed as a run yet, and their count. */
    struct buf open_run;
    uint32_t n_open_run;
    struct pbft_queue queues[PBFT_MEMBERS_MAX];
    /* Primary only: the last request of each origin that has been put into a batch. */
    uint64_t ordered[PBFT_MEMBERS_MAX];
    /* Primary only: the bytes proposed in the current checkpoint interval. */
    uint64_t interval_bytes;
    /* Primary only: a bit for each origin in the previous batch. The next batch waits briefly for their requests. */
    uint32_t expected;
    /* A moving average of the time from queueing a run to executing it, over all origins. It lengthens retransmission
     * timeouts (see pbft_resend_timeout_ms). */
    uint64_t avg_latency_ms;
    /* The time from the PRE-PREPARE of the last executed batch to its execution, or 0 if this replica saw none. */
    uint64_t agreement_ms;
    /* The last batch in which a run of another origin was executed. */
    uint64_t others_seq;
    /* The earliest time of the next empty batch. The primary proposes those to advance the watermarks, so that a
     * replica that lost its disk can vote again. */
    uint64_t empty_at_ms;

    /* After a restart, the replica does not vote in views up to no_vote_view for sequence numbers up to no_vote_seq
     * (pbft.md, D1). no_vote_seq is 0 if there is no such limit. */
    uint64_t no_vote_view, no_vote_seq;
    /* True from the loss of the disk until h reaches lost_until. The replica does not vote meanwhile. */
    bool lost;
    /* lost_until is 0 until a quorum has replied to a STATUS that carries `nonce`, which proves the replies fresh. */
    uint64_t lost_until, nonce;

    /* The records collected for the next write, and the records last returned by pbft_take_write. */
    struct buf records, taken;
    bool records_replace;
    /* The numbers of the last write returned by pbft_take_write and of the last durable write. */
    uint64_t taken_no, written_no;
    /* The stable checkpoint that becomes h when write number `no` is durable. There is none if `no` is 0. */
    struct {
        uint64_t no;
        struct pbft_cert cert;
    } next_stable;

    struct pbft_peer peers[PBFT_MEMBERS_MAX];
    struct pbft_pending_msg *pending;
    uint32_t n_pending, cap_pending;
    /* The time of the next retransmission round, and the number of consecutive rounds without pending work. */
    uint64_t resend_at_ms, idle;

    /* The state transfer that this replica is receiving. */
    struct {
        /* The checkpoint being fetched. No transfer is running if `signers` is 0. */
        struct pbft_cert cert;
        /* The replica being asked, the part being fetched (0 is the manifest), and the number of parts. */
        uint32_t source, part, n_parts;
        struct pbft_exec_state exec;
        /* The digests from the manifest, and the bytes of the latest part. */
        struct buf digests, bytes;
        /* One byte per part, nonzero if the node needs that part. The replica owns the array. */
        uint8_t *want;
        /* True once the manifest has arrived. From then on the node may overwrite its state, so execution stops. */
        bool installing;
        /* `deliver` is true while pbft_take_install has a step to return. `done` is true once all parts have
         * arrived. */
        bool deliver, done;
        uint64_t asked_ms;
    } transfer;
    /* How much longer than usual the replica waits for a part, because earlier requests have timed out. */
    uint64_t transfer_patience_ms;
    struct catch_up catch_up; /* Compares exec.seq with the progress of the peers. */
    /* The latest part that each peer has requested. Peers are served round robin, so that none can starve another. */
    struct {
        bool present;
        uint64_t seq;
        uint32_t part;
    } wants[PBFT_MEMBERS_MAX];
    uint32_t served; /* The peer that was served last. */

    /* The first equivocation detected, kept as evidence for the operator. */
    struct pbft_equivocation equivocation;
    uint32_t equivocations, view_changes;
    /* How far the local wall clock is ahead of the time in the latest prepared batch, if the difference was too large
     * to vote for it. It is negative if the clock is behind, and 0 unless the clock seems wrong (pbft.md, T4). */
    int64_t clock_off_ms;
    /* The monotonic time from which a batch that seems too old sets clock_off_ms. It is 0 if none has been prepared
     * since the last batch that arrived in time. */
    uint64_t clock_report_ms;
};

/* ---- Interface for the node ---- */

/* Creates a replica from `records`, the concatenation of all its earlier writes, which is empty for a new replica. Pass
 * `lost` if the replica has run before but its records are gone. The caller's state machine must be at the checkpoint
 * in the last STABLE record. Returns NULL if the records are invalid. */
struct pbft *pbft_new(const struct pbft_options *o, slice_t records, bool lost, uint64_t now_ms, uint64_t wall_ms);
/* Frees the replica and everything that it owns. */
void pbft_free(struct pbft *r);
/* Keeps the last `ms`, in which a long command held up the group, out of the timeouts. `length_ms` is as in
 * consensus_on_pause. Call pbft_clock first. */
void pbft_on_pause(struct pbft *r, uint64_t ms, uint64_t length_ms);

/* Returns true if this replica's COMMIT for the next batch to execute waits for pbft_take_msg. */
bool pbft_owes_commit(const struct pbft *r);

/* Sets the monotonic time, which must never decrease, and the wall time. */
void pbft_clock(struct pbft *r, uint64_t now_ms, uint64_t wall_ms);
/* Processes a message from replica `from`, whose identity the link has authenticated. `type` and `bytes` are untrusted.
 * Returns a static string with the reason if the message is refused, and NULL otherwise. */
const char *pbft_step(struct pbft *r, uint32_t from, uint32_t type, slice_t bytes);
/* Submits a request, on the primary or on a backup. The payload is copied and must not exceed PBFT_REQUEST_BYTES_MAX.
 * Sets *number, which pbft_take_committed returns with the request when it is executed. Returns false if too many
 * requests are waiting or the replica has halted. */
bool pbft_propose(struct pbft *r, slice_t payload, uint64_t *number);
/* Starts a change to the next view if this replica is the primary of its view. Otherwise does nothing. */
void pbft_resign(struct pbft *r);
/* Handles timeouts, proposes batches, verifies deferred signatures and retransmits. Call it at the end of each turn and
 * at pbft_deadline_ms. */
void pbft_turn(struct pbft *r);
/* Returns the monotonic time by which pbft_turn must be called again. */
uint64_t pbft_deadline_ms(const struct pbft *r);
/* Returns true while the replica is active and work has waited for a whole view change timeout without progress. */
bool pbft_overdue(const struct pbft *r);
/* Returns the records collected since the previous write, or false if there are none. */
bool pbft_take_write(struct pbft *r, struct pbft_write *out);
/* Reports that all writes up to number `no` are durable, which releases the messages that waited for them. */
void pbft_written(struct pbft *r, uint64_t no);
/* Returns the next message that may be sent at once, or false if there is none. */
bool pbft_take_msg(struct pbft *r, struct pbft_out *out);
/* Returns the next committed request or checkpoint to process, in order, or false if there is none. */
bool pbft_take_committed(struct pbft *r, struct pbft_applied *out);
/* Supplies the digests of all parts of the state after batch `seq`, in reply to PBFT_TAKE_CHECKPOINT. The caller must
 * keep the parts readable until a later checkpoint is stable. */
void pbft_checkpoint(struct pbft *r, uint64_t seq, slice_t digests);
/* Returns the next step of an incoming state transfer, or false if there is none. */
bool pbft_take_install(struct pbft *r, struct pbft_install *out);
/* Selects the parts to fetch, in reply to PBFT_INSTALL_MANIFEST. `want` has one byte for each of the manifest's `n`
 * digests, which is 0 if the caller already has that part. The array is copied. */
void pbft_request_parts(struct pbft *r, const uint8_t *want, uint32_t n);
/* Ends a state transfer, in reply to PBFT_INSTALL_DONE. If `ok` is false, the transfer starts again. */
void pbft_installed(struct pbft *r, bool ok);
/* Returns a peer's request for a part of the checkpoint at *seq, or false if there is none. Parts are numbered from 1.
 * The caller reads the part and passes it to pbft_part. */
bool pbft_wants_part(struct pbft *r, uint32_t *to, uint64_t *seq, uint32_t *part);
/* Sends a copy of a checkpoint part to replica `to`, unless that peer has exceeded its rate limit. */
void pbft_part(struct pbft *r, uint32_t to, uint64_t seq, uint32_t part, slice_t bytes);
/* Asserts the replica's invariants. */
void pbft_check(const struct pbft *r);

/* Returns f, the number of faulty replicas that the group tolerates. */
static inline uint32_t pbft_max_faulty(const struct pbft *r)
{
    return (r->o.n - 1) / 3;
}
/* Returns the size of a quorum, 2f+1. */
static inline uint32_t pbft_quorum(const struct pbft *r)
{
    return 2 * pbft_max_faulty(r) + 1;
}
/* Returns a bit mask of all replicas. */
static inline uint32_t pbft_all_mask(const struct pbft *r)
{
    return (1u << r->o.n) - 1;
}
/* Returns the number of the replica that is the primary of `view`. */
static inline uint32_t pbft_primary(const struct pbft *r, uint64_t view)
{
    return (uint32_t)(view % r->o.n);
}
/* Returns true if this replica is the primary of its view and that view is active. */
static inline bool pbft_is_primary(const struct pbft *r)
{
    return r->active && pbft_primary(r, r->view) == r->o.self;
}

#endif
