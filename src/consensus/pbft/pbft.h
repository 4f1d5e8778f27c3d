/* PBFT: one replica's state, what is asked of it, and what its files share. docs/internals/pbft.md is its
 * specification; rules are cited by their names there.
 *
 * A replica is a pure object. After pbft_clock it is stepped with messages, requests and completions of its writes;
 * when a turn ends, pbft_turn, and then what it wants done is taken, each until it answers false: pbft_take_write,
 * pbft_take_msg, pbft_take_committed, pbft_take_install, pbft_wants_part. What they hand out is borrowed until the next
 * call that is not a take. Replicas are numbered 0 to n-1. */
#ifndef SYN_CONSENSUS_PBFT_H
#define SYN_CONSENSUS_PBFT_H

#include "consensus/pbft/pbft_msg.h"
#include "utils/assert.h"
#include "utils/mutant.h"
#include "utils/prng.h"

enum {
    PBFT_CHECKPOINTS_KEPT =
        4, /* of each replica, and of our own states: two in the window, the stable one, one in the making */
    PBFT_PIPELINE = 16, /* batches proposed and not executed: what a turn more would gain is nothing */
    PBFT_LINGER_MS = 1,
    PBFT_SLOW_BYTES_PER_MS = 4096, /* a link and disks under load take so many in a ms: what is large comes again only
                                  later, or it is always on its way */
    PBFT_DOUBLINGS_MAX = 10,
    PBFT_LOST_WINDOWS = 4, /* decision 016 */
    PBFT_LOST_EPOCHS = 60, /* the life before the loss may have begun in this very second, or have counted on from it */
    PBFT_IDLE_RESENDS = 10, /* STATUS comes so much more seldom when nothing is open */
    PBFT_RESEND_SLOTS = 16, /* answers to one STATUS */
    PBFT_SERVED_BYTES_MAX =
        8 << 20 /* batches and parts of the state for one peer, per resend_ms; what else it asks for is dropped */
};

struct pbft_options {
    uint32_t n, self;
    uint64_t cluster; /* what signatures are bound to */
    uint32_t group;
    uint64_t seed;  /* nonces */
    uint32_t epoch; /* of this start: seconds of wall time do, which are higher than before the loss of a disk. What the
                       disk has of an earlier start counts, too */
    struct pbft_crypto crypto;
    uint32_t interval;   /* K, at most half of PBFT_WINDOW_MAX */
    uint32_t slack_ms;   /* CLOCK_SLACK */
    uint32_t request_ms; /* before a request goes to all */
    uint32_t view_ms;    /* patience with a primary */
    uint32_t resend_ms;
    uint32_t batch_bytes_max; /* a batch gets no further run behind so many */
    uint32_t linger_bytes;    /* fewer requests than that wait for the run or batch before them to be over, and ride
                                together: each costs signatures. 0: nothing waits */
    uint32_t interval_bytes;  /* so many in batches, and the primary fills the interval with empty ones: what is not
                                 below a checkpoint is in memory and among the records. 0: never */
    uint32_t queue_bytes_max; /* per origin */
};

/* What the protocol adds to the replicated state. */
struct pbft_exec_state {
    uint64_t seq, index;                     /* batches and operations executed */
    uint64_t log_ms;                         /* T1 */
    uint64_t time_ms, batch_view;            /* of the last batch */
    uint64_t term;                           /* the highest made_view so far, plus 1 */
    uint64_t last_request[PBFT_MEMBERS_MAX]; /* last executed request of each origin */
};

enum pbft_applied_kind { PBFT_OPERATION, PBFT_TAKE_CHECKPOINT /* pbft_checkpoint is owed for seq */ };
struct pbft_applied {
    enum pbft_applied_kind kind;
    uint64_t seq, index, term, log_ms;
    uint32_t origin;
    uint64_t number;
    slice_t payload;
};

struct pbft_write {
    uint64_t no;
    slice_t records;
    bool replace; /* they take the place of all before */
};
struct pbft_out {
    uint32_t to;
    enum pbft_type type;
    slice_t bytes;
};

enum pbft_install_kind {
    PBFT_INSTALL_MANIFEST /* bytes: digests; pbft_request_parts is owed */,
    PBFT_INSTALL_PART,
    PBFT_INSTALL_DONE /* pbft_installed is owed */
};
struct pbft_install {
    enum pbft_install_kind kind;
    uint64_t seq;
    uint32_t part;
    slice_t bytes;
};

/* What shows that a replica lies: two statements of one place. */
struct pbft_equivocation {
    uint32_t replica;
    enum pbft_type type;
    uint64_t view, seq;
    struct pbft_digest digest[2];
    struct pbft_sig sig[2];
};

struct pbft_body {
    uint32_t refs;
    struct pbft_digest digest;
    size_t len;
    uint8_t bytes[];
};

struct pbft_logged_vote {
    bool present;
    uint64_t view;
    struct pbft_digest digest;
    struct pbft_sig sig;
}; /* a COMMIT has no signature */

/* One sequence number in the window. */
struct pbft_slot {
    uint64_t seq;
    bool pre_prepared; /* digest stands here in `view` */
    uint64_t view;
    struct pbft_digest digest;
    struct pbft_body *body; /* NULL: it is missing, or the null batch's */
    struct pbft_logged_vote prepares[PBFT_MEMBERS_MAX], commits[PBFT_MEMBERS_MAX]; /* the newest of each */
    struct pbft_cert prepared;                                                     /* the newest whose batch was here */
    struct pbft_body *prepared_body;
    uint64_t prepared_write_no; /* write that carries it; 0: our COMMIT counts already */
    struct {
        bool there;
        uint64_t view;
        struct pbft_digest digest;
    } decided_by[PBFT_MEMBERS_MAX]; /* DECIDED */
    bool decided;
    uint64_t decided_view; /* in which it was */
    struct pbft_digest decided_digest;
    struct pbft_body *decided_body;
    struct pbft_digest wanted; /* asked for by FETCH */
    struct pbft_body *fetched;
    uint64_t fetch_sent_ms;
    uint64_t pre_prepared_ms;             /* our clock, when something stood here first */
    uint64_t resent_ms[PBFT_MEMBERS_MAX]; /* when each was last told what this replica had said of it */
    int64_t clock_skew_ms;                /* of its time to our clock, when that was too far for a vote */
};

struct pbft_queued_run {
    struct pbft_queued_run *next;
    uint64_t first, last, since_ms, resend_at_ms;
    size_t len;
    uint8_t bytes[];
}; /* again_ms: when it is sent once more */
struct pbft_queue {
    struct pbft_queued_run *head, *tail;
    size_t bytes;
    uint64_t served_ms; /* when a run of it was last executed */
};

struct pbft_own_checkpoint {
    uint64_t seq;
    struct pbft_exec_state exec;
    bool has_digest;
    struct buf manifest;
    struct pbft_digest digest;
};
struct pbft_checkpoint_vote {
    uint64_t seq;
    struct pbft_digest digest;
    struct pbft_sig sig;
};

struct pbft_pending_msg {
    uint32_t to;
    enum pbft_type type;
    uint64_t after_write_no;
    struct buf bytes;
}; /* to: a bit for each replica */

struct pbft_peer {
    struct buf view_change; /* its newest VIEW-CHANGE, checked; empty: none */
    uint64_t change_view, change_h;
    uint64_t wanted_view; /* The highest view in its SUSPECT messages. */
    uint64_t stranded_ms; /* Since when the primary has seen it wait for a later view, or 0 (V3). */
    uint32_t handovers;   /* How often this process has resigned for it (V3). */
    struct pbft_checkpoint_vote checkpoints[PBFT_CHECKPOINTS_KEPT];
    struct pbft_status_msg status;
    uint64_t status_replied_ms;             /* its STATUS */
    uint64_t served_since_ms, served_bytes; /* bytes that it was given since then */
    bool echoed;                            /* our nonce, since the disk was lost */
};

struct pbft_reproposal {
    uint64_t seq;
    struct pbft_digest digest;
};

struct pbft {
    struct pbft_options o;
    struct prng prng;
    uint64_t now_ms, wall_ms;
    bool halted; /* what it executed and what others prove do not go together */

    uint64_t view;
    bool active;
    uint64_t view_write_no;               /* write that carries both */
    uint64_t view_since_ms, change_at_ms; /* when the next view is asked for; 0: fewer than a quorum want this one */
    uint32_t attempts;
    bool pre_vote;         /* Set by the node once every replica understands SUSPECT. */
    bool timed_out;        /* Its own timeout, and not only other replicas, made it suspect this view. */
    struct buf new_view;   /* of this view, to show to others */
    uint64_t min_s, max_s; /* what it carried over: (min, max] */
    struct pbft_reproposal reproposals[PBFT_WINDOW_MAX];
    uint32_t n_reproposals;

    uint64_t low_watermark, window;
    struct pbft_cert stable; /* of h */
    struct pbft_slot *slots; /* window of them; number s is at s % window */
    uint64_t next_seq;       /* primary */

    struct pbft_exec_state exec; /* executed */
    struct {
        bool in_batch, in_run;
        struct reader runs, requests;
        uint32_t origin;
        uint64_t number, seq;
    } cursor;
    struct pbft_own_checkpoint checkpoints[PBFT_CHECKPOINTS_KEPT];
    bool needs_state_transfer;
    bool checkpoint_at_start; /* after a start the node says what it has at h (D5) */
    struct pbft_cert target;  /* stable, and not reached; signers 0: none */
    uint64_t progress_ms;     /* when executed last grew */

    uint32_t epoch; /* of the newest start, as the disk has it; epoch_no: the write that does */
    uint64_t epoch_write_no;
    uint64_t next_number;
    struct buf open_run; /* own requests of this turn */
    uint32_t n_open_run;
    struct pbft_queue queues[PBFT_MEMBERS_MAX];
    uint64_t ordered[PBFT_MEMBERS_MAX]; /* primary: the last that it has put into a batch */
    uint64_t interval_bytes;            /* primary: proposed since the last number that K divides */
    uint32_t expected;                  /* primary: a bit for each whose requests were in the last one */
    uint64_t avg_latency_ms; /* that a request has taken lately, whoever's it was: before twice as long nothing is taken
                          for lost */
    bool due;
    uint64_t due_since_ms, empty_at_ms;

    uint64_t no_vote_view, no_vote_seq; /* D1; bar_seq 0: none */
    bool lost; /* its disk; until h reaches lost_until, which is 0 before a quorum has answered */
    uint64_t lost_until, nonce;

    struct buf records, taken; /* being collected, handed out */
    bool records_replace;
    uint64_t taken_no, written_no;
    struct {
        uint64_t no;
        struct pbft_cert cert;
    } next_stable; /* no 0: none */

    struct pbft_peer peers[PBFT_MEMBERS_MAX];
    struct pbft_pending_msg *pending;
    uint32_t n_pending, cap_pending;
    struct buf sending;
    uint64_t resend_at_ms, idle;

    struct {
        struct pbft_cert cert;       /* signers 0: none */
        uint32_t ask, part, n_parts; /* whom, and for what: 0 is the head */
        struct pbft_exec_state exec;
        struct buf digests, bytes;
        uint8_t *want;      /* owned; by part */
        bool installing;    /* from the head on the state is neither the old one nor the new */
        bool deliver, done; /* bytes are to be handed out; all parts are there */
        uint64_t asked_ms;
    } transfer;
    struct {
        bool there;
        uint64_t seq;
        uint32_t part;
    } wants[PBFT_MEMBERS_MAX]; /* the newest that each asked for; in turn, so that none keeps out another */
    uint32_t served;           /* who was last */

    struct pbft_equivocation equivocation;
    uint32_t equivocations, view_changes;
    int64_t clock_off_ms; /* others have certified what this clock refuses: it is so far ahead. 0: it is right */
};

/* ---- For the node ---- */

/* records: all that was written, in order; empty: a new replica. lost: what it wrote is gone. The state machine is at
 * the last STABLE record's number (pbft_executed). */
struct pbft *pbft_new(const struct pbft_options *o, slice_t records, bool lost, uint64_t now_ms, uint64_t wall_ms);
void pbft_free(struct pbft *r);
void pbft_clock(struct pbft *r, uint64_t now_ms, uint64_t wall_ms);
/* NULL, or why it was refused. from is proven by the link. Any bytes. */
const char *pbft_step(struct pbft *r, uint32_t from, uint32_t type, slice_t bytes);
/* On each replica. False: too much waits already. *number comes back with the operation when it is executed. */
bool pbft_propose(struct pbft *r, slice_t payload, uint64_t *number);
void pbft_set_batch_due(struct pbft *r, bool due); /* something waits for the time of a further batch */
void pbft_resign(struct pbft *r);                  /* primary: the next one is to take over */
void pbft_turn(struct pbft *r);                    /* also when pbft_deadline_ms has come */
uint64_t pbft_deadline_ms(const struct pbft *r);
/* Returns true while the replica is active and work has waited for a whole view change timeout without progress. */
bool pbft_overdue(const struct pbft *r);
bool pbft_take_write(struct pbft *r, struct pbft_write *out);
void pbft_written(struct pbft *r, uint64_t no);
bool pbft_take_msg(struct pbft *r, struct pbft_out *out);
bool pbft_take_committed(struct pbft *r, struct pbft_applied *out);
/* The digests of all parts of the state after batch seq; the parts stay readable until a later checkpoint is stable. */
void pbft_checkpoint(struct pbft *r, uint64_t seq, slice_t digests);
bool pbft_take_install(struct pbft *r, struct pbft_install *out);
void pbft_request_parts(struct pbft *r, const uint8_t *want,
                        uint32_t n); /* a byte for each digest: 0, it has that part */
void pbft_installed(struct pbft *r, bool ok);
bool pbft_wants_part(struct pbft *r, uint32_t *to, uint64_t *seq, uint32_t *part); /* parts count from 1 */
void pbft_part(struct pbft *r, uint32_t to, uint64_t seq, uint32_t part, slice_t bytes);
void pbft_check(const struct pbft *r); /* asserts what always holds */

static inline uint32_t pbft_max_faulty(const struct pbft *r)
{
    return (r->o.n - 1) / 3;
}
static inline uint32_t pbft_quorum(const struct pbft *r)
{
    return 2 * pbft_max_faulty(r) + 1;
}
static inline uint32_t pbft_primary(const struct pbft *r, uint64_t view)
{
    return (uint32_t)(view % r->o.n);
}
static inline bool pbft_is_primary(const struct pbft *r)
{
    return r->active && pbft_primary(r, r->view) == r->o.self;
}

/* ---- Among its files ---- */

/* pbft_cert.c */
enum pbft_sign_kind {
    PBFT_SIGN_RUN = 'R',
    PBFT_SIGN_VOTE = 'V',
    PBFT_SIGN_CHECKPOINT = 'C',
    PBFT_SIGN_VIEW_CHANGE = 'X',
    PBFT_SIGN_NEW_VIEW = 'N'
};
void pbft_hash(const struct pbft *r, slice_t bytes, struct pbft_digest *out);
void pbft_sign(const struct pbft *r, enum pbft_sign_kind kind, uint64_t a, uint64_t b, const struct pbft_digest *d,
               struct pbft_sig *out);
bool pbft_verify(const struct pbft *r, uint32_t by, enum pbft_sign_kind kind, uint64_t a, uint64_t b,
                 const struct pbft_digest *d, const struct pbft_sig *sig);
bool pbft_run_verify(const struct pbft *r, const struct pbft_run *run);
bool pbft_cert_valid(const struct pbft *r, enum pbft_sign_kind kind, const struct pbft_cert *c);
void pbft_cert_add(struct pbft_cert *c, uint32_t replica, const struct pbft_sig *sig); /* in rising order */
void pbft_cert_check_equivocation(struct pbft *r,
                                  const struct pbft_cert *c); /* valid votes: with what their signers told us (N8) */
void pbft_record_equivocation(struct pbft *r, const struct pbft_equivocation *p);

/* pbft_log.c */
struct pbft_slot *pbft_slot(struct pbft *r, uint64_t seq); /* NULL: not in the window */
struct pbft_body *pbft_body_new(const struct pbft *r, slice_t bytes);
struct pbft_body *pbft_body_of(slice_t bytes, const struct pbft_digest *digest); /* which is theirs */
void pbft_body_set(struct pbft_body **at, struct pbft_body *b);                  /* lets go of what was there */
struct pbft_body *pbft_body_find(const struct pbft_slot *s, const struct pbft_digest *d);
bool pbft_has_body(const struct pbft_slot *s, const struct pbft_digest *d); /* also of the null batch */
void pbft_log_collect_garbage(struct pbft *r, uint64_t from);               /* h was `from` */
void pbft_fetch(struct pbft *r, struct pbft_slot *s, const struct pbft_digest *d, uint32_t whom);
const char *pbft_on_fetch(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m);
const char *pbft_on_batch(struct pbft *r, const struct pbft_vote_msg *m); /* from whomever */

/* pbft_normal_case.c */
void pbft_accept_pre_prepare(struct pbft *r, struct pbft_slot *s, const struct pbft_digest *d, bool vote);
void pbft_send_prepare(struct pbft *r, struct pbft_slot *s);
void pbft_slot_advance(struct pbft *r, struct pbft_slot *s);                    /* something about it has changed */
const char *pbft_on_pre_prepare(struct pbft *r, const struct pbft_vote_msg *m); /* whoever hands it on */
const char *pbft_on_prepare(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m);
const char *pbft_on_commit(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m);
const char *pbft_on_decided(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m);
void pbft_commits_written(struct pbft *r);

/* pbft_requests.c */
const char *pbft_on_run(struct pbft *r, uint32_t from, const struct pbft_run *run, slice_t bytes);
void pbft_requests_turn(struct pbft *r);
void pbft_requests_new_view(struct pbft *r);
void pbft_requests_executed(struct pbft *r, uint32_t origin);
void pbft_requests_free(struct pbft *r);
uint64_t pbft_resend_timeout_ms(const struct pbft *r, uint64_t least_ms,
                                size_t bytes); /* after so long, what has had no effect may have been lost on its way */
uint64_t pbft_batch_at_ms(const struct pbft *r);      /* primary: when the next one stops waiting for company */
uint64_t pbft_waiting_since_ms(const struct pbft *r); /* for whom nothing was done longest; UINT64_MAX: nothing waits */

/* pbft_checkpoint.c */
void pbft_exec_state_put(const struct pbft *r, const struct pbft_exec_state *b, struct buf *out);
bool pbft_exec_state_get(const struct pbft *r, struct reader *in, struct pbft_exec_state *out);
struct pbft_own_checkpoint *pbft_own_checkpoint(struct pbft *r, uint64_t seq);
void pbft_own_checkpoint_new(struct pbft *r);
const char *pbft_on_checkpoint(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m);
void pbft_on_stable(struct pbft *r, const struct pbft_cert *c); /* valid */
void pbft_stable_written(struct pbft *r);

/* pbft_suspect.c */
/* Asks the others for a change to `view`, and leaves the current view once a quorum agrees. Without pre_vote the
 * replica leaves at once. `timed_out` makes the next timeout twice as long. */
void pbft_suspect(struct pbft *r, uint64_t view, bool timed_out);
/* Returns true if this replica has sent SUSPECT for a view that it has not moved to yet. */
bool pbft_suspects(const struct pbft *r);
void pbft_suspect_send(struct pbft *r);
/* Supports a view that f+1 replicas want. Call it after a peer has asked for a higher view. */
void pbft_suspect_join(struct pbft *r);
void pbft_on_suspect(struct pbft *r, uint32_t from, uint64_t view);
/* Makes the primary resign if this peer has waited alone for a later view for too long. Call it after its STATUS. */
void pbft_resign_for_stranded(struct pbft *r, struct pbft_peer *p);
/* Returns true, and the view, if a quorum of other replicas reports being active in one view. */
bool pbft_view_of_others(const struct pbft *r, uint64_t *view);

/* pbft_view_change.c, pbft_new_view.c */
/* Starts the timeout for NEW-VIEW if a quorum has asked for the view that this replica waits for. */
void pbft_view_timer_start(struct pbft *r);
void pbft_start_view_change(struct pbft *r, uint64_t view, bool impatient);
void pbft_view_change_send(struct pbft *r);
const char *pbft_view_change_validate(struct pbft *r, const struct pbft_view_change *c, slice_t bytes);
const char *pbft_on_view_change(struct pbft *r, const struct pbft_view_change *c, slice_t bytes);
void pbft_view_turn(struct pbft *r);
uint64_t pbft_view_change_timeout_ms(const struct pbft *r);
void pbft_try_new_view(struct pbft *r);
const char *pbft_on_new_view(struct pbft *r, const struct pbft_new_view *m, slice_t bytes);
void pbft_apply_reproposals(struct pbft *r); /* what the view selected and the window has */

/* pbft_persist.c */
uint64_t pbft_write_view(struct pbft *r);
uint64_t pbft_write_cert(struct pbft *r, const struct pbft_slot *s);
uint64_t pbft_write_all(struct pbft *r, const struct pbft_cert *stable, const struct pbft_exec_state *base);
uint64_t pbft_write_lost(struct pbft *r);
uint64_t pbft_write_epoch(struct pbft *r);
bool pbft_restore(struct pbft *r, slice_t records);

/* pbft_retransmit.c */
void pbft_send(struct pbft *r, uint32_t to_mask, enum pbft_type type, struct buf *take_bytes, uint64_t need);
static inline uint32_t pbft_peers_mask(const struct pbft *r)
{
    return ((1u << r->o.n) - 1) & ~(1u << r->o.self);
}
bool pbft_may_vote(const struct pbft *r);
bool pbft_may_serve(struct pbft *r, uint32_t to, size_t bytes); /* A10 */
void pbft_retransmit_turn(struct pbft *r);
const char *pbft_on_status(struct pbft *r, uint32_t from, const struct pbft_status_msg *m);

/* pbft_state_transfer.c */
void pbft_transfer_turn(struct pbft *r);
const char *pbft_on_fetch_state(struct pbft *r, uint32_t from, const struct pbft_part *m);
const char *pbft_on_state(struct pbft *r, uint32_t from, const struct pbft_part *m);
void pbft_transfer_end(struct pbft *r);

#endif
