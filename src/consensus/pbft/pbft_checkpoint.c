/* Computes this replica's checkpoint digests, collects CHECKPOINT messages, and advances the low watermark when a
 * checkpoint is stable (docs/internals/pbft.md, rules C1 to C4). */
#include "consensus/pbft/pbft_internal.h"

void pbft_exec_state_put(const struct pbft *r, const struct pbft_exec_state *b, struct buf *out)
{
    const uint64_t numbers[] = {b->seq, b->index, b->log_ms, b->time_ms, b->batch_view, b->term};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        buf_put_u64(out, numbers[i]);
    }
    for (uint32_t i = 0; i < r->o.n; i++) {
        buf_put_u64(out, b->last_request[i]);
    }
}

bool pbft_exec_state_get(const struct pbft *r, struct reader *in, struct pbft_exec_state *out)
{
    memset(out, 0, sizeof *out);
    *out = (struct pbft_exec_state){.seq = reader_u64(in)};
    out->index = reader_u64(in);
    out->log_ms = reader_u64(in);
    out->time_ms = reader_u64(in);
    out->batch_view = reader_u64(in);
    out->term = reader_u64(in);
    for (uint32_t i = 0; i < r->o.n; i++) {
        out->last_request[i] = reader_u64(in);
    }
    return in->ok;
}

struct pbft_own_checkpoint *pbft_own_checkpoint(struct pbft *r, uint64_t seq)
{
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        if (seq != 0 && r->checkpoints[i].seq == seq) {
            return &r->checkpoints[i];
        }
    }
    return NULL;
}

void pbft_own_checkpoint_new(struct pbft *r)
{
    struct pbft_own_checkpoint *m = pbft_own_checkpoint(r, r->exec.seq);
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT && m == NULL; i++) {
        m = r->checkpoints[i].seq == 0 ? &r->checkpoints[i] : NULL;
    }
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT && m == NULL; i++) {
        uint64_t newer = 0;
        for (uint32_t k = 0; k < PBFT_CHECKPOINTS_KEPT; k++) {
            newer += r->checkpoints[k].seq > r->checkpoints[i].seq;
        }
        m = newer == PBFT_CHECKPOINTS_KEPT - 1 ? &r->checkpoints[i] : NULL;
    }
    syn_assert(m != NULL);
    buf_clear(&m->manifest);
    m->seq = r->exec.seq;
    m->exec = r->exec;
    m->has_digest = false;
}

/* Builds a certificate from the replicas that signed digest `root` for `seq`. It may have fewer signers than a
 * quorum. */
static struct pbft_cert collect_votes(const struct pbft *r, uint64_t seq, const struct pbft_digest *root)
{
    struct pbft_cert c = {.seq = seq, .digest = *root};
    for (uint32_t i = 0; i < r->o.n && (uint32_t)__builtin_popcount(c.signers) < pbft_quorum(r); i++) {
        for (uint32_t k = 0; k < PBFT_CHECKPOINTS_KEPT; k++) {
            const struct pbft_checkpoint_vote *v = &r->peers[i].checkpoints[k];
            if (v->seq == seq && (pbft_digest_eq(&v->digest, root) || MUTANT("PB5"))) {
                pbft_cert_add(&c, i, &v->sig);
                break;
            }
        }
    }
    return c;
}

/* Stores a verified CHECKPOINT of replica `by` in place of its oldest one, and checks whether the checkpoint has become
 * stable. Returns a reason if the replica had signed another digest for the same sequence number. */
static const char *record_vote(struct pbft *r, uint32_t by, const struct pbft_checkpoint_vote *v)
{
    struct pbft_checkpoint_vote *slot = NULL;
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        struct pbft_checkpoint_vote *c = &r->peers[by].checkpoints[i];
        if (c->seq == v->seq) {
            return pbft_digest_eq(&c->digest, &v->digest) ? NULL : "checkpoint_twice";
        }
        slot = slot == NULL || c->seq < slot->seq ? c : slot;
    }
    if (slot->seq < v->seq) {
        *slot = *v;
        struct pbft_cert c = collect_votes(r, v->seq, &v->digest);
        if ((uint32_t)__builtin_popcount(c.signers) == pbft_quorum(r)) {
            pbft_on_stable(r, &c);
        }
    }
    return NULL;
}

void pbft_checkpoint(struct pbft *r, uint64_t seq, slice_t digests)
{
    struct pbft_own_checkpoint *m = pbft_own_checkpoint(r, seq);
    syn_assert(digests.len % PBFT_DIGEST_BYTES == 0 && digests.len < PBFT_MANIFEST_BYTES_MAX);
    if (m == NULL || m->has_digest) {
        return;
    }
    m->has_digest = true;
    pbft_exec_state_put(r, &m->exec, &m->manifest);
    buf_append_slice(&m->manifest, digests);
    pbft_hash(r, buf_slice(&m->manifest), &m->digest);
    /* After a restart, the recovered state must match the stable checkpoint on disk. */
    if (seq == r->low_watermark) {
        r->needs_state_transfer = !pbft_digest_eq(&m->digest, &r->stable.digest);
        r->state_mismatches += r->needs_state_transfer;
        r->target = r->needs_state_transfer ? r->stable : r->target;
        return;
    }
    if (pbft_may_vote(r)) {
        struct pbft_checkpoint_vote v = {.seq = seq, .digest = m->digest};
        pbft_sign(r, PBFT_SIGN_CHECKPOINT, seq, 0, &m->digest, &v.sig);
        struct buf b = {0};
        pbft_vote_put(&b, PBFT_CHECKPOINT, &(struct pbft_vote_msg){.seq = seq, .digest = m->digest, .sig = v.sig});
        pbft_send(r, pbft_peers_mask(r), PBFT_CHECKPOINT, &b, 0);
        record_vote(r, r->o.self, &v);
    }
    if (r->target.signers != 0 && r->target.seq == seq) {
        struct pbft_cert c = r->target;
        pbft_on_stable(r, &c);
    }
}

const char *pbft_on_checkpoint(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m)
{
    if (m->seq <= r->low_watermark) {
        return NULL;
    }
    if (m->seq % r->o.interval != 0) {
        return "checkpoint_place";
    }
    if (!pbft_verify(r, from, PBFT_SIGN_CHECKPOINT, m->seq, 0, &m->digest, &m->sig)) {
        return "checkpoint_signature";
    }
    return record_vote(r, from, &(struct pbft_checkpoint_vote){.seq = m->seq, .digest = m->digest, .sig = m->sig});
}

void pbft_on_stable(struct pbft *r, const struct pbft_cert *c)
{
    if (c->seq <= r->low_watermark || (r->next_stable.no != 0 && c->seq <= r->next_stable.cert.seq)) {
        return;
    }
    struct pbft_own_checkpoint *m = pbft_own_checkpoint(r, c->seq);
    if (m != NULL && m->has_digest && pbft_digest_eq(&m->digest, &c->digest)) {
        r->next_stable.cert = *c;
        r->next_stable.no = pbft_write_all(r, c, &m->exec);
        return;
    }
    if (!r->needs_state_transfer && m != NULL && m->has_digest) {
        r->needs_state_transfer = true;
        r->state_mismatches++;
    }
    if (r->target.signers == 0 || r->target.seq < c->seq) {
        r->target = *c;
    }
}

/* The low watermark advances only after the stable checkpoint is durable (pbft.md, C2). */
void pbft_stable_written(struct pbft *r)
{
    if (r->next_stable.no == 0 || r->next_stable.no > r->written_no) {
        return;
    }
    uint64_t from = r->low_watermark;
    syn_assert(r->next_stable.cert.seq > from && r->next_stable.cert.seq <= r->exec.seq);
    r->next_stable.no = 0;
    r->stable = r->next_stable.cert;
    r->low_watermark = r->stable.seq;
    pbft_log_collect_garbage(r, from);
    r->next_seq = r->next_seq <= r->low_watermark ? r->low_watermark + 1 : r->next_seq;
    if (r->target.signers != 0 && r->target.seq <= r->low_watermark) {
        r->target.signers = 0;
    }
    if (r->lost && r->lost_until != 0 && r->low_watermark >= r->lost_until) {
        r->lost = false;
        pbft_write_lost(r);
    }
    if (!r->active && !r->lost) {
        /* The next primary cannot use a VIEW-CHANGE whose low watermark is far behind the others', so it may need one
         * with the new low watermark to complete its quorum. */
        pbft_view_change_send(r);
    }
    pbft_apply_reproposals(r);
}
