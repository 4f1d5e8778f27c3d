/* Implements normal-case operation: the pre-prepare, prepare and commit phases that decide a batch
 * (docs/internals/pbft.md, rules N2 to N9). */
#include "consensus/pbft/pbft_internal.h"

/* How long all batches must have seemed too old before the local clock is reported to be ahead. */
enum { CLOCK_AHEAD_MS = 10000 };

/* Returns true if the slot has been assigned a digest in the current, active view. */
static bool in_view(const struct pbft *r, const struct pbft_slot *s)
{
    return r->active && s->pre_prepared && s->view == r->view;
}

/* Returns a bit mask of the replicas whose entry in `all` is for this view and digest. */
static uint32_t matching_votes(const struct pbft *r, const struct pbft_logged_vote *all, uint64_t view,
                               const struct pbft_digest *d)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < r->o.n; i++) {
        voters |= (uint32_t)(all[i].present && all[i].view == view && pbft_digest_eq(&all[i].digest, d)) << i;
    }
    return voters;
}

static bool is_quorum(const struct pbft *r, uint32_t voters)
{
    return (uint32_t)__builtin_popcount(voters) >= pbft_quorum(r) - (MUTANT("PB2") ? pbft_max_faulty(r) : 0);
}

/* Returns true if this replica may have voted at (view, seq) before its restart. Votes are not persisted, so it must
 * not vote there again (pbft.md, D1). */
static bool may_have_voted(const struct pbft *r, uint64_t view, uint64_t seq)
{
    return r->no_vote_seq != 0 && view <= r->no_vote_view && seq <= r->no_vote_seq && !MUTANT("PB11");
}

void pbft_send_prepare(struct pbft *r, struct pbft_slot *s)
{
    struct pbft_logged_vote *own = &s->prepares[r->o.self];
    if (!pbft_may_vote(r) || !in_view(r, s) || s->seq <= r->min_s || may_have_voted(r, r->view, s->seq) ||
        (own->present && own->view >= r->view && !MUTANT("N4"))) {
        return;
    }
    *own = (struct pbft_logged_vote){.present = true, .verified = true, .view = r->view, .digest = s->digest};
    pbft_sign(r, PBFT_SIGN_VOTE, r->view, s->seq, &s->digest, &own->sig);
    struct buf b = {0};
    bool propose = pbft_is_primary(r) && s->seq > r->max_s && s->body != NULL;
    struct pbft_vote_msg m = {.view = r->view, .seq = s->seq, .digest = s->digest, .sig = own->sig};
    if (propose) {
        m.batch = slice_of(s->body->bytes, s->body->len);
    }
    enum pbft_type type = propose ? PBFT_PRE_PREPARE : PBFT_PREPARE;
    pbft_vote_put(&b, type, &m);
    pbft_send(r, pbft_peers_mask(r), type, &b, r->view_write_no);
}

void pbft_accept_pre_prepare(struct pbft *r, struct pbft_slot *s, const struct pbft_digest *d, bool vote)
{
    if (s->decided && !pbft_digest_eq(&s->decided_digest, d)) {
        /* The digest contradicts a decided batch. If the decision is from an earlier view, more than f replicas are
         * faulty, so this replica halts. Otherwise its own view is outdated, and it only ignores the proposal. */
        r->halted = s->decided_view < r->view;
        return;
    }
    if (!in_view(r, s) || MUTANT("N4")) {
        s->pre_prepared_ms = s->pre_prepared_ms != 0 ? s->pre_prepared_ms : r->now_ms;
        s->pre_prepared = true;
        s->view = r->view;
        s->digest = *d;
        pbft_body_set(&s->body, pbft_body_find(s, d));
    }
    if (vote) {
        pbft_send_prepare(r, s);
    }
    pbft_slot_advance(r, s);
}

/* Accepts a digest that a quorum has voted for in the current view, even without its PRE-PREPARE (pbft.md, N5). */
static void accept_quorum_digest(struct pbft *r, struct pbft_slot *s)
{
    for (uint32_t i = 0; i < r->o.n; i++) {
        const struct pbft_logged_vote *v = &s->prepares[i];
        if (v->present && v->view == r->view && is_quorum(r, matching_votes(r, s->prepares, r->view, &v->digest))) {
            struct pbft_digest d = v->digest;
            pbft_accept_pre_prepare(r, s, &d, true);
            return;
        }
    }
}

/* Returns the replicas among `voters` whose signatures have been verified. */
static uint32_t verified_votes(const struct pbft_slot *s, uint32_t voters)
{
    uint32_t verified = 0;
    for (uint32_t i = 0; i < PBFT_MEMBERS_MAX; i++) {
        verified |= (uint32_t)s->prepares[i].verified << i;
    }
    return voters & verified;
}

/* Returns the replicas among `voters` whose votes form a certificate, or 0 if more signatures must be verified first.
 * The votes of all replicas need no verification, because a quorum of them come from correct replicas (pbft.md,
 * N10). */
static uint32_t certificate_signers(const struct pbft *r, const struct pbft_slot *s, uint32_t voters)
{
    uint32_t signers = MUTANT("N10") ? voters : verified_votes(s, voters);
    if (!is_quorum(r, signers)) {
        return r->lazy_verification && voters == pbft_all_mask(r) ? voters : 0;
    }
    while ((uint32_t)__builtin_popcount(signers) > pbft_quorum(r)) {
        signers &= ~(1u << (31 - __builtin_clz(signers)));
    }
    return signers;
}

static void clear_clock_report(struct pbft *r)
{
    r->clock_off_ms = 0;
    r->clock_report_ms = 0;
}

/* Reports the local clock if a quorum has voted for a batch whose time this replica refused. A batch that was delayed
 * looks the same as a clock that is ahead, so that case is reported only if it persists (pbft.md, T4). */
static void check_clock(struct pbft *r, const struct pbft_slot *s)
{
    if (pbft_is_primary(r)) {
        clear_clock_report(r);
    } else if (s->clock_skew_ms != 0 && s->clock_skew_view == r->view) {
        r->clock_report_ms = r->clock_report_ms != 0 ? r->clock_report_ms : r->now_ms + CLOCK_AHEAD_MS;
        r->clock_off_ms = s->clock_skew_ms < 0 || r->now_ms >= r->clock_report_ms ? s->clock_skew_ms : 0;
    }
}

/* Makes the slot prepared once it has a quorum of votes and the batch. The certificate and the batch are written to
 * disk before the COMMIT is sent (pbft.md, N6). */
static void check_prepared(struct pbft *r, struct pbft_slot *s)
{
    uint32_t voters = matching_votes(r, s->prepares, r->view, &s->digest);
    if (!is_quorum(r, voters) || (s->prepared.signers != 0 && s->prepared.view >= r->view)) {
        return;
    }
    if (!pbft_has_body(s, &s->digest)) {
        pbft_fetch(r, s, &s->digest, voters);
        return;
    }
    uint32_t signers = certificate_signers(r, s, voters);
    s->needs_verification = signers == 0;
    if (s->needs_verification) {
        return;
    }
    s->prepared = (struct pbft_cert){.view = r->view, .seq = s->seq, .digest = s->digest};
    for (uint32_t i = 0; i < r->o.n; i++) {
        if ((signers >> i & 1) != 0) {
            pbft_cert_add(&s->prepared, i, &s->prepares[i].sig);
        }
    }
    pbft_body_set(&s->prepared_body, pbft_body_find(s, &s->digest));
    check_clock(r, s);
    s->prepared_write_no = pbft_write_cert(r, s);
    if (pbft_may_vote(r)) {
        struct buf b = {0};
        pbft_vote_put(&b, PBFT_COMMIT, &(struct pbft_vote_msg){.view = r->view, .seq = s->seq, .digest = s->digest});
        pbft_send(r, pbft_peers_mask(r), PBFT_COMMIT, &b, MUTANT("A6") ? 0 : s->prepared_write_no);
    }
}

/* Decides the slot once a quorum has sent matching COMMITs. They may be for a view other than this replica's, so a
 * replica that waits for a new view keeps executing (pbft.md, N7). Fetches the decided batch if it is missing. */
static void check_committed(struct pbft *r, struct pbft_slot *s)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < r->o.n && !s->decided; i++) {
        const struct pbft_logged_vote *c = &s->commits[i];
        voters = c->present && (!MUTANT("S37") || (r->active && c->view == r->view))
                     ? matching_votes(r, s->commits, c->view, &c->digest)
                     : 0;
        if (is_quorum(r, voters)) {
            s->decided = true;
            s->decided_digest = c->digest;
            s->decided_view = c->view;
        }
    }
    if (s->decided && s->decided_body == NULL && pbft_has_body(s, &s->decided_digest)) {
        pbft_body_set(&s->decided_body, pbft_body_find(s, &s->decided_digest));
    } else if (s->decided && !pbft_has_body(s, &s->decided_digest)) {
        pbft_fetch(r, s, &s->decided_digest, voters != 0 ? voters : pbft_peers_mask(r));
    }
}

/* Returns true if the encoded run equals the oldest one in its origin's queue. This replica has signed or verified
 * every run in a queue. */
static bool is_queued(const struct pbft *r, const struct pbft_run *run, slice_t encoded)
{
    const struct pbft_queued_run *e = run->origin < r->o.n ? r->queues[run->origin].head : NULL;
    return e != NULL && slice_eq(slice_of(e->bytes, e->len), encoded);
}

/* Returns true if every run in the primary's batch comes from its origin. The primary's own runs need no check, because
 * its vote signs the whole batch. */
static bool runs_signed(const struct pbft *r, const struct pbft_batch *b)
{
    struct pbft_run run;
    for (struct reader in = reader_of(b->runs); reader_left(&in) > 0;) {
        slice_t encoded = reader_bytes(&in);
        if (!pbft_run_get(encoded, &run) ||
            !(run.origin == pbft_primary(r, r->view) || is_queued(r, &run, encoded) || pbft_run_verify(r, &run))) {
            return false;
        }
    }
    return true;
}

/* Accepts the slot's proposal, whose runs are known to be authentic, and votes for it. */
static void accept_proposal(struct pbft *r, struct pbft_slot *s)
{
    struct pbft_digest d = s->proposal->digest;
    pbft_body_set(&s->fetched, s->proposal);
    pbft_body_set(&s->proposal, NULL);
    pbft_accept_pre_prepare(r, s, &d, true);
}

/* Returns true if the slot has a proposal that this replica may still accept. */
static bool has_proposal(const struct pbft *r, const struct pbft_slot *s)
{
    return s->proposal != NULL && r->active && s->proposal_view == r->view &&
           (!in_view(r, s) || pbft_digest_eq(&s->digest, &s->proposal->digest));
}

/* Returns true if f+1 replicas have voted for the slot's proposal. One of them is correct, so some correct replica has
 * verified its runs (pbft.md, N11). */
static bool proposal_is_vouched_for(const struct pbft *r, const struct pbft_slot *s)
{
    uint32_t voters = matching_votes(r, s->prepares, r->view, &s->proposal->digest);
    return (uint32_t)__builtin_popcount(voters) > pbft_max_faulty(r) - (MUTANT("N11") ? 1 : 0);
}

void pbft_slot_advance(struct pbft *r, struct pbft_slot *s)
{
    if (r->halted) {
        return;
    }
    if (has_proposal(r, s) && proposal_is_vouched_for(r, s)) {
        accept_proposal(r, s); /* This calls pbft_slot_advance again. */
        return;
    }
    if (r->active && !in_view(r, s)) {
        accept_quorum_digest(r, s);
    }
    if (in_view(r, s)) {
        check_prepared(r, s);
    }
    check_committed(r, s);
}

static void verify_proposal(struct pbft *r, struct pbft_slot *s)
{
    struct pbft_batch batch;
    if (has_proposal(r, s)) {
        pbft_batch_get(slice_of(s->proposal->bytes, s->proposal->len), &batch);
        if (runs_signed(r, &batch)) {
            accept_proposal(r, s);
        } else {
            r->late_bad_batches++;
        }
    }
    pbft_body_set(&s->proposal, NULL);
}

/* Verifies the votes for the slot's digest until a quorum of them is valid, or none is left. */
static void verify_votes(struct pbft *r, struct pbft_slot *s)
{
    uint32_t voters = in_view(r, s) ? matching_votes(r, s->prepares, r->view, &s->digest) : 0;
    for (uint32_t i = 0; i < r->o.n && !is_quorum(r, verified_votes(s, voters)); i++) {
        if ((voters >> i & 1) != 0) {
            pbft_logged_vote_valid(r, s, i);
        }
    }
    s->needs_verification = false;
    pbft_slot_advance(r, s);
}

void pbft_verification_turn(struct pbft *r)
{
    for (uint64_t seq = r->low_watermark + 1; seq <= r->low_watermark + r->window && !r->halted; seq++) {
        struct pbft_slot *s = &r->slots[seq % r->window];
        if (s->proposal != NULL) {
            verify_proposal(r, s);
        }
        if (s->needs_verification) {
            verify_votes(r, s);
        }
    }
}

/* Returns true if the signature on a vote of replica `by`, received from replica `from`, need not be verified on
 * arrival. That holds for a replica's first vote in a view, if it arrives over that replica's own link. */
static bool may_skip_signature(const struct pbft *r, const struct pbft_slot *s, uint32_t by, uint32_t from,
                               uint64_t view)
{
    return r->lazy_verification && (from == by || MUTANT("N10d")) &&
           !(s->prepares[by].present && s->prepares[by].view == view);
}

/* Records a vote of replica `by`, unless a later one is stored. `verified` tells whether the caller has verified its
 * signature. Returns false if that replica already voted for another digest in the same view. */
static bool record_prepare(struct pbft *r, struct pbft_slot *s, uint32_t by, const struct pbft_vote_msg *m,
                           const struct pbft_digest *d, bool verified)
{
    struct pbft_logged_vote *v = &s->prepares[by];
    if (v->present && v->view == m->view && !pbft_digest_eq(&v->digest, d) && pbft_logged_vote_valid(r, s, by)) {
        pbft_record_equivocation(r, &(struct pbft_equivocation){.replica = by,
                                                                .type = PBFT_PREPARE,
                                                                .view = m->view,
                                                                .seq = m->seq,
                                                                .digest = {v->digest, *d},
                                                                .sig = {v->sig, m->sig}});
        if (!MUTANT("N4")) {
            return false;
        }
    }
    if (!v->present || v->view <= m->view) {
        *v = (struct pbft_logged_vote){
            .present = true, .verified = verified, .view = m->view, .digest = *d, .sig = m->sig};
    }
    return true;
}

const char *pbft_on_pre_prepare(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m)
{
    struct pbft_slot *s = pbft_slot(r, m->seq);
    struct pbft_batch batch;
    struct pbft_digest d;
    if (!r->active || m->view != r->view || s == NULL || pbft_is_primary(r)) {
        return NULL;
    }
    if (m->seq <= r->max_s) {
        return "pre_prepare_carried";
    }
    pbft_hash(r, m->batch, &d);
    uint32_t primary = pbft_primary(r, r->view);
    bool verify = !may_skip_signature(r, s, primary, from, m->view);
    if (verify && !pbft_verify(r, primary, PBFT_SIGN_VOTE, m->view, m->seq, &d, &m->sig) && !MUTANT("S40")) {
        return "pre_prepare_signature";
    }
    if (!record_prepare(r, s, primary, m, &d, verify)) {
        return "pre_prepare_twice";
    }
    if (in_view(r, s) && !pbft_digest_eq(&s->digest, &d) && !MUTANT("N4")) {
        return "pre_prepare_other"; /* A quorum has voted for another batch. */
    }
    pbft_batch_get(m->batch, &batch); /* pbft_msg_invalid has validated the encoding. */
    bool in_time = pbft_time_is_acceptable(r, &batch);
    s->clock_skew_ms = in_time ? 0 : (int64_t)(r->wall_ms - batch.time_ms);
    s->clock_skew_view = r->view;
    if (in_time) {
        clear_clock_report(r);
    }
    if (!pbft_has_body(s, &d)) {
        if (r->lazy_verification && in_time && batch.batch_view == r->view) {
            pbft_body_set(&s->proposal, pbft_body_of(m->batch, &d));
            s->proposal_view = r->view;
            pbft_slot_advance(r, s);
            return NULL;
        }
        if (batch.batch_view != r->view || !runs_signed(r, &batch)) {
            return "pre_prepare_batch";
        }
        pbft_body_set(&s->fetched, pbft_body_of(m->batch, &d));
    }
    pbft_accept_pre_prepare(r, s, &d, in_time);
    return in_time ? NULL : "time";
}

const char *pbft_on_prepare(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m)
{
    struct pbft_slot *s = pbft_slot(r, m->seq);
    if (s == NULL || (s->prepares[from].present && s->prepares[from].view > m->view)) {
        return NULL;
    }
    const struct pbft_logged_vote *v = &s->prepares[from];
    if (v->present && v->view == m->view && pbft_digest_eq(&v->digest, &m->digest)) {
        return NULL;
    }
    if (s->prepared.signers != 0 && s->prepared.view >= m->view && pbft_digest_eq(&s->prepared.digest, &m->digest)) {
        /* The slot is already prepared without this vote, so its signature need not be verified. */
        return NULL;
    }
    bool verify = !may_skip_signature(r, s, from, from, m->view);
    if (verify && !pbft_verify(r, from, PBFT_SIGN_VOTE, m->view, m->seq, &m->digest, &m->sig)) {
        return "prepare_signature";
    }
    if (!record_prepare(r, s, from, m, &m->digest, verify)) {
        return "prepare_twice";
    }
    pbft_slot_advance(r, s);
    return NULL;
}

const char *pbft_on_commit(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m)
{
    struct pbft_peer *p = &r->peers[from];
    p->progress_seq = m->seq > p->progress_seq ? m->seq : p->progress_seq;
    struct pbft_slot *s = pbft_slot(r, m->seq);
    if (s == NULL) {
        return NULL;
    }
    struct pbft_logged_vote *c = &s->commits[from];
    if (c->present && c->view == m->view && !pbft_digest_eq(&c->digest, &m->digest)) {
        return "commit_twice";
    }
    if (!c->present || c->view < m->view) {
        *c = (struct pbft_logged_vote){.present = true, .view = m->view, .digest = m->digest};
        pbft_slot_advance(r, s);
    }
    return NULL;
}

/* Among f+1 replicas that report the same decision, at least one is correct and has seen a quorum of COMMITs (pbft.md,
 * N9). */
const char *pbft_on_decided(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m)
{
    struct pbft_slot *s = pbft_slot(r, m->seq);
    if (s == NULL || s->decided || MUTANT("S37")) {
        return NULL;
    }
    s->decided_by[from].present = true;
    s->decided_by[from].digest = m->digest;
    s->decided_by[from].view = m->view;
    uint32_t n = 0;
    /* Use the highest reported view. If a faulty replica could lower decided_view, it could make
     * pbft_accept_pre_prepare halt this replica. */
    uint64_t view = 0;
    for (uint32_t i = 0; i < r->o.n; i++) {
        bool same = s->decided_by[i].present && pbft_digest_eq(&s->decided_by[i].digest, &m->digest);
        n += same;
        view = same && s->decided_by[i].view > view ? s->decided_by[i].view : view;
    }
    if (n > pbft_max_faulty(r) || MUTANT("N9")) {
        s->decided = true;
        s->decided_digest = m->digest;
        s->decided_view = view;
        pbft_slot_advance(r, s);
    }
    return NULL;
}

void pbft_commits_written(struct pbft *r)
{
    for (uint64_t i = 0; i < r->window; i++) {
        struct pbft_slot *s = &r->slots[i];
        if (s->seq != 0 && s->prepared_write_no != 0 && s->prepared_write_no <= r->written_no) {
            s->prepared_write_no = 0;
            if (pbft_may_vote(r)) {
                s->commits[r->o.self] =
                    (struct pbft_logged_vote){.present = true, .view = s->prepared.view, .digest = s->prepared.digest};
            }
            pbft_slot_advance(r, s);
        }
    }
}
