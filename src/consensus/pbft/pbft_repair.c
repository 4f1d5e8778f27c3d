/* Messages on their way out, and what comes again because it may have been lost: each replica tells how far it is, and
 * gets what it lacks (docs/internals/pbft.md, rules C4, D1 and "Lost disk"). */
#include "consensus/pbft/pbft.h"

#include "utils/array.h"

#include <stdlib.h>

bool pbft_may_speak(const struct pbft *r)
{
    return !r->halted && !r->lost;
}

bool pbft_may_give(struct pbft *r, uint32_t to, size_t bytes)
{
    struct pbft_peer *p = &r->peers[to];
    if (r->now_ms >= p->given_ms + r->o.resend_ms) {
        p->given_ms = r->now_ms;
        p->given = 0;
    }
    p->given += bytes;
    return p->given <= PBFT_GIVEN_BYTES_MAX || MUTANT("PB9");
}

void pbft_send(struct pbft *r, uint32_t to_mask, enum pbft_type type, struct buf *take_bytes, uint64_t need)
{
    if (to_mask == 0) {
        buf_fini(take_bytes);
        return;
    }
    *array_push(r->held, r->n_held, r->cap_held) =
        (struct pbft_held){.to = to_mask, .type = type, .need = need, .bytes = *take_bytes};
    *take_bytes = (struct buf){0};
}

static void forget_sent(struct pbft *r)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < r->n_held; i++) {
        if (r->held[i].to != 0) {
            r->held[kept++] = r->held[i];
        } else {
            buf_fini(&r->held[i].bytes);
        }
    }
    r->n_held = kept;
}

bool pbft_take_msg(struct pbft *r, struct pbft_out *out)
{
    for (uint32_t i = 0; i < r->n_held; i++) {
        struct pbft_held *h = &r->held[i];
        if (h->to != 0 && h->need <= r->written_no) {
            *out =
                (struct pbft_out){.to = (uint32_t)__builtin_ctz(h->to), .type = h->type, .bytes = buf_slice(&h->bytes)};
            h->to &= h->to - 1;
            return true;
        }
    }
    forget_sent(r);
    return false;
}

static void tell(struct pbft *r, uint32_t to, uint64_t echo)
{
    struct buf b = {0};
    pbft_status_put(&b, &(struct pbft_status_msg){.view = r->view,
                                                  .h = r->h,
                                                  .executed = r->base.seq,
                                                  .nonce = r->lost && r->lost_until == 0 ? r->nonce : 0,
                                                  .echo = echo,
                                                  .active = r->active,
                                                  .lost = r->lost});
    pbft_send(r, to, PBFT_STATUS, &b, 0);
}

static bool open_business(const struct pbft *r)
{
    bool open =
        !r->active || r->lost || r->next_h.no != 0 || r->target.signers != 0 || pbft_waits_since(r) != UINT64_MAX;
    for (uint32_t i = 0; i < r->o.n; i++) {
        open = open || r->peers[i].status.executed > r->base.seq;
    }
    for (uint64_t i = 0; i < r->window && !open; i++) {
        open = r->slots[i].seq > r->base.seq && r->slots[i].proposed;
    }
    return open;
}

void pbft_repair_turn(struct pbft *r)
{
    if (r->now_ms < r->resend_at_ms) {
        return;
    }
    r->resend_at_ms = r->now_ms + r->o.resend_ms;
    r->idle = open_business(r) ? 0 : r->idle + 1;
    if (r->idle % PBFT_IDLE_RESENDS != 0) {
        return;
    }
    tell(r, pbft_all(r), 0);
    if (pbft_suspects(r)) {
        pbft_suspect_send(r);
    }
    if (!r->active && !r->lost && r->view_no <= r->written_no) {
        struct buf b = {0};
        buf_append_slice(&b, buf_slice(&r->peers[r->o.self].change));
        pbft_send(r, pbft_all(r), PBFT_VIEW_CHANGE, &b, r->view_no);
    }
}

/* What this replica says about a number, once more. */
static void repeat_slot(struct pbft *r, const struct pbft_slot *s, uint32_t to)
{
    const struct pbft_said *v = &s->votes[r->o.self], *c = &s->commits[r->o.self];
    if (v->there && v->view == r->view && r->active) {
        struct pbft_vote_msg m = {.view = v->view, .seq = s->seq, .digest = v->digest, .sig = v->sig};
        bool propose = pbft_leads(r) && s->seq > r->max && s->body != NULL;
        if (propose) {
            m.batch = slice_of(s->body->bytes, s->body->len);
        }
        struct buf b = {0};
        pbft_vote_put(&b, propose ? PBFT_PRE_PREPARE : PBFT_PREPARE, &m);
        pbft_send(r, to, propose ? PBFT_PRE_PREPARE : PBFT_PREPARE, &b, r->view_no);
    }
    if (c->there) { /* it was written before it got there */
        struct buf b = {0};
        pbft_vote_put(&b, PBFT_COMMIT, &(struct pbft_vote_msg){.view = c->view, .seq = s->seq, .digest = c->digest});
        pbft_send(r, to, PBFT_COMMIT, &b, 0);
    }
    if (s->decided) {
        struct buf b = {0};
        pbft_vote_put(&b, PBFT_DECIDED,
                      &(struct pbft_vote_msg){.view = s->final_view, .seq = s->seq, .digest = s->final});
        pbft_send(r, to, PBFT_DECIDED, &b, 0);
    }
}

/* It may still be on its way. */
static bool is_recent(const struct pbft *r, const struct pbft_slot *s, uint32_t to)
{
    uint64_t last = s->repeated_ms[to] > s->proposed_ms ? s->repeated_ms[to] : s->proposed_ms,
             bytes = s->body != NULL ? s->body->len : 0;
    uint64_t wait = pbft_lost_ms(r, r->o.resend_ms, bytes),
             most = r->o.slack_ms / 4; /* a batch that comes late has a time that nobody votes for (N3) */
    return r->now_ms < last + (wait < most ? wait : most);
}

static void repeat_checkpoints(struct pbft *r, uint64_t h, uint32_t to)
{
    if (h < r->h && r->stable.signers != 0) {
        struct buf b = {0};
        pbft_cert_put(&b, &r->stable);
        pbft_send(r, to, PBFT_STABLE, &b, 0);
    }
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        const struct pbft_check_vote *v = &r->peers[r->o.self].checks[i];
        if (v->seq > h && v->seq > r->h) {
            struct buf b = {0};
            pbft_vote_put(&b, PBFT_CHECKPOINT,
                          &(struct pbft_vote_msg){.seq = v->seq, .digest = v->root, .sig = v->sig});
            pbft_send(r, to, PBFT_CHECKPOINT, &b, 0);
        }
    }
}

/* A lost disk: a quorum of the others has said how far they are, after they were asked. Whoever says more than a
 * certificate shows is not counted: it could silence this replica for ever. */
static void measure_loss(struct pbft *r)
{
    uint32_t n = 0;
    uint64_t top = 0, shown = r->target.signers != 0 && r->target.seq > r->h ? r->target.seq : r->h;
    for (uint32_t i = 0; i < r->o.n; i++) {
        const struct pbft_peer *p = &r->peers[i];
        bool counts = p->echoed && (p->status.h <= shown || MUTANT("D6"));
        n += counts;
        top = counts && p->status.h > top ? p->status.h : top;
    }
    if (n >= pbft_quorum(r)) {
        r->lost_until = top + PBFT_LOST_WINDOWS * r->window;
        pbft_write_lost(r);
    }
}

const char *pbft_on_status(struct pbft *r, uint32_t from, const struct pbft_status_msg *m)
{
    struct pbft_peer *p = &r->peers[from];
    uint32_t to = 1u << from;
    p->status = *m;
    pbft_help_stranded(r, p);
    if (r->lost && r->lost_until == 0 && m->echo != 0 && m->echo == r->nonce) {
        p->echoed = true;
        measure_loss(r);
    }
    if (r->now_ms < p->answered_ms + r->o.resend_ms / 2) {
        return NULL; /* whoever asks all the time is not answered all the time */
    }
    p->answered_ms = r->now_ms;
    if (m->nonce != 0) {
        tell(r, to, m->nonce);
    }
    repeat_checkpoints(r, m->h, to);
    if (r->view_no > r->written_no) {
        return NULL; /* a slow disk: nothing of this view has left yet, and waits */
    }
    if (r->active && r->new_view.len > 0 && (m->view < r->view || (m->view == r->view && !m->active))) {
        struct buf b = {0};
        buf_append_slice(&b, buf_slice(&r->new_view));
        pbft_send(r, to, PBFT_NEW_VIEW, &b, r->view_no);
    }
    for (uint64_t seq = m->executed + 1; seq <= m->executed + PBFT_RESEND_SLOTS && pbft_may_speak(r) && !MUTANT("S34");
         seq++) {
        struct pbft_slot *s = &r->slots[seq % r->window];
        if (s->seq == seq && !is_recent(r, s, from)) {
            s->repeated_ms[from] = r->now_ms;
            repeat_slot(r, s, to);
        }
    }
    return NULL;
}
