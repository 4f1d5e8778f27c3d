/* Implements the Byzantine replicas of the PBFT harness. Such a replica runs the real code, and this file alters its
 * outgoing messages as enum lie describes, signing them with the replica's own key. */
#include "pbft_net.h"

static void sign(const struct pbft *r, enum pbft_sign_kind kind, uint64_t a, uint64_t b, slice_t bytes, struct buf *out)
{
    struct pbft_digest d;
    struct pbft_sig sig;
    pbft_hash(r, bytes, &d);
    pbft_sign(r, kind, a, b, &d, &sig);
    buf_append(out, sig.b, sizeof sig.b);
}

/* Appends a run that would be executed next if it were authentic. It names `origin`, but `liar` has signed it. */
static void forge_run(const struct pbft *liar, uint32_t origin, struct buf *runs)
{
    struct buf requests = {0}, encoded = {0};
    struct pbft_digest d;
    buf_put_bytes(&requests, slice_str("forged"));
    struct pbft_run run = {.origin = origin,
                           .first = (pbft_epoch(liar->exec.last_request[origin]) + 1) << 32 | 1,
                           .count = 1,
                           .requests = buf_slice(&requests)};
    pbft_hash(liar, run.requests, &d);
    pbft_sign(liar, PBFT_SIGN_RUN, run.first, run.count, &d, &run.sig);
    pbft_run_put(&encoded, &run);
    buf_put_bytes(runs, buf_slice(&encoded));
    buf_fini(&encoded);
    buf_fini(&requests);
}

/* Appends a PRE-PREPARE, signed by `liar`, for a batch with one forged run of `origin`. */
static void forge_pre_prepare(const struct pbft *liar, uint64_t view, uint64_t seq, uint32_t origin, struct buf *out)
{
    struct buf runs = {0}, batch = {0};
    forge_run(liar, origin, &runs);
    pbft_batch_put(&batch, view, liar->wall_ms, 1, buf_slice(&runs));
    struct pbft_vote_msg m = {.view = view, .seq = seq, .batch = buf_slice(&batch)};
    pbft_hash(liar, m.batch, &m.digest);
    pbft_sign(liar, PBFT_SIGN_VOTE, view, seq, &m.digest, &m.sig);
    pbft_vote_put(out, PBFT_PRE_PREPARE, &m);
    buf_fini(&batch);
    buf_fini(&runs);
}

/* Follows a PREPARE with a PRE-PREPARE for the next sequence number, as if it relayed one of the primary. The forged
 * run names the primary, because backups do not verify the primary's own runs. */
static void impersonate_primary(struct net *k, uint32_t from, uint32_t to, slice_t prepare)
{
    const struct pbft *r = k->nodes[from].r;
    struct pbft_vote_msg m;
    struct buf out = {0};
    pbft_vote_get(prepare, PBFT_PREPARE, &m);
    forge_pre_prepare(r, m.view, m.seq + 1, pbft_primary(r, m.view), &out);
    net_send(k, from, to, PBFT_PRE_PREPARE, buf_slice(&out), 0);
    buf_fini(&out);
}

/* Invalidates the signature of the encoded vote in `out`. */
static void spoil_vote(enum pbft_type type, struct buf *out)
{
    struct pbft_vote_msg m;
    struct buf spoiled = {0};
    pbft_vote_get(buf_slice(out), type, &m);
    m.sig.b[0] ^= 1;
    pbft_vote_put(&spoiled, type, &m);
    buf_swap(out, &spoiled);
    buf_fini(&spoiled);
}

/* Alters the timestamp of a proposed batch. With LIE_EQUIVOCATE, every second recipient gets a different batch with the
 * same requests, and the two sets of recipients swap every 128 ms. */
static void lie_pre_prepare(struct net *k, uint32_t from, uint32_t to, slice_t bytes, struct buf *out)
{
    const struct net_node *d = &k->nodes[from];
    struct pbft_vote_msg m;
    struct pbft_batch b;
    pbft_vote_get(bytes, PBFT_PRE_PREPARE, &m);
    pbft_batch_get(m.batch, &b);
    struct buf batch = {0};
    if ((d->lies & LIE_EQUIVOCATE) != 0 && (to + k->now_ms / 128) % 2 == 1) {
        b.time_ms++;
    }
    if ((d->lies & LIE_TIME) != 0 && m.seq % 3 == 0) {
        b.time_ms += m.seq % 2 == 0 ? SLACK_MS * 5 : -SLACK_MS * 5;
    }
    pbft_batch_put(&batch, b.batch_view, b.time_ms, b.n_runs, b.runs);
    m.batch = buf_slice(&batch);
    struct pbft_digest digest;
    pbft_hash(d->r, m.batch, &digest);
    pbft_sign(d->r, PBFT_SIGN_VOTE, m.view, m.seq, &digest, &m.sig);
    pbft_vote_put(out, PBFT_PRE_PREPARE, &m);
    buf_fini(&batch);
}

/* Changes a PREPARE or COMMIT into a vote for the batch that the recipient has accepted. */
static void lie_vote(struct net *k, uint32_t from, uint32_t to, enum pbft_type type, slice_t bytes, struct buf *out)
{
    struct pbft_vote_msg m;
    pbft_vote_get(bytes, type, &m);
    struct pbft *other = k->nodes[to].r;
    const struct pbft_slot *s = other != NULL ? pbft_slot(other, m.seq) : NULL;
    if (s != NULL && s->pre_prepared && s->view == m.view) {
        m.digest = s->digest;
        pbft_sign(k->nodes[from].r, PBFT_SIGN_VOTE, m.view, m.seq, &m.digest, &m.sig);
    }
    pbft_vote_put(out, type, &m);
}

static void lie_view_change(struct net *k, uint32_t from, slice_t bytes, struct buf *out)
{
    struct net_node *d = &k->nodes[from];
    struct pbft_view_change c;
    pbft_view_change_get(bytes, &c);
    struct buf certs = {0};
    struct pbft_cert cert;
    uint16_t n = 0;
    for (struct reader in = reader_of(c.certs); reader_left(&in) > 0 && pbft_cert_get(&in, &cert);) {
        if ((d->lies & LIE_FORGE) != 0) {
            cert.digest.b[0] ^= 1;
            cert.view = c.view - 1;
        }
        if ((d->lies & LIE_SIGNATURES) != 0 && (cert.signers >> from & 1) != 0) {
            cert.sigs[__builtin_popcount(cert.signers & ((1u << from) - 1))].b[0] ^= 1;
        }
        if ((d->lies & LIE_HIDE) == 0) {
            pbft_cert_put(&certs, &cert);
            n++;
        }
    }
    /* With no certificate to alter, forge one that repeats this replica's signature for a whole quorum. */
    if (n == 0 && (d->lies & LIE_FORGE) != 0) {
        memset(&cert, 0, sizeof cert);
        cert.view = c.view - 1;
        cert.seq = c.stable.seq + 1;
        cert.digest.b[0] = 1;
        struct pbft_sig own;
        pbft_sign(d->r, PBFT_SIGN_VOTE, cert.view, cert.seq, &cert.digest, &own);
        for (uint32_t i = 0; i < pbft_quorum(d->r); i++) {
            pbft_cert_add(&cert, i, &own);
        }
        pbft_cert_put(&certs, &cert);
        n++;
    }
    buf_put_u8(out, (uint8_t)from);
    buf_put_u64(out, c.view);
    pbft_cert_put(out, &c.stable);
    buf_put_u16(out, n);
    buf_append_slice(out, buf_slice(&certs));
    sign(d->r, PBFT_SIGN_VIEW_CHANGE, c.view, c.stable.seq, buf_slice(out), out);
    buf_fini(&certs);
}

/* Makes a NEW-VIEW invalid. Recipients with an even ID get one VIEW-CHANGE fewer than a quorum. For the others, the
 * first VIEW-CHANGE is replaced by one without certificates, which this replica signs. */
static void lie_new_view(struct net *k, uint32_t from, uint32_t to, slice_t bytes, struct buf *out)
{
    struct pbft_new_view m;
    pbft_new_view_get(bytes, &m);
    struct reader in = reader_of(m.changes);
    bool fewer = to % 2 == 0;
    buf_put_u64(out, m.view);
    buf_put_u8(out, (uint8_t)(m.n_changes - fewer));
    for (uint32_t i = 0; i < m.n_changes - fewer; i++) {
        struct pbft_view_change c;
        slice_t one = reader_bytes(&in);
        pbft_view_change_get(one, &c);
        if (i > 0 || fewer) {
            buf_put_bytes(out, one);
            continue;
        }
        struct buf other = {0};
        buf_put_u8(&other, (uint8_t)c.replica);
        buf_put_u64(&other, c.view);
        pbft_cert_put(&other, &c.stable);
        buf_put_u16(&other, 0);
        sign(k->nodes[from].r, PBFT_SIGN_VIEW_CHANGE, c.view, c.stable.seq, buf_slice(&other), &other);
        buf_put_bytes(out, buf_slice(&other));
        buf_fini(&other);
    }
    sign(k->nodes[from].r, PBFT_SIGN_NEW_VIEW, m.view, 0, buf_slice(out), out);
}

/* Rewrites a NEW-VIEW so that it stays valid, but this replica's own VIEW-CHANGE in it has no certificates. */
static void hide_in_new_view(struct net *k, uint32_t from, slice_t bytes, struct buf *out)
{
    struct pbft_new_view m;
    pbft_new_view_get(bytes, &m);
    struct reader in = reader_of(m.changes);
    buf_put_u64(out, m.view);
    buf_put_u8(out, (uint8_t)m.n_changes);
    while (reader_left(&in) > 0) {
        struct pbft_view_change c;
        slice_t one = reader_bytes(&in);
        struct buf own = {0};
        pbft_view_change_get(one, &c);
        if (c.replica == from) {
            lie_view_change(k, from, one, &own);
        }
        buf_put_bytes(out, c.replica == from ? buf_slice(&own) : one);
        buf_fini(&own);
    }
    sign(k->nodes[from].r, PBFT_SIGN_NEW_VIEW, m.view, 0, buf_slice(out), out);
}

/* Replaces this replica's run of requests. Every second recipient gets two requests where the others get one, and each
 * version is consecutively numbered and correctly signed. */
static void lie_run(struct net *k, uint32_t from, uint32_t to, slice_t bytes, struct buf *out)
{
    struct pbft_run run;
    pbft_run_get(bytes, &run);
    if (run.origin != from) {
        buf_append_slice(out, bytes);
        return;
    }
    struct buf requests = {0};
    run.count = 1 + to % 2;
    run.first += to % 2 == 1 ? (uint32_t)run.first - 1 : 0;
    for (uint32_t i = 0; i < run.count; i++) {
        buf_put_bytes(&requests, slice_of(&to, 1));
    }
    struct pbft_digest d;
    run.requests = buf_slice(&requests);
    pbft_hash(k->nodes[from].r, run.requests, &d);
    pbft_sign(k->nodes[from].r, PBFT_SIGN_RUN, run.first, run.count, &d, &run.sig);
    pbft_run_put(out, &run);
    buf_fini(&requests);
}

static void lie_checkpoint(struct net *k, uint32_t from, slice_t bytes, struct buf *out)
{
    struct pbft_vote_msg m;
    pbft_vote_get(bytes, PBFT_CHECKPOINT, &m);
    m.digest.b[3] ^= 1;
    pbft_sign(k->nodes[from].r, PBFT_SIGN_CHECKPOINT, m.seq, 0, &m.digest, &m.sig);
    pbft_vote_put(out, PBFT_CHECKPOINT, &m);
}

static void change(struct net *k, uint32_t from, uint32_t to, uint32_t type, slice_t bytes, struct buf *out)
{
    uint32_t lies = k->nodes[from].lies;
    if (type == PBFT_PRE_PREPARE && (lies & LIE_RUNS) != 0) {
        struct pbft_vote_msg m;
        pbft_vote_get(bytes, PBFT_PRE_PREPARE, &m);
        forge_pre_prepare(k->nodes[from].r, m.view, m.seq, (from + 1) % k->n, out);
    } else if (type == PBFT_PRE_PREPARE && (lies & (LIE_EQUIVOCATE | LIE_TIME)) != 0) {
        lie_pre_prepare(k, from, to, bytes, out);
    } else if ((type == PBFT_PREPARE || type == PBFT_COMMIT) && (lies & LIE_TWO_FACED) != 0) {
        lie_vote(k, from, to, (enum pbft_type)type, bytes, out);
    } else if (type == PBFT_VIEW_CHANGE && (lies & (LIE_FORGE | LIE_HIDE | LIE_SIGNATURES)) != 0) {
        lie_view_change(k, from, bytes, out);
    } else if (type == PBFT_NEW_VIEW && (lies & LIE_NEW_VIEW) != 0) {
        lie_new_view(k, from, to, bytes, out);
    } else if (type == PBFT_NEW_VIEW && (lies & LIE_HIDE) != 0) {
        hide_in_new_view(k, from, bytes, out);
    } else if (type == PBFT_CHECKPOINT && (lies & LIE_ROOT) != 0) {
        lie_checkpoint(k, from, bytes, out);
    } else if (type == PBFT_RUN && (lies & LIE_REQUESTS) != 0) {
        lie_run(k, from, to, bytes, out);
    } else {
        buf_append_slice(out, bytes);
    }
    if ((type == PBFT_PRE_PREPARE || type == PBFT_PREPARE) && (lies & LIE_SIGNATURES) != 0) {
        spoil_vote((enum pbft_type)type, out);
    }
    if (type == PBFT_STATUS && (lies & LIE_STATUS) != 0) {
        struct pbft_status_msg m;
        pbft_status_get(bytes, &m);
        m.low_watermark += 1000 * (uint64_t)k->options.interval;
        m.executed += m.low_watermark;
        buf_clear(out);
        pbft_status_put(out, &m);
    }
    if (type == PBFT_STATE && (lies & LIE_STATE) != 0 && out->len > 12) {
        out->ptr[out->len - 1] ^= 1;
    }
    if ((lies & LIE_GARBAGE) != 0 && out->len > 0 && prng_chance(&k->prng, 300000)) {
        out->ptr[prng_below(&k->prng, out->len)] ^= (uint8_t)(1u << prng_below(&k->prng, 8));
        out->len -= prng_chance(&k->prng, 200000) ? prng_below(&k->prng, out->len) : 0;
    }
}

void liar_send(struct net *k, uint32_t from, uint32_t to, uint32_t type, slice_t bytes)
{
    uint32_t lies = k->nodes[from].lies;
    if ((lies & LIE_SILENT) != 0 || ((lies & LIE_SILENT_ONE) != 0 && to == (from + 1) % k->n)) {
        return;
    }
    struct buf out = {0};
    change(k, from, to, type, bytes, &out);
    net_send(k, from, to, type, buf_slice(&out), (lies & LIE_SLOW) != 0 ? VIEW_MS / 2 : 0);
    if (type == PBFT_PREPARE && (lies & LIE_RUNS) != 0) {
        impersonate_primary(k, from, to, bytes);
    }
    if ((lies & LIE_REPLAY) != 0 && prng_chance(&k->prng, 200000)) {
        net_send(k, from, to, type, buf_slice(&out), prng_below(&k->prng, 20 * VIEW_MS));
    }
    buf_fini(&out);
}
