/* The normal case: a batch is proposed, voted for, certified, committed and decided (docs/internals/pbft.md, rules N2
 * to N8). */
#include "consensus/pbft/pbft.h"

static bool in_view(const struct pbft *r, const struct pbft_slot *s)
{
    return r->active && s->proposed && s->view == r->view;
}

static uint32_t equal(const struct pbft *r, const struct pbft_said *all, uint64_t view, const struct pbft_digest *d)
{
    uint32_t who = 0;
    for (uint32_t i = 0; i < r->o.n; i++) {
        who |= (uint32_t)(all[i].there && all[i].view == view && pbft_digest_eq(&all[i].digest, d)) << i;
    }
    return who;
}

static bool enough(const struct pbft *r, uint32_t who)
{
    return (uint32_t)__builtin_popcount(who) >= pbft_quorum(r) - (MUTANT("PB2") ? pbft_faulty(r) : 0);
}

/* D1: what this replica may have signed before it was restarted lies there. */
static bool barred(const struct pbft *r, uint64_t view, uint64_t seq)
{
    return r->bar_seq != 0 && view <= r->bar_view && seq <= r->bar_seq && !MUTANT("PB11");
}

void pbft_vote(struct pbft *r, struct pbft_slot *s)
{
    struct pbft_said *own = &s->votes[r->o.self];
    if (!pbft_may_speak(r) || !in_view(r, s) || s->seq <= r->min || barred(r, r->view, s->seq) ||
        (own->there && own->view >= r->view && !MUTANT("N4"))) {
        return;
    }
    *own = (struct pbft_said){.there = true, .view = r->view, .digest = s->digest};
    pbft_sign(r, PBFT_SIGN_VOTE, r->view, s->seq, &s->digest, &own->sig);
    struct buf b = {0};
    bool propose = pbft_leads(r) && s->seq > r->max && s->body != NULL;
    struct pbft_vote_msg m = {.view = r->view, .seq = s->seq, .digest = s->digest, .sig = own->sig};
    if (propose) {
        m.batch = slice_of(s->body->bytes, s->body->len);
    }
    enum pbft_type type = propose ? PBFT_PRE_PREPARE : PBFT_PREPARE;
    pbft_vote_put(&b, type, &m);
    pbft_send(r, pbft_all(r), type, &b, r->view_no);
}

void pbft_stands(struct pbft *r, struct pbft_slot *s, const struct pbft_digest *d, bool vote)
{
    if (s->decided && !pbft_digest_eq(&s->final, d)) {
        r->halted = s->final_view < r->view; /* then more than f replicas lie; else this view is a thing of the past */
        return;
    }
    if (!in_view(r, s) || MUTANT("N4")) {
        s->proposed_ms = s->proposed_ms != 0 ? s->proposed_ms : r->now_ms;
        s->proposed = true;
        s->view = r->view;
        s->digest = *d;
        pbft_body_set(&s->body, pbft_body_find(s, d));
    }
    if (vote) {
        pbft_vote(r, s);
    }
    pbft_review(r, s);
}

/* N5: a quorum has voted for it, so that it may stand here whoever proposed it. */
static void adopt(struct pbft *r, struct pbft_slot *s)
{
    for (uint32_t i = 0; i < r->o.n; i++) {
        const struct pbft_said *v = &s->votes[i];
        if (v->there && v->view == r->view && enough(r, equal(r, s->votes, r->view, &v->digest))) {
            struct pbft_digest d = v->digest;
            pbft_stands(r, s, &d, true);
            return;
        }
    }
}

/* N6. */
static void certify(struct pbft *r, struct pbft_slot *s)
{
    uint32_t who = equal(r, s->votes, r->view, &s->digest);
    if (!enough(r, who) || (s->cert.signers != 0 && s->cert.view >= r->view)) {
        return;
    }
    if (!pbft_body_here(s, &s->digest)) {
        pbft_fetch(r, s, &s->digest, who);
        return;
    }
    s->cert = (struct pbft_cert){.view = r->view, .seq = s->seq, .digest = s->digest};
    for (uint32_t i = 0; i < r->o.n && (uint32_t)__builtin_popcount(s->cert.signers) < pbft_quorum(r); i++) {
        if ((who >> i & 1) != 0) {
            pbft_cert_add(&s->cert, i, &s->votes[i].sig);
        }
    }
    pbft_body_set(&s->cert_body, pbft_body_find(s, &s->digest));
    r->clock_off_ms = s->apart_ms;
    s->cert_no = pbft_write_cert(r, s);
    if (pbft_may_speak(r)) {
        struct buf b = {0};
        pbft_vote_put(&b, PBFT_COMMIT, &(struct pbft_vote_msg){.view = r->view, .seq = s->seq, .digest = s->digest});
        pbft_send(r, pbft_all(r), PBFT_COMMIT, &b, MUTANT("A6") ? 0 : s->cert_no);
    }
}

/* N7: in whichever view. */
static void decide(struct pbft *r, struct pbft_slot *s)
{
    uint32_t who = 0;
    for (uint32_t i = 0; i < r->o.n && !s->decided; i++) {
        const struct pbft_said *c = &s->commits[i];
        who = c->there && (!MUTANT("S37") || (r->active && c->view == r->view))
                  ? equal(r, s->commits, c->view, &c->digest)
                  : 0;
        if (enough(r, who)) {
            s->decided = true;
            s->final = c->digest;
            s->final_view = c->view;
        }
    }
    if (s->decided && s->final_body == NULL && pbft_body_here(s, &s->final)) {
        pbft_body_set(&s->final_body, pbft_body_find(s, &s->final));
    } else if (s->decided && !pbft_body_here(s, &s->final)) {
        pbft_fetch(r, s, &s->final, who != 0 ? who : pbft_all(r));
    }
}

void pbft_review(struct pbft *r, struct pbft_slot *s)
{
    if (r->halted) {
        return;
    }
    if (r->active && !in_view(r, s)) {
        adopt(r, s);
    }
    if (in_view(r, s)) {
        certify(r, s);
    }
    decide(r, s);
}

/* Keeps the newest vote of a replica, whose signature is good. False: it had voted for something else. */
static bool heard(struct pbft *r, struct pbft_slot *s, uint32_t by, const struct pbft_vote_msg *m,
                  const struct pbft_digest *d)
{
    struct pbft_said *v = &s->votes[by];
    if (v->there && v->view == m->view && !pbft_digest_eq(&v->digest, d)) {
        pbft_blame(r, &(struct pbft_proof){.replica = by,
                                           .type = PBFT_PREPARE,
                                           .view = m->view,
                                           .seq = m->seq,
                                           .digest = {v->digest, *d},
                                           .sig = {v->sig, m->sig}});
        if (!MUTANT("N4")) {
            return false;
        }
    }
    if (!v->there || v->view <= m->view) {
        *v = (struct pbft_said){.there = true, .view = m->view, .digest = *d, .sig = m->sig};
    }
    return true;
}

static bool runs_signed(const struct pbft *r, const struct pbft_batch *b)
{
    struct reader in = reader_of(b->runs);
    struct pbft_run run;
    while (pbft_batch_next(&in, &run)) {
        if (!pbft_run_signed(r, &run)) {
            return false;
        }
    }
    return true;
}

static bool time_fits(const struct pbft *r, uint64_t time_ms)
{
    uint64_t apart = time_ms > r->wall_ms ? time_ms - r->wall_ms : r->wall_ms - time_ms;
    return apart <= r->o.slack_ms || MUTANT("T2");
}

const char *pbft_on_pre_prepare(struct pbft *r, const struct pbft_vote_msg *m)
{
    struct pbft_slot *s = pbft_slot(r, m->seq);
    struct pbft_batch batch;
    struct pbft_digest d;
    if (!r->active || m->view != r->view || s == NULL || pbft_leads(r)) {
        return NULL;
    }
    if (m->seq <= r->max) {
        return "pre_prepare_carried";
    }
    pbft_hash(r, m->batch, &d);
    uint32_t primary = pbft_primary(r, r->view);
    if (!pbft_signed(r, primary, PBFT_SIGN_VOTE, m->view, m->seq, &d, &m->sig) && !MUTANT("S40")) {
        return "pre_prepare_signature";
    }
    if (!heard(r, s, primary, m, &d)) {
        return "pre_prepare_twice";
    }
    if (in_view(r, s) && !pbft_digest_eq(&s->digest, &d) && !MUTANT("N4")) {
        return "pre_prepare_other"; /* a quorum has voted for something else */
    }
    pbft_batch_get(m->batch, &batch); /* well formed: pbft_msg_invalid */
    if (!pbft_body_here(s, &d)) {
        if (batch.made_view != r->view || !runs_signed(r, &batch)) {
            return "pre_prepare_batch";
        }
        pbft_body_set(&s->fetched, pbft_body_of(m->batch, &d));
    }
    bool in_time = time_fits(r, batch.time_ms);
    s->apart_ms = in_time ? 0 : (int64_t)(r->wall_ms - batch.time_ms);
    pbft_stands(r, s, &d, in_time);
    return in_time ? NULL : "time";
}

const char *pbft_on_prepare(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m)
{
    struct pbft_slot *s = pbft_slot(r, m->seq);
    if (s == NULL || (s->votes[from].there && s->votes[from].view > m->view)) {
        return NULL;
    }
    const struct pbft_said *v = &s->votes[from];
    if (v->there && v->view == m->view && pbft_digest_eq(&v->digest, &m->digest)) {
        return NULL;
    }
    if (s->cert.signers != 0 && s->cert.view >= m->view && pbft_digest_eq(&s->cert.digest, &m->digest)) {
        return NULL; /* a quorum without it: no need to check it */
    }
    if (!pbft_signed(r, from, PBFT_SIGN_VOTE, m->view, m->seq, &m->digest, &m->sig)) {
        return "prepare_signature";
    }
    if (!heard(r, s, from, m, &m->digest)) {
        return "prepare_twice";
    }
    pbft_review(r, s);
    return NULL;
}

const char *pbft_on_commit(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m)
{
    struct pbft_slot *s = pbft_slot(r, m->seq);
    if (s == NULL) {
        return NULL;
    }
    struct pbft_said *c = &s->commits[from];
    if (c->there && c->view == m->view && !pbft_digest_eq(&c->digest, &m->digest)) {
        return "commit_twice";
    }
    if (!c->there || c->view < m->view) {
        *c = (struct pbft_said){.there = true, .view = m->view, .digest = m->digest};
        pbft_review(r, s);
    }
    return NULL;
}

/* N9: of f+1 that say so one is correct, and it had a quorum. */
const char *pbft_on_decided(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m)
{
    struct pbft_slot *s = pbft_slot(r, m->seq);
    if (s == NULL || s->decided || MUTANT("S37")) {
        return NULL;
    }
    s->told[from].there = true;
    s->told[from].digest = m->digest;
    s->told[from].view = m->view;
    uint32_t n = 0;
    uint64_t view = 0; /* the correct one's, or a later one */
    for (uint32_t i = 0; i < r->o.n; i++) {
        bool same = s->told[i].there && pbft_digest_eq(&s->told[i].digest, &m->digest);
        n += same;
        view = same && s->told[i].view > view ? s->told[i].view : view;
    }
    if (n > pbft_faulty(r) || MUTANT("N9")) {
        s->decided = true;
        s->final = m->digest;
        s->final_view = view;
        pbft_review(r, s);
    }
    return NULL;
}

void pbft_commits_written(struct pbft *r)
{
    for (uint64_t i = 0; i < r->window; i++) {
        struct pbft_slot *s = &r->slots[i];
        if (s->seq != 0 && s->cert_no != 0 && s->cert_no <= r->written_no) {
            s->cert_no = 0;
            if (pbft_may_speak(r)) {
                s->commits[r->o.self] =
                    (struct pbft_said){.there = true, .view = s->cert.view, .digest = s->cert.digest};
            }
            pbft_review(r, s);
        }
    }
}
