/* The functions that the files of the PBFT core share. pbft.h has the replica's state, its terms, and the interface for
 * the node. */
#ifndef SYN_CONSENSUS_PBFT_PBFT_INTERNAL_H
#define SYN_CONSENSUS_PBFT_PBFT_INTERNAL_H

#include "consensus/pbft/pbft.h"

/* Each pbft_on_* function handles one decoded message from replica `from`. One that returns a string returns the reason
 * if it refuses the message, and NULL if it accepts or ignores it. `bytes` is the encoded message. */

/* pbft_cert.c */
/* The kinds of signed statement. A statement also has a digest and two numbers, a and b, which depend on the kind. In a
 * vote they are the view and the sequence number (pbft.md, "Authentication"). */
enum pbft_sign_kind {
    PBFT_SIGN_RUN = 'R',
    PBFT_SIGN_VOTE = 'V',
    PBFT_SIGN_CHECKPOINT = 'C',
    PBFT_SIGN_VIEW_CHANGE = 'X',
    PBFT_SIGN_NEW_VIEW = 'N'
};
/* Computes the digest of `bytes`. */
void pbft_hash(const struct pbft *r, slice_t bytes, struct pbft_digest *out);
/* Signs a statement with this replica's key. */
void pbft_sign(const struct pbft *r, enum pbft_sign_kind kind, uint64_t a, uint64_t b, const struct pbft_digest *d,
               struct pbft_sig *out);
/* Returns true if `sig` is the signature of replica `by` on the statement. */
bool pbft_verify(const struct pbft *r, uint32_t by, enum pbft_sign_kind kind, uint64_t a, uint64_t b,
                 const struct pbft_digest *d, const struct pbft_sig *sig);
/* Returns true if the run carries a valid signature of its origin. */
bool pbft_run_verify(const struct pbft *r, const struct pbft_run *run);
/* Returns true if `c` has valid signatures of exactly a quorum. `kind` is PBFT_SIGN_VOTE or PBFT_SIGN_CHECKPOINT. */
bool pbft_cert_valid(const struct pbft *r, enum pbft_sign_kind kind, const struct pbft_cert *c);
/* Returns true if the slot holds a vote of replica `by` with a valid signature. Verifies the signature if that has not
 * been done, and discards the vote if it is invalid. */
bool pbft_logged_vote_valid(struct pbft *r, struct pbft_slot *s, uint32_t by);
/* Reduces a prepared certificate that holds the votes of all replicas to the first quorum of valid signatures. Returns
 * false and leaves it unchanged if there are too few, which takes more than f faulty replicas or retired keys. */
bool pbft_cert_reduce(struct pbft *r, struct pbft_cert *c);
/* Adds a signature to a certificate. Signers must be added in ascending order. */
void pbft_cert_add(struct pbft_cert *c, uint32_t replica, const struct pbft_sig *sig);
/* Compares a valid prepared certificate with the votes that its signers sent to this replica, and records any
 * equivocation (pbft.md, N8). */
void pbft_cert_check_equivocation(struct pbft *r, const struct pbft_cert *c);
/* Counts an equivocation, and keeps the proof if it is the first. */
void pbft_record_equivocation(struct pbft *r, const struct pbft_equivocation *p);

/* pbft_log.c */
/* Returns the slot for `seq`, marking it as used, or NULL if `seq` is outside the window. */
struct pbft_slot *pbft_slot(struct pbft *r, uint64_t seq);
/* Copies and hashes an encoded batch. The result has no references: store it with pbft_body_set or free it. */
struct pbft_body *pbft_body_new(const struct pbft *r, slice_t bytes);
/* Copies an encoded batch as pbft_body_new does, for a caller that has already computed its digest. */
struct pbft_body *pbft_body_of(slice_t bytes, const struct pbft_digest *digest);
/* Stores a reference to `b`, which may be NULL, in *at, and releases the reference that *at held. */
void pbft_body_set(struct pbft_body **at, struct pbft_body *b);
/* Returns the slot's batch with digest `d`, or NULL if the slot has none. */
struct pbft_body *pbft_body_find(const struct pbft_slot *s, const struct pbft_digest *d);
/* Returns true if the slot has the batch with digest `d`, or if `d` denotes the null batch. */
bool pbft_has_body(const struct pbft_slot *s, const struct pbft_digest *d);
/* Frees the slots at or below the low watermark. `from` is the previous low watermark. */
void pbft_log_collect_garbage(struct pbft *r, uint64_t from);
/* Requests the batch with digest `d` from the replicas in the bit mask `from_mask`. Does nothing while the slot has an
 * unanswered FETCH younger than resend_ms. */
void pbft_fetch(struct pbft *r, struct pbft_slot *s, const struct pbft_digest *d, uint32_t from_mask);
/* Replies to FETCH with the batch, if this replica has it and the peer is within its rate limit. */
const char *pbft_on_fetch(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m);
/* Stores a fetched batch if it has the requested digest. Because of that check, the sender need not be trusted. */
const char *pbft_on_batch(struct pbft *r, const struct pbft_vote_msg *m);

/* pbft_normal_case.c */
/* Assigns digest `d` to the slot in the current view, and votes for it if `vote` is true. If another digest was decided
 * there in an earlier view, the replica halts. */
void pbft_accept_pre_prepare(struct pbft *r, struct pbft_slot *s, const struct pbft_digest *d, bool vote);
/* Signs and sends this replica's vote for the slot, if it may vote and has not yet. The vote is a PRE-PREPARE if the
 * primary proposes a new batch, and a PREPARE otherwise. */
void pbft_send_prepare(struct pbft *r, struct pbft_slot *s);
/* Checks whether the slot has become prepared or decided, and acts on that. Call it after each change to the slot. */
void pbft_slot_advance(struct pbft *r, struct pbft_slot *s);
/* Verifies the signatures that slots still need after all messages of the turn have arrived (pbft.md, N10 and N11). */
void pbft_verification_turn(struct pbft *r);
/* Handles PRE-PREPARE. The primary's signature authenticates it, so any replica may relay it. */
const char *pbft_on_pre_prepare(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m);
/* Records a PREPARE. */
const char *pbft_on_prepare(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m);
/* Records a COMMIT. */
const char *pbft_on_commit(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m);
/* Records a DECIDED message. f+1 matching ones decide the slot. */
const char *pbft_on_decided(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m);
/* Counts this replica's own COMMIT in each slot whose prepared certificate has become durable. */
void pbft_commits_written(struct pbft *r);

/* pbft_requests.c */
/* Verifies and queues another replica's run. A backup that received it from its origin forwards it to the primary. */
const char *pbft_on_run(struct pbft *r, uint32_t from, const struct pbft_run *run, slice_t bytes);
/* Signs this replica's new requests, retransmits overdue runs and, on the primary, proposes batches. */
void pbft_requests_turn(struct pbft *r);
/* Resumes ordering after a view change. A backup sends its runs to the new primary, and the primary works out which
 * runs are already in batches. */
void pbft_requests_new_view(struct pbft *r);
/* Removes the runs of `origin` that have been executed or that can no longer be executed. */
void pbft_requests_executed(struct pbft *r, uint32_t origin);
/* Frees all queued runs. */
void pbft_requests_free(struct pbft *r);
/* Returns how long to wait before treating a message of `bytes` bytes as lost: `least_ms` plus the transfer time. Under
 * load the result grows to twice the average request latency, but by at most a factor of eight. */
uint64_t pbft_resend_timeout_ms(const struct pbft *r, uint64_t least_ms, size_t bytes);
/* Returns the time at which the primary stops delaying its next batch for more requests, or UINT64_MAX if no such delay
 * is running. */
uint64_t pbft_batch_at_ms(const struct pbft *r);
/* Returns when to sign the collected requests even if the previous run is still outstanding, or UINT64_MAX if they must
 * wait for its execution (pbft.md, "Batching"). */
uint64_t pbft_early_run_at_ms(const struct pbft *r);
/* Returns the earliest time since which an origin's requests have waited without progress. Returns UINT64_MAX if
 * nothing is waiting. */
uint64_t pbft_waiting_since_ms(const struct pbft *r);

/* pbft_checkpoint.c */
/* Appends the encoding of an execution state to `out`. */
void pbft_exec_state_put(const struct pbft *r, const struct pbft_exec_state *b, struct buf *out);
/* Decodes an execution state. Returns false if the input is too short. */
bool pbft_exec_state_get(const struct pbft *r, struct reader *in, struct pbft_exec_state *out);
/* Returns this replica's checkpoint at `seq`, or NULL if it has none there. */
struct pbft_own_checkpoint *pbft_own_checkpoint(struct pbft *r, uint64_t seq);
/* Starts a checkpoint of the current execution state, without a digest yet. It replaces the oldest one if necessary. */
void pbft_own_checkpoint_new(struct pbft *r);
/* Verifies and records a CHECKPOINT. A quorum of matching ones makes the checkpoint stable. */
const char *pbft_on_checkpoint(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m);
/* Handles the certificate of a stable checkpoint, which the caller has validated. If this replica has the same state,
 * it writes the certificate. Otherwise the checkpoint becomes the target to catch up with. */
void pbft_on_stable(struct pbft *r, const struct pbft_cert *c);
/* Advances the low watermark if the next stable checkpoint has become durable. */
void pbft_stable_written(struct pbft *r);

/* pbft_suspect.c */
/* Asks the others for a change to `view`, and leaves the current view once a quorum agrees. `timed_out` makes the next
 * timeout twice as long. */
void pbft_suspect(struct pbft *r, uint64_t view, bool timed_out);
/* Returns true if this replica has sent SUSPECT for a view that it has not moved to yet. */
bool pbft_suspects(const struct pbft *r);
/* Sends SUSPECT, for the highest view that this replica wants, to all peers. */
void pbft_suspect_send(struct pbft *r);
/* Joins in asking for a view once f+1 replicas want it. Call it after a peer has asked for a higher view. */
void pbft_suspect_join(struct pbft *r);
/* Records that replica `from` wants a change to `view`. */
void pbft_on_suspect(struct pbft *r, uint32_t from, uint64_t view);
/* Makes the primary resign if peer `p` has waited alone for a later view for too long. Call it on each STATUS. */
void pbft_resign_for_stranded(struct pbft *r, struct pbft_peer *p);
/* Returns true, and the view, if a quorum of other replicas reports being active in one view. */
bool pbft_view_of_others(const struct pbft *r, uint64_t *view);

/* pbft_view_change.c, pbft_new_view.c */
/* Starts the timeout for NEW-VIEW if a quorum has asked for or entered the view that this replica waits for. */
void pbft_view_timer_start(struct pbft *r);
/* Leaves the current view and sends VIEW-CHANGE for `view`. Does nothing if `view` is not higher, or if the replica may
 * not vote. If `backs_off` is true, the view change timeout doubles. */
void pbft_start_view_change(struct pbft *r, uint64_t view, bool backs_off);
/* Builds, signs and sends this replica's VIEW-CHANGE for the view that it waits for. */
void pbft_view_change_send(struct pbft *r);
/* Verifies the signature and all certificates of a VIEW-CHANGE. Returns NULL if it is valid, or else the reason. */
const char *pbft_view_change_validate(struct pbft *r, const struct pbft_view_change *c, slice_t bytes);
/* Validates and stores a VIEW-CHANGE, and joins the view change if enough replicas ask for it. */
const char *pbft_on_view_change(struct pbft *r, const struct pbft_view_change *c, slice_t bytes);
/* Suspects the current view if the view change timeout has expired. */
void pbft_view_turn(struct pbft *r);
/* Returns the current view change timeout: view_ms, doubled for each failed attempt. */
uint64_t pbft_view_change_timeout_ms(const struct pbft *r);
/* Sends NEW-VIEW and enters the view, if this replica is its primary and has a quorum of usable VIEW-CHANGEs. */
void pbft_try_new_view(struct pbft *r);
/* Validates a NEW-VIEW and enters its view. */
const char *pbft_on_new_view(struct pbft *r, const struct pbft_new_view *m, slice_t bytes);
/* Accepts and votes for the batches that the NEW-VIEW carried over, as far as they are inside the window. */
void pbft_apply_reproposals(struct pbft *r);

/* pbft_persist.c. Each pbft_write_* function adds records to the next write and returns that write's number. */
/* Writes the view, whether it is active, and the digests that it carried over. */
uint64_t pbft_write_view(struct pbft *r);
/* Writes the slot's prepared certificate and its batch. */
uint64_t pbft_write_cert(struct pbft *r, const struct pbft_slot *s);
/* Replaces all records with those still needed once `stable` is the low watermark. `base` is the execution state at
 * that checkpoint. */
uint64_t pbft_write_all(struct pbft *r, const struct pbft_cert *stable, const struct pbft_exec_state *base);
/* Writes the state of recovery from a disk loss: the fields `lost` and `lost_until`. */
uint64_t pbft_write_lost(struct pbft *r);
/* Writes the epoch. */
uint64_t pbft_write_epoch(struct pbft *r);
uint64_t pbft_write_fetched(struct pbft *r);
/* Rebuilds the replica's state from its records. Returns false if a record is malformed or fails verification. */
bool pbft_restore(struct pbft *r, slice_t records);

/* pbft_retransmit.c */
/* Queues a message for the replicas in `to_mask`, to be sent once write number `after_write_no` is durable (0: at
 * once). Takes ownership of the buffer and leaves it empty. */
void pbft_send(struct pbft *r, uint32_t to_mask, enum pbft_type type, struct buf *take_bytes, uint64_t after_write_no);
/* Returns a bit mask of all replicas except this one. */
static inline uint32_t pbft_peers_mask(const struct pbft *r)
{
    return pbft_all_mask(r) & ~(1u << r->o.self);
}
/* Returns false if the replica has halted or is recovering from the loss of its disk. */
bool pbft_may_vote(const struct pbft *r);
/* Charges `bytes` to the rate limit of peer `to`, and returns false if that exceeds PBFT_SERVED_BYTES_MAX. This bounds
 * the memory that one peer can tie up (pbft.md, A10). */
bool pbft_may_serve(struct pbft *r, uint32_t to, size_t bytes);
/* Sends STATUS when it is due, and repeats an outstanding SUSPECT or VIEW-CHANGE with it. */
void pbft_retransmit_turn(struct pbft *r);
/* Sends DECIDED for a decided slot to the peers in the mask `to`. */
void pbft_send_decided(struct pbft *r, const struct pbft_slot *s, uint32_t to);
/* Records a peer's STATUS, and retransmits the messages that the peer lacks. */
const char *pbft_on_status(struct pbft *r, uint32_t from, const struct pbft_status_msg *m);

/* pbft_state_transfer.c */
/* Starts, retries or abandons a state transfer as needed. */
void pbft_transfer_turn(struct pbft *r);
/* Handles FETCH-STATE. The manifest is sent at once, and other parts are left to pbft_wants_part. */
const char *pbft_on_fetch_state(struct pbft *r, uint32_t from, const struct pbft_part *m);
/* Verifies a received manifest or part, and makes it available to pbft_take_install. */
const char *pbft_on_state(struct pbft *r, uint32_t from, const struct pbft_part *m);
/* Frees and resets the state of the current transfer, if there is one. */
void pbft_transfer_end(struct pbft *r);

/* --- pbft_pauses.c */

/* Returns the time from which an active replica's view change timer counts, or UINT64_MAX if no request is waiting. */
uint64_t pbft_timer_since_ms(const struct pbft *r);
/* Returns true if the batch's timestamp allows this replica to vote for it (pbft.md, N3). */
bool pbft_time_is_acceptable(const struct pbft *r, const struct pbft_batch *batch);

/* --- pbft_slow_primary.c */

/* Routes the requests of replica `origin`, which may be this one, through the backups for a while (pbft.md, P2). */
void pbft_detour_begin(struct pbft *r, uint32_t origin);
/* Returns true if that applies now, to a run or batch of this size. */
bool pbft_takes_detour(const struct pbft *r, uint32_t origin, size_t bytes);
/* Times the slot's batch, which has just been executed. Call it before progress_ms and the queues are updated. */
void pbft_pace_on_executed(struct pbft *r, const struct pbft_slot *s);
/* Suspects the view if its primary has been found too slow, or resigns if this primary holds up the group. */
void pbft_pace_turn(struct pbft *r);

#endif
