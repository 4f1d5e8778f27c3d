/* PBFT's messages as bytes, and the parts that several of them share (docs/internals/pbft.md, "Messages").
 *
 * Decoders check what needs no state: lengths, counts, order, nothing left over. What they fill in borrows from the
 * bytes. */
#ifndef SYN_CONSENSUS_PBFT_MSG_H
#define SYN_CONSENSUS_PBFT_MSG_H

#include "consensus/pbft/pbft_crypto.h"
#include "utils/buf.h"

enum {
    PBFT_MEMBERS_MAX = 16,
    PBFT_QUORUM_MAX = 11,  /* of 16 */
    PBFT_WINDOW_MAX = 256, /* numbers between the watermarks: a NEW-VIEW of 16 replicas then still fits a frame */
    PBFT_REQUEST_BYTES_MAX = 33 << 16, /* LIMIT_COMMAND_BYTES and what an operation has around it, ... */
    PBFT_RUN_BYTES_MAX = 5 << 19,      /* ... with what else came in that turn */
    PBFT_BATCH_BYTES_MAX = 3 << 20,    /* fits a frame with its vote */
    PBFT_RUN_REQUESTS_MAX = 1 << 16,
    PBFT_BATCH_RUNS_MAX = 256,
    PBFT_PART_BYTES_MAX = 3 << 20,
    PBFT_MANIFEST_BYTES_MAX = PBFT_PART_BYTES_MAX - 1024 /* 98 thousand digests; the base stands before them */
};
/* Views and sequence numbers stay far from where adding to them could wrap. */
#define PBFT_NUMBER_MAX (UINT64_C(1) << 56)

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

/* Request numbers: the epoch in the upper half, then 1, 2, 3... */
static inline uint64_t pbft_epoch(uint64_t number)
{
    return number >> 32;
}
static inline bool pbft_request_follows(uint64_t done, uint64_t first) /* Q1 */
{
    return first == done + 1 || (pbft_epoch(first) > pbft_epoch(done) && (uint32_t)first == 1);
}

static inline bool pbft_digest_eq(const struct pbft_digest *a, const struct pbft_digest *b)
{
    return memcmp(a, b, sizeof *a) == 0;
}
extern const struct pbft_digest PBFT_NULL_DIGEST; /* of the null batch */

/* A quorum's signatures under one statement: a vote, or a checkpoint (view 0). signers has a bit for each replica; sigs
 * stand in their order. */
struct pbft_cert {
    uint64_t view, seq;
    struct pbft_digest digest;
    uint16_t signers; /* 0: none */
    struct pbft_sig sigs[PBFT_QUORUM_MAX];
};

struct pbft_run {
    uint32_t origin;
    uint64_t first;
    uint32_t count;
    slice_t requests; /* each with its u32 length in front */
    struct pbft_sig sig;
};

struct pbft_batch {
    uint64_t batch_view, time_ms;
    uint32_t n_runs;
    slice_t runs; /* each with its u32 length in front */
};

struct pbft_vote_msg { /* PREPARE, COMMIT, CHECKPOINT (view 0), DECIDED, FETCH; PRE-PREPARE and BATCH with the batch
                          instead of its digest */
    uint64_t view, seq;
    struct pbft_digest digest;
    struct pbft_sig sig;
    slice_t batch;
};

struct pbft_view_change {
    uint32_t replica;
    uint64_t view;
    struct pbft_cert stable; /* signers 0: h is 0 */
    uint32_t n_certs;
    slice_t certs;
    slice_t body; /* what is signed */
    struct pbft_sig sig;
};

struct pbft_new_view {
    uint64_t view;
    uint32_t n_changes;
    slice_t changes; /* each with its u32 length in front */
    slice_t body;
    struct pbft_sig sig;
};

struct pbft_status_msg {
    uint64_t view, low_watermark, executed, nonce, echo;
    bool active, lost;
};

struct pbft_part {
    uint64_t seq;
    uint32_t part;
    slice_t bytes;
}; /* STATE-ASK without bytes */

void pbft_cert_put(struct buf *out, const struct pbft_cert *c);
bool pbft_cert_get(struct reader *r, struct pbft_cert *out);
void pbft_run_put(struct buf *out, const struct pbft_run *m);
bool pbft_run_get(slice_t bytes, struct pbft_run *out);
/* The next request of a run. */
bool pbft_request_next(struct reader *requests, slice_t *out);
void pbft_batch_put(struct buf *out, uint64_t made_view, uint64_t time_ms, uint32_t n_runs, slice_t runs);
bool pbft_batch_get(slice_t bytes, struct pbft_batch *out);
bool pbft_batch_next(struct reader *runs, struct pbft_run *out);

void pbft_vote_put(struct buf *out, enum pbft_type type, const struct pbft_vote_msg *m);
bool pbft_vote_get(slice_t bytes, enum pbft_type type, struct pbft_vote_msg *out);
/* body: replica, view, stable, certificates. The signature is put behind it. */
bool pbft_view_change_get(slice_t bytes, struct pbft_view_change *out);
bool pbft_new_view_get(slice_t bytes, struct pbft_new_view *out);
void pbft_status_put(struct buf *out, const struct pbft_status_msg *m);
bool pbft_status_get(slice_t bytes, struct pbft_status_msg *out);
void pbft_part_put(struct buf *out, const struct pbft_part *m, bool with_bytes);
bool pbft_part_get(slice_t bytes, bool with_bytes, struct pbft_part *out);

/* NULL when bytes are a message of that type; otherwise the reason. */
const char *pbft_msg_invalid(uint32_t type, slice_t bytes);

#endif
