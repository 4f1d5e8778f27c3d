/* Encodes and decodes PBFT messages and the structures that they share (docs/internals/pbft.md, "Messages").
 *
 * Each *_put function appends to `out`. Each *_get function returns false on malformed input. It checks what needs no
 * replica state (lengths, counts, order and trailing bytes), but no signatures. The slices that it fills in point into
 * the input. */
#ifndef SYN_CONSENSUS_PBFT_MSG_H
#define SYN_CONSENSUS_PBFT_MSG_H

#include "consensus/pbft/pbft_crypto.h"
#include "utils/buf.h"

enum {
    PBFT_MEMBERS_MAX = 16,
    PBFT_QUORUM_MAX = 11, /* The quorum of 16 replicas. */
    /* The largest distance between the watermarks. With it, the NEW-VIEW of 16 replicas still fits in one frame. */
    PBFT_WINDOW_MAX = 256,
    /* The largest request: LIMIT_COMMAND_BYTES plus the headers of an operation. */
    PBFT_REQUEST_BYTES_MAX = 33 << 16,
    /* The largest run (see struct pbft_run). It has room for the largest request and for others made in the same
     * turn. */
    PBFT_RUN_BYTES_MAX = 5 << 19,
    /* The largest batch. It fits in one frame together with the rest of its PRE-PREPARE. */
    PBFT_BATCH_BYTES_MAX = 3 << 20,
    PBFT_RUN_REQUESTS_MAX = 1 << 16,
    PBFT_BATCH_RUNS_MAX = 256,
    PBFT_PART_BYTES_MAX = 3 << 20,
    /* The limit on the bytes of digests in a manifest, which lists one digest for each part of a checkpoint: about
     * 98,000 of them. It leaves room for the struct pbft_exec_state that precedes them. */
    PBFT_MANIFEST_BYTES_MAX = PBFT_PART_BYTES_MAX - 1024
};
/* The largest view or sequence number accepted. It is low enough that arithmetic on such numbers cannot overflow. */
#define PBFT_NUMBER_MAX (UINT64_C(1) << 56)

/* The message types. Their values are part of the wire format. */
enum pbft_type {
    PBFT_RUN = 1,
    PBFT_PRE_PREPARE,
    PBFT_PREPARE,
    PBFT_COMMIT,
    PBFT_CHECKPOINT,
    PBFT_VIEW_CHANGE,
    PBFT_NEW_VIEW,
    PBFT_STATUS,
    PBFT_STABLE,
    PBFT_FETCH,
    PBFT_BATCH,
    PBFT_FETCH_STATE,
    PBFT_STATE,
    PBFT_DECIDED,
    PBFT_SUSPECT,
    PBFT_TYPES
};

/* Returns the epoch of a request number, which is its upper 32 bits. A replica uses a higher epoch after each start, so
 * that it never reuses a number. The lower 32 bits count from 1 in each epoch. */
static inline uint64_t pbft_epoch(uint64_t number)
{
    return number >> 32;
}
/* Returns true if request `first` may be executed directly after request `done` of the same replica: it is the next
 * number, or the first of a later epoch (pbft.md, Q1). */
static inline bool pbft_request_follows(uint64_t done, uint64_t first)
{
    return first == done + 1 || (pbft_epoch(first) > pbft_epoch(done) && (uint32_t)first == 1);
}

/* Returns true if the two digests are equal. */
static inline bool pbft_digest_eq(const struct pbft_digest *a, const struct pbft_digest *b)
{
    return memcmp(a, b, sizeof *a) == 0;
}
/* The digest that denotes the null batch, which fills gaps after a view change. It is all zeros. */
extern const struct pbft_digest PBFT_NULL_DIGEST;

/* A certificate: the signatures of a quorum on one vote (a PRE-PREPARE or PREPARE), or on one checkpoint, in which case
 * `view` is 0. A replica's own prepared certificate may instead hold the unverified votes of all replicas. Such a
 * certificate is valid in no message (see pbft_cert_reduce). */
struct pbft_cert {
    uint64_t view, seq;
    struct pbft_digest digest;
    /* A bit for each replica that signed, or 0 if there is no certificate. `sigs` is in the order of these bits. */
    uint16_t signers;
    struct pbft_sig sigs[PBFT_MEMBERS_MAX];
};

/* A run: `count` consecutive requests of replica `origin`, numbered from `first`, under one signature. */
struct pbft_run {
    uint32_t origin;
    uint64_t first;
    uint32_t count;
    /* The signed bytes: the requests, each preceded by its u32 length, and then optionally a u64 timestamp. */
    slice_t requests;
    struct pbft_sig sig;
    uint64_t time_ms; /* The decoded timestamp, which is the origin's wall time, or 0 if there is none. */
};

/* A batch: the runs that one sequence number orders. */
struct pbft_batch {
    /* The view in which the batch was first proposed, and the primary's wall time at that moment. */
    uint64_t batch_view, time_ms;
    uint32_t n_runs;
    slice_t runs; /* Each is preceded by its u32 length. */
};

/* The fields of PREPARE, COMMIT, CHECKPOINT (with view 0), DECIDED and FETCH, which carry `digest`, and of PRE-PREPARE
 * and BATCH, which carry `batch` instead. Only PRE-PREPARE, PREPARE and CHECKPOINT have `sig`. */
struct pbft_vote_msg {
    uint64_t view, seq;
    struct pbft_digest digest;
    struct pbft_sig sig;
    slice_t batch;
};

/* A VIEW-CHANGE, in which `replica` asks for `view`. */
struct pbft_view_change {
    uint32_t replica;
    uint64_t view;
    /* The sender's last stable checkpoint. `signers` is 0 if it has none yet. */
    struct pbft_cert stable;
    uint32_t n_certs;
    /* The encoded prepared certificates above that checkpoint, by ascending sequence number. */
    slice_t certs;
    slice_t body; /* The bytes that the signature covers. */
    struct pbft_sig sig;
};

/* A NEW-VIEW, signed by the primary of `view`. */
struct pbft_new_view {
    uint64_t view;
    uint32_t n_changes;
    slice_t changes; /* The VIEW-CHANGEs, each preceded by its u32 length. */
    /* The bytes that the signature covers. */
    slice_t body;
    struct pbft_sig sig;
};

/* A STATUS, in which a replica reports its progress so that peers can retransmit what it lacks. */
struct pbft_status_msg {
    /* `executed` is the last executed sequence number. A replica that lost its disk sends a nonzero `nonce`, and peers
     * return it in `echo` to prove that their reply is recent. */
    uint64_t view, low_watermark, executed, nonce, echo;
    /* `active` is false while the sender waits for the NEW-VIEW of `view`. `lost` is true while it may not vote because
     * it lost its disk. */
    bool active, lost;
};

/* A STATE message: one part of the checkpoint at `seq`. Part 0 is the manifest, which lists the digests of the other
 * parts. FETCH-STATE, which requests a part, has the same fields without `bytes`. */
struct pbft_part {
    uint64_t seq;
    uint32_t part;
    slice_t bytes;
};

/* Encode and decode a certificate. The decoder leaves the reader after it. */
void pbft_cert_put(struct buf *out, const struct pbft_cert *c);
bool pbft_cert_get(struct reader *r, struct pbft_cert *out);
/* Encode and decode a run, which is also the whole of a RUN message. */
void pbft_run_put(struct buf *out, const struct pbft_run *m);
bool pbft_run_get(slice_t bytes, struct pbft_run *out);
/* Reads the next request from a run's `requests`. Returns false at the end or on malformed input. */
bool pbft_request_next(struct reader *requests, slice_t *out);
/* Encode and decode a batch. */
void pbft_batch_put(struct buf *out, uint64_t batch_view, uint64_t time_ms, uint32_t n_runs, slice_t runs);
bool pbft_batch_get(slice_t bytes, struct pbft_batch *out);
/* Reads the next run from a batch's `runs`. Returns false at the end or on malformed input. */
bool pbft_batch_next(struct reader *runs, struct pbft_run *out);

/* Encode and decode a message of any type that uses struct pbft_vote_msg. */
void pbft_vote_put(struct buf *out, enum pbft_type type, const struct pbft_vote_msg *m);
bool pbft_vote_get(slice_t bytes, enum pbft_type type, struct pbft_vote_msg *out);
/* Decodes a VIEW-CHANGE: the replica, the view, the stable checkpoint and the certificates, followed by the
 * signature. */
bool pbft_view_change_get(slice_t bytes, struct pbft_view_change *out);
/* Decodes a NEW-VIEW. Its VIEW-CHANGEs must be for the same view and from distinct replicas. */
bool pbft_new_view_get(slice_t bytes, struct pbft_new_view *out);
/* Encode and decode a STATUS. */
void pbft_status_put(struct buf *out, const struct pbft_status_msg *m);
bool pbft_status_get(slice_t bytes, struct pbft_status_msg *out);
/* Encode and decode a STATE message, or a FETCH-STATE message if `with_bytes` is false. */
void pbft_part_put(struct buf *out, const struct pbft_part *m, bool with_bytes);
bool pbft_part_get(slice_t bytes, bool with_bytes, struct pbft_part *out);

/* Returns NULL if `bytes` is a well-formed message of `type`, or else a static string with the reason. */
const char *pbft_msg_invalid(uint32_t type, slice_t bytes);

#endif
