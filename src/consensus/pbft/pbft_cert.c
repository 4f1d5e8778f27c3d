/* Signs and verifies statements and certificates (docs/internals/pbft.md, "Authentication"). Validity depends only on
 * the signatures, never on which replica delivered them. */
#include "consensus/pbft/pbft_internal.h"

enum { STATEMENT_BYTES = 1 + 8 + 4 + 8 + 8 + PBFT_DIGEST_BYTES };

void pbft_hash(const struct pbft *r, slice_t bytes, struct pbft_digest *out)
{
    r->o.crypto.hash(r->o.crypto.ctx, bytes, out);
}

/* Encodes the bytes that a signature covers into `out`, and returns them. */
static slice_t statement(const struct pbft *r, enum pbft_sign_kind kind, uint64_t a, uint64_t b,
                         const struct pbft_digest *d, uint8_t out[STATEMENT_BYTES])
{
    out[0] = (uint8_t)kind;
    le64_put(out + 1, r->o.cluster);
    le32_put(out + 9, r->o.group);
    le64_put(out + 13, a);
    le64_put(out + 21, b);
    memcpy(out + 29, d->b, PBFT_DIGEST_BYTES);
    return slice_of(out, STATEMENT_BYTES);
}

void pbft_sign(const struct pbft *r, enum pbft_sign_kind kind, uint64_t a, uint64_t b, const struct pbft_digest *d,
               struct pbft_sig *out)
{
    uint8_t bytes[STATEMENT_BYTES];
    r->o.crypto.sign(r->o.crypto.ctx, statement(r, kind, a, b, d, bytes), out);
}

bool pbft_verify(const struct pbft *r, uint32_t by, enum pbft_sign_kind kind, uint64_t a, uint64_t b,
                 const struct pbft_digest *d, const struct pbft_sig *sig)
{
    uint8_t bytes[STATEMENT_BYTES];
    return by < r->o.n && r->o.crypto.verify(r->o.crypto.ctx, by, statement(r, kind, a, b, d, bytes), sig);
}

/* Returns true if an identical run (a signed series of one replica's requests) is already queued. A queued run was
 * verified on arrival or signed by this replica. */
static bool run_already_verified(const struct pbft *r, const struct pbft_run *run)
{
    struct pbft_run own;
    for (const struct pbft_queued_run *e = r->queues[run->origin].head; e != NULL && e->first <= run->first;
         e = e->next) {
        if (e->first == run->first && pbft_run_get(slice_of(e->bytes, e->len), &own)) {
            return own.count == run->count && memcmp(&own.sig, &run->sig, sizeof own.sig) == 0 &&
                   slice_eq(own.requests, run->requests);
        }
    }
    return false;
}

bool pbft_run_verify(const struct pbft *r, const struct pbft_run *run)
{
    struct pbft_digest d;
    if (run->origin < r->o.n && run_already_verified(r, run)) {
        return true;
    }
    pbft_hash(r, run->requests, &d);
    return MUTANT("PB6") || pbft_verify(r, run->origin, PBFT_SIGN_RUN, run->first, run->count, &d, &run->sig);
}

/* Returns true if the log holds this signature as the vote of replica `by` on what the certificate states. */
static bool is_logged_vote(const struct pbft *r, const struct pbft_cert *c, uint32_t by, const struct pbft_sig *sig)
{
    const struct pbft_slot *s = &r->slots[c->seq % r->window];
    const struct pbft_logged_vote *v = &s->prepares[by];
    return s->seq == c->seq && v->present && v->view == c->view && pbft_digest_eq(&v->digest, &c->digest) &&
           memcmp(&v->sig, sig, sizeof *sig) == 0;
}

/* Returns true if this signature already arrived in a vote or a CHECKPOINT and has been verified. That is true of most
 * signatures in a certificate, and saves verifying them again. */
static bool already_verified(const struct pbft *r, enum pbft_sign_kind kind, const struct pbft_cert *c, uint32_t by,
                             const struct pbft_sig *sig)
{
    if (kind == PBFT_SIGN_VOTE) {
        return is_logged_vote(r, c, by, sig) && (r->slots[c->seq % r->window].prepares[by].verified || MUTANT("N10c"));
    }
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        const struct pbft_checkpoint_vote *v = &r->peers[by].checkpoints[i];
        if (v->seq == c->seq && pbft_digest_eq(&v->digest, &c->digest) && memcmp(&v->sig, sig, sizeof *sig) == 0) {
            return true;
        }
    }
    return false;
}

bool pbft_cert_valid(const struct pbft *r, enum pbft_sign_kind kind, const struct pbft_cert *c)
{
    if ((c->signers >> r->o.n) != 0 || (uint32_t)__builtin_popcount(c->signers) != pbft_quorum(r) || c->seq == 0) {
        return false;
    }
    uint64_t a = kind == PBFT_SIGN_VOTE ? c->view : c->seq, b = kind == PBFT_SIGN_VOTE ? c->seq : 0;
    uint32_t at = 0;
    for (uint32_t i = 0; i < r->o.n; i++) {
        if ((c->signers >> i & 1) == 0) {
            continue;
        }
        const struct pbft_sig *sig = &c->sigs[at++];
        if (!already_verified(r, kind, c, i, sig) && !MUTANT("B4") && !pbft_verify(r, i, kind, a, b, &c->digest, sig)) {
            return false;
        }
    }
    return true;
}

bool pbft_logged_vote_valid(struct pbft *r, struct pbft_slot *s, uint32_t by)
{
    struct pbft_logged_vote *v = &s->prepares[by];
    if (v->present && !v->verified) {
        v->present = v->verified = pbft_verify(r, by, PBFT_SIGN_VOTE, v->view, s->seq, &v->digest, &v->sig);
        r->late_bad_votes += !v->verified;
    }
    return v->present;
}

bool pbft_cert_reduce(struct pbft *r, struct pbft_cert *c)
{
    struct pbft_cert valid = {.view = c->view, .seq = c->seq, .digest = c->digest};
    syn_assert(c->signers == pbft_all_mask(r));
    for (uint32_t i = 0; i < r->o.n; i++) {
        /* A logged vote remembers the result, which saves verifying it again in the other replicas' VIEW-CHANGEs. */
        bool ok = is_logged_vote(r, c, i, &c->sigs[i])
                      ? pbft_logged_vote_valid(r, &r->slots[c->seq % r->window], i)
                      : pbft_verify(r, i, PBFT_SIGN_VOTE, c->view, c->seq, &c->digest, &c->sigs[i]);
        if (ok || MUTANT("N10b")) {
            pbft_cert_add(&valid, i, &c->sigs[i]);
        }
        if ((uint32_t)__builtin_popcount(valid.signers) == pbft_quorum(r)) {
            *c = valid;
            return true;
        }
    }
    return false;
}

void pbft_cert_add(struct pbft_cert *c, uint32_t replica, const struct pbft_sig *sig)
{
    uint32_t at = (uint32_t)__builtin_popcount(c->signers);
    syn_assert(replica < PBFT_MEMBERS_MAX && c->signers >> replica == 0);
    c->sigs[at] = *sig;
    c->signers = (uint16_t)(c->signers | 1u << replica);
}

void pbft_cert_check_equivocation(struct pbft *r, const struct pbft_cert *c)
{
    struct pbft_slot *s = &r->slots[c->seq % r->window];
    uint32_t at = 0;
    for (uint32_t i = 0; i < r->o.n && s->seq == c->seq; i++) {
        const struct pbft_logged_vote *v = &s->prepares[i];
        if ((c->signers >> i & 1) == 0) {
            continue;
        }
        if (v->present && v->view == c->view && !pbft_digest_eq(&v->digest, &c->digest) &&
            pbft_logged_vote_valid(r, s, i)) {
            pbft_record_equivocation(r, &(struct pbft_equivocation){.replica = i,
                                                                    .type = PBFT_PREPARE,
                                                                    .view = c->view,
                                                                    .seq = c->seq,
                                                                    .digest = {v->digest, c->digest},
                                                                    .sig = {v->sig, c->sigs[at]}});
        }
        at++;
    }
}

void pbft_record_equivocation(struct pbft *r, const struct pbft_equivocation *p)
{
    if (r->equivocations++ == 0) {
        r->equivocation = *p;
    }
}
