/* Checkpoints: own roots, those that others signed, and when h moves (docs/internals/pbft.md, rules C1 to C4). */
#include "consensus/pbft/pbft.h"

void pbft_base_put(const struct pbft *r, const struct pbft_base *b, struct buf *out)
{
    const uint64_t numbers[] = {b->seq, b->index, b->log_ms, b->time_ms, b->made_view, b->term};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        buf_put_u64(out, numbers[i]);
    }
    for (uint32_t i = 0; i < r->o.n; i++) {
        buf_put_u64(out, b->done[i]);
    }
}

bool pbft_base_get(const struct pbft *r, struct reader *in, struct pbft_base *out)
{
    memset(out, 0, sizeof *out);
    *out = (struct pbft_base){.seq = reader_u64(in),
                              .index = reader_u64(in),
                              .log_ms = reader_u64(in),
                              .time_ms = reader_u64(in),
                              .made_view = reader_u64(in),
                              .term = reader_u64(in)};
    for (uint32_t i = 0; i < r->o.n; i++) {
        out->done[i] = reader_u64(in);
    }
    return in->ok;
}

struct pbft_mark *pbft_mark(struct pbft *r, uint64_t seq)
{
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        if (seq != 0 && r->marks[i].seq == seq) {
            return &r->marks[i];
        }
    }
    return NULL;
}

/* Of the state as executed now. The oldest gives way. */
void pbft_mark_new(struct pbft *r)
{
    struct pbft_mark *m = pbft_mark(r, r->base.seq);
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT && m == NULL; i++) {
        m = r->marks[i].seq == 0 ? &r->marks[i] : NULL;
    }
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT && m == NULL; i++) {
        uint64_t newer = 0;
        for (uint32_t k = 0; k < PBFT_CHECKPOINTS_KEPT; k++) {
            newer += r->marks[k].seq > r->marks[i].seq;
        }
        m = newer == PBFT_CHECKPOINTS_KEPT - 1 ? &r->marks[i] : NULL;
    }
    syn_assert(m != NULL);
    buf_clear(&m->head);
    m->seq = r->base.seq;
    m->base = r->base;
    m->named = false;
}

/* Those that signed this root. */
static struct pbft_cert collect(const struct pbft *r, uint64_t seq, const struct pbft_digest *root)
{
    struct pbft_cert c = {.seq = seq, .digest = *root};
    for (uint32_t i = 0; i < r->o.n && (uint32_t)__builtin_popcount(c.signers) < pbft_quorum(r); i++) {
        for (uint32_t k = 0; k < PBFT_CHECKPOINTS_KEPT; k++) {
            const struct pbft_check_vote *v = &r->peers[i].checks[k];
            if (v->seq == seq && (pbft_digest_eq(&v->root, root) || MUTANT("PB5"))) {
                pbft_cert_add(&c, i, &v->sig);
                break;
            }
        }
    }
    return c;
}

static const char *heard(struct pbft *r, uint32_t by, const struct pbft_check_vote *v)
{
    struct pbft_check_vote *place = NULL;
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        struct pbft_check_vote *c = &r->peers[by].checks[i];
        if (c->seq == v->seq) {
            return pbft_digest_eq(&c->root, &v->root) ? NULL : "checkpoint_twice";
        }
        place = place == NULL || c->seq < place->seq ? c : place;
    }
    if (place->seq < v->seq) {
        *place = *v;
        struct pbft_cert c = collect(r, v->seq, &v->root);
        if ((uint32_t)__builtin_popcount(c.signers) == pbft_quorum(r)) {
            pbft_on_stable(r, &c);
        }
    }
    return NULL;
}

void pbft_checkpoint(struct pbft *r, uint64_t seq, slice_t digests)
{
    struct pbft_mark *m = pbft_mark(r, seq);
    syn_assert(digests.len % PBFT_DIGEST_BYTES == 0 && digests.len < PBFT_HEAD_BYTES_MAX);
    if (m == NULL || m->named) {
        return;
    }
    m->named = true;
    pbft_base_put(r, &m->base, &m->head);
    buf_append_slice(&m->head, digests);
    pbft_hash(r, buf_slice(&m->head), &m->root);
    if (seq == r->h) { /* after a start */
        r->state_wrong = !pbft_digest_eq(&m->root, &r->stable.digest);
        r->target = r->state_wrong ? r->stable : r->target;
        return;
    }
    if (pbft_may_speak(r)) {
        struct pbft_check_vote v = {.seq = seq, .root = m->root};
        pbft_sign(r, PBFT_SIGN_CHECKPOINT, seq, 0, &m->root, &v.sig);
        struct buf b = {0};
        pbft_vote_put(&b, PBFT_CHECKPOINT, &(struct pbft_vote_msg){.seq = seq, .digest = m->root, .sig = v.sig});
        pbft_send(r, pbft_all(r), PBFT_CHECKPOINT, &b, 0);
        heard(r, r->o.self, &v);
    }
    if (r->target.signers != 0 && r->target.seq == seq) {
        struct pbft_cert c = r->target;
        pbft_on_stable(r, &c);
    }
}

const char *pbft_on_checkpoint(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m)
{
    if (m->seq <= r->h) {
        return NULL;
    }
    if (m->seq % r->o.interval != 0) {
        return "checkpoint_place";
    }
    if (!pbft_signed(r, from, PBFT_SIGN_CHECKPOINT, m->seq, 0, &m->digest, &m->sig)) {
        return "checkpoint_signature";
    }
    return heard(r, from, &(struct pbft_check_vote){.seq = m->seq, .root = m->digest, .sig = m->sig});
}

void pbft_on_stable(struct pbft *r, const struct pbft_cert *c)
{
    if (c->seq <= r->h || (r->next_h.no != 0 && c->seq <= r->next_h.cert.seq)) {
        return;
    }
    struct pbft_mark *m = pbft_mark(r, c->seq);
    if (m != NULL && m->named && pbft_digest_eq(&m->root, &c->digest)) {
        r->next_h.cert = *c;
        r->next_h.no = pbft_write_all(r, c, &m->base);
        return;
    }
    r->state_wrong = r->state_wrong || (m != NULL && m->named);
    if (r->target.signers == 0 || r->target.seq < c->seq) {
        r->target = *c;
    }
}

/* C2: what is written moves h. */
void pbft_h_written(struct pbft *r)
{
    if (r->next_h.no == 0 || r->next_h.no > r->written_no) {
        return;
    }
    uint64_t from = r->h;
    syn_assert(r->next_h.cert.seq > from && r->next_h.cert.seq <= r->base.seq);
    r->next_h.no = 0;
    r->stable = r->next_h.cert;
    r->h = r->stable.seq;
    pbft_log_moved(r, from);
    r->next_seq = r->next_seq <= r->h ? r->h + 1 : r->next_seq;
    if (r->target.signers != 0 && r->target.seq <= r->h) {
        r->target.signers = 0;
    }
    if (r->lost && r->lost_until != 0 && r->h >= r->lost_until) {
        r->lost = false;
        pbft_write_lost(r);
    }
    if (!r->active && !r->lost) {
        pbft_change_make(r); /* with the new h, which may be the one that the others need */
    }
    pbft_carry(r);
}
