/* Encodes and decodes PBFT messages. The decoders are stateless, so the caller must still verify signatures and check
 * the view and the sequence number. */
#include "consensus/pbft/pbft_msg.h"

const struct pbft_digest PBFT_NULL_DIGEST;

static void digest_get(struct reader *r, struct pbft_digest *out)
{
    slice_t s = reader_take(r, sizeof out->b);
    memset(out->b, 0, sizeof out->b);
    if (s.len > 0) {
        memcpy(out->b, s.ptr, sizeof out->b);
    }
}

static void sig_get(struct reader *r, struct pbft_sig *out)
{
    slice_t s = reader_take(r, sizeof out->b);
    memset(out->b, 0, sizeof out->b);
    if (s.len > 0) {
        memcpy(out->b, s.ptr, sizeof out->b);
    }
}

static bool number_ok(uint64_t v)
{
    return v <= PBFT_NUMBER_MAX;
}

void pbft_cert_put(struct buf *out, const struct pbft_cert *c)
{
    buf_put_u16(out, c->signers);
    buf_put_u64(out, c->view);
    buf_put_u64(out, c->seq);
    buf_append(out, c->digest.b, sizeof c->digest.b);
    buf_append(out, c->sigs, (size_t)__builtin_popcount(c->signers) * sizeof c->sigs[0]);
}

bool pbft_cert_get(struct reader *r, struct pbft_cert *out)
{
    memset(out, 0, sizeof *out);
    out->signers = reader_u16(r);
    out->view = reader_u64(r);
    out->seq = reader_u64(r);
    digest_get(r, &out->digest);
    int n = __builtin_popcount(out->signers);
    for (int i = 0; i < n; i++) {
        sig_get(r, &out->sigs[i]);
    }
    r->ok = r->ok && number_ok(out->view) && number_ok(out->seq);
    return r->ok;
}

void pbft_run_put(struct buf *out, const struct pbft_run *m)
{
    buf_put_u8(out, (uint8_t)m->origin);
    buf_put_u64(out, m->first);
    buf_put_u32(out, m->count);
    buf_append(out, m->sig.b, sizeof m->sig.b);
    buf_append_slice(out, m->requests);
}

bool pbft_request_next(struct reader *requests, slice_t *out)
{
    if (reader_left(requests) == 0) {
        return false;
    }
    *out = reader_bytes(requests);
    return requests->ok && out->len <= PBFT_REQUEST_BYTES_MAX;
}

bool pbft_run_get(slice_t bytes, struct pbft_run *out)
{
    struct reader r = reader_of(bytes);
    *out = (struct pbft_run){.origin = reader_u8(&r)};
    out->first = reader_u64(&r);
    out->count = reader_u32(&r);
    sig_get(&r, &out->sig);
    if (!r.ok || bytes.len > PBFT_RUN_BYTES_MAX || out->origin >= PBFT_MEMBERS_MAX || out->count == 0 ||
        out->count > PBFT_RUN_REQUESTS_MAX || (uint32_t)out->first == 0 ||
        (uint32_t)out->first > UINT32_MAX - out->count) {
        return false;
    }
    out->requests = slice_of(r.p, reader_left(&r));
    slice_t one;
    uint32_t n = 0;
    while (n < out->count && pbft_request_next(&r, &one)) {
        n++;
    }
    bool has_time = reader_left(&r) == sizeof(uint64_t);
    out->time_ms = has_time ? reader_u64(&r) : 0;
    return reader_done(&r) && n == out->count && has_time == (out->time_ms != 0);
}

void pbft_batch_put(struct buf *out, uint64_t batch_view, uint64_t time_ms, uint32_t n_runs, slice_t runs)
{
    buf_put_u64(out, batch_view);
    buf_put_u64(out, time_ms);
    buf_put_u16(out, (uint16_t)n_runs);
    buf_append_slice(out, runs);
}

bool pbft_batch_next(struct reader *runs, struct pbft_run *out)
{
    return reader_left(runs) > 0 && pbft_run_get(reader_bytes(runs), out) && runs->ok;
}

bool pbft_batch_get(slice_t bytes, struct pbft_batch *out)
{
    struct reader r = reader_of(bytes);
    *out = (struct pbft_batch){.batch_view = reader_u64(&r)};
    out->time_ms = reader_u64(&r);
    out->n_runs = reader_u16(&r);
    if (!r.ok || bytes.len > PBFT_BATCH_BYTES_MAX || !number_ok(out->batch_view) || !number_ok(out->time_ms) ||
        out->n_runs > PBFT_BATCH_RUNS_MAX) {
        return false;
    }
    out->runs = slice_of(r.p, reader_left(&r));
    struct pbft_run run;
    uint32_t n = 0;
    while (pbft_batch_next(&r, &run)) {
        n++;
    }
    return reader_done(&r) && n == out->n_runs;
}

static bool is_signed(enum pbft_type t)
{
    return t == PBFT_PRE_PREPARE || t == PBFT_PREPARE || t == PBFT_CHECKPOINT;
}
static bool has_batch(enum pbft_type t)
{
    return t == PBFT_PRE_PREPARE || t == PBFT_BATCH;
}

void pbft_vote_put(struct buf *out, enum pbft_type type, const struct pbft_vote_msg *m)
{
    buf_put_u64(out, m->view);
    buf_put_u64(out, m->seq);
    if (is_signed(type)) {
        buf_append(out, m->sig.b, sizeof m->sig.b);
    }
    if (has_batch(type)) {
        buf_append_slice(out, m->batch);
    } else {
        buf_append(out, m->digest.b, sizeof m->digest.b);
    }
}

bool pbft_vote_get(slice_t bytes, enum pbft_type type, struct pbft_vote_msg *out)
{
    struct reader r = reader_of(bytes);
    *out = (struct pbft_vote_msg){.view = reader_u64(&r)};
    out->seq = reader_u64(&r);
    if (is_signed(type)) {
        sig_get(&r, &out->sig);
    }
    if (!r.ok || !number_ok(out->view) || !number_ok(out->seq) || out->seq == 0) {
        return false;
    }
    if (has_batch(type)) {
        struct pbft_batch b;
        out->batch = slice_of(r.p, reader_left(&r));
        return pbft_batch_get(out->batch, &b);
    }
    digest_get(&r, &out->digest);
    return reader_done(&r);
}

/* Splits a message into its body and the signature that follows it. Returns false if the message is too short. */
static bool signed_get(slice_t bytes, slice_t *body, struct pbft_sig *sig)
{
    if (bytes.len < PBFT_SIG_BYTES) {
        return false;
    }
    *body = slice_of(bytes.ptr, bytes.len - PBFT_SIG_BYTES);
    memcpy(sig->b, bytes.ptr + body->len, PBFT_SIG_BYTES);
    return true;
}

bool pbft_view_change_get(slice_t bytes, struct pbft_view_change *out)
{
    memset(out, 0, sizeof *out);
    if (!signed_get(bytes, &out->body, &out->sig)) {
        return false;
    }
    struct reader r = reader_of(out->body);
    out->replica = reader_u8(&r);
    out->view = reader_u64(&r);
    if (!pbft_cert_get(&r, &out->stable) || out->replica >= PBFT_MEMBERS_MAX || !number_ok(out->view)) {
        return false;
    }
    out->n_certs = reader_u16(&r);
    out->certs = slice_of(r.p, reader_left(&r));
    struct pbft_cert c;
    uint64_t last = out->stable.seq;
    for (uint32_t i = 0; i < out->n_certs && r.ok; i++) {
        if (!pbft_cert_get(&r, &c) || c.seq <= last || c.view >= out->view || c.signers == 0) {
            return false;
        }
        last = c.seq;
    }
    return reader_done(&r) && out->n_certs <= PBFT_WINDOW_MAX;
}

bool pbft_new_view_get(slice_t bytes, struct pbft_new_view *out)
{
    memset(out, 0, sizeof *out);
    if (!signed_get(bytes, &out->body, &out->sig)) {
        return false;
    }
    struct reader r = reader_of(out->body);
    out->view = reader_u64(&r);
    out->n_changes = reader_u8(&r);
    out->changes = slice_of(r.p, reader_left(&r));
    uint32_t seen = 0;
    for (uint32_t i = 0; i < out->n_changes && r.ok; i++) {
        struct pbft_view_change c;
        if (!pbft_view_change_get(reader_bytes(&r), &c) || c.view != out->view || (seen >> c.replica & 1) != 0) {
            return false;
        }
        seen |= 1u << c.replica;
    }
    return reader_done(&r) && out->n_changes > 0 && out->n_changes <= PBFT_QUORUM_MAX && number_ok(out->view);
}

void pbft_status_put(struct buf *out, const struct pbft_status_msg *m)
{
    const uint64_t numbers[] = {m->view, m->low_watermark, m->executed, m->nonce, m->echo};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        buf_put_u64(out, numbers[i]);
    }
    buf_put_u8(out, (uint8_t)(m->active | m->lost << 1));
}

bool pbft_status_get(slice_t bytes, struct pbft_status_msg *out)
{
    struct reader r = reader_of(bytes);
    *out = (struct pbft_status_msg){.view = reader_u64(&r)};
    out->low_watermark = reader_u64(&r);
    out->executed = reader_u64(&r);
    out->nonce = reader_u64(&r);
    out->echo = reader_u64(&r);
    uint8_t flags = reader_u8(&r);
    out->active = (flags & 1) != 0;
    out->lost = (flags & 2) != 0;
    return reader_done(&r) && flags < 4 && number_ok(out->view) && number_ok(out->low_watermark) &&
           number_ok(out->executed);
}

void pbft_part_put(struct buf *out, const struct pbft_part *m, bool with_bytes)
{
    buf_put_u64(out, m->seq);
    buf_put_u32(out, m->part);
    if (with_bytes) {
        buf_append_slice(out, m->bytes);
    }
}

bool pbft_part_get(slice_t bytes, bool with_bytes, struct pbft_part *out)
{
    struct reader r = reader_of(bytes);
    *out = (struct pbft_part){.seq = reader_u64(&r)};
    out->part = reader_u32(&r);
    out->bytes = slice_of(r.p, reader_left(&r));
    return r.ok && number_ok(out->seq) && out->bytes.len <= PBFT_PART_BYTES_MAX && (with_bytes || out->bytes.len == 0);
}

const char *pbft_msg_invalid(uint32_t type, slice_t bytes)
{
    union {
        struct pbft_run run;
        struct pbft_vote_msg vote;
        struct pbft_view_change change;
        struct pbft_new_view view;
        struct pbft_status_msg status;
        struct pbft_part part;
        struct pbft_cert cert;
    } m;
    struct reader r = reader_of(bytes);
    switch (type) {
    case PBFT_RUN:
        return pbft_run_get(bytes, &m.run) ? NULL : "run";
    case PBFT_PRE_PREPARE:
        return pbft_vote_get(bytes, PBFT_PRE_PREPARE, &m.vote) ? NULL : "pre_prepare";
    case PBFT_PREPARE:
        return pbft_vote_get(bytes, PBFT_PREPARE, &m.vote) ? NULL : "prepare";
    case PBFT_COMMIT:
        return pbft_vote_get(bytes, PBFT_COMMIT, &m.vote) ? NULL : "commit";
    case PBFT_CHECKPOINT:
        return pbft_vote_get(bytes, PBFT_CHECKPOINT, &m.vote) && m.vote.view == 0 ? NULL : "checkpoint";
    case PBFT_VIEW_CHANGE:
        return pbft_view_change_get(bytes, &m.change) ? NULL : "view_change";
    case PBFT_NEW_VIEW:
        return pbft_new_view_get(bytes, &m.view) ? NULL : "new_view";
    case PBFT_STATUS:
        return pbft_status_get(bytes, &m.status) ? NULL : "status";
    case PBFT_STABLE:
        return pbft_cert_get(&r, &m.cert) && reader_done(&r) && m.cert.view == 0 && m.cert.seq > 0 ? NULL : "stable";
    case PBFT_FETCH:
        return pbft_vote_get(bytes, PBFT_FETCH, &m.vote) ? NULL : "fetch";
    case PBFT_DECIDED:
        return pbft_vote_get(bytes, PBFT_DECIDED, &m.vote) ? NULL : "decided";
    case PBFT_SUSPECT:
        return number_ok(reader_u64(&r)) && reader_done(&r) ? NULL : "suspect";
    case PBFT_BATCH:
        return pbft_vote_get(bytes, PBFT_BATCH, &m.vote) ? NULL : "batch";
    case PBFT_FETCH_STATE:
        return pbft_part_get(bytes, false, &m.part) ? NULL : "state_ask";
    case PBFT_STATE:
        return pbft_part_get(bytes, true, &m.part) ? NULL : "state";
    default:
        return "type";
    }
}
