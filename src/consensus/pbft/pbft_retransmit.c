/* Queues outgoing messages and recovers from lost ones. Each replica reports its progress in STATUS, and its peers
 * retransmit what it lacks (docs/internals/pbft.md, rules C4 and D1, and "Lost disk"). */
#include "consensus/pbft/pbft_internal.h"

#include "utils/array.h"

bool pbft_may_vote(const struct pbft *r)
{
    return !r->halted && !r->lost;
}

bool pbft_may_serve(struct pbft *r, uint32_t to, size_t bytes)
{
    struct pbft_peer *p = &r->peers[to];
    if (r->now_ms >= p->served_since_ms + r->o.resend_ms) {
        p->served_since_ms = r->now_ms;
        p->served_bytes = 0;
    }
    p->served_bytes += bytes;
    return p->served_bytes <= PBFT_SERVED_BYTES_MAX || MUTANT("PB9");
}

void pbft_send(struct pbft *r, uint32_t to_mask, enum pbft_type type, struct buf *take_bytes, uint64_t after_write_no)
{
    if (to_mask == 0) {
        buf_fini(take_bytes);
        return;
    }
    *array_push(r->pending, r->n_pending, r->cap_pending) =
        (struct pbft_pending_msg){.to = to_mask, .type = type, .after_write_no = after_write_no, .bytes = *take_bytes};
    *take_bytes = (struct buf){0};
}

static void forget_sent(struct pbft *r)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < r->n_pending; i++) {
        if (r->pending[i].to != 0) {
            r->pending[kept++] = r->pending[i];
        } else {
            buf_fini(&r->pending[i].bytes);
        }
    }
    r->n_pending = kept;
}

bool pbft_take_msg(struct pbft *r, struct pbft_out *out)
{
    for (uint32_t i = 0; i < r->n_pending; i++) {
        struct pbft_pending_msg *h = &r->pending[i];
        if (h->to != 0 && h->after_write_no <= r->written_no) {
            *out =
                (struct pbft_out){.to = (uint32_t)__builtin_ctz(h->to), .type = h->type, .bytes = buf_slice(&h->bytes)};
            h->to &= h->to - 1;
            return true;
        }
    }
    forget_sent(r);
    return false;
}

bool pbft_owes_commit(const struct pbft *r)
{
    const struct pbft_slot *s = &r->slots[(r->exec.seq + 1) % r->window];
    for (uint32_t i = 0; i < r->n_pending && !r->cursor.in_batch && s->decided; i++) {
        const struct pbft_pending_msg *h = &r->pending[i];
        struct pbft_vote_msg m;
        /* A retransmission goes to one peer. It does not count, so that no peer can delay the execution. */
        if (h->type == PBFT_COMMIT && h->to == pbft_peers_mask(r) && h->after_write_no <= r->written_no &&
            pbft_vote_get(buf_slice(&h->bytes), PBFT_COMMIT, &m) && m.seq == r->exec.seq + 1) {
            return true;
        }
    }
    return false;
}

static void send_status(struct pbft *r, uint32_t to, uint64_t echo)
{
    struct buf b = {0};
    pbft_status_put(&b, &(struct pbft_status_msg){.view = r->view,
                                                  .low_watermark = r->low_watermark,
                                                  .executed = r->exec.seq,
                                                  .nonce = r->lost && r->lost_until == 0 ? r->nonce : 0,
                                                  .echo = echo,
                                                  .active = r->active,
                                                  .lost = r->lost});
    pbft_send(r, to, PBFT_STATUS, &b, 0);
}

static bool has_pending_work(const struct pbft *r)
{
    bool has_work = !r->active || r->lost || r->next_stable.no != 0 || r->target.signers != 0 ||
                    pbft_waiting_since_ms(r) != UINT64_MAX;
    for (uint32_t i = 0; i < r->o.n; i++) {
        has_work = has_work || r->peers[i].status.executed > r->exec.seq;
    }
    for (uint64_t i = 0; i < r->window && !has_work; i++) {
        has_work = r->slots[i].seq > r->exec.seq && r->slots[i].pre_prepared;
    }
    return has_work;
}

/* Requests the decided batches again that are still missing. Retransmitted votes do not cause that, because they change
 * nothing, and only the primary that proposed a batch retransmits it. The size of the batch is unknown, so the wait
 * allows for the largest. */
static void refetch_batches(struct pbft *r)
{
    uint64_t wait_ms = r->o.resend_ms + PBFT_BATCH_BYTES_MAX / PBFT_SLOW_BYTES_PER_MS;
    for (uint64_t i = 0; i < r->window && !r->halted; i++) {
        struct pbft_slot *s = &r->slots[i];
        if (s->seq > r->exec.seq && s->decided && !pbft_has_body(s, &s->decided_digest) &&
            r->now_ms >= s->fetch_sent_ms + wait_ms) {
            pbft_fetch(r, s, &s->decided_digest, pbft_peers_mask(r));
        }
    }
}

void pbft_retransmit_turn(struct pbft *r)
{
    if (r->now_ms < r->resend_at_ms) {
        return;
    }
    r->resend_at_ms = r->now_ms + r->o.resend_ms;
    refetch_batches(r);
    r->idle = has_pending_work(r) ? 0 : r->idle + 1;
    if (r->idle % PBFT_IDLE_RESENDS != 0) {
        return;
    }
    send_status(r, pbft_peers_mask(r), 0);
    if (pbft_suspects(r)) {
        pbft_suspect_send(r);
    }
    if (!r->active && !r->lost && r->view_write_no <= r->written_no) {
        struct buf b = {0};
        buf_append_slice(&b, buf_slice(&r->peers[r->o.self].view_change));
        pbft_send(r, pbft_peers_mask(r), PBFT_VIEW_CHANGE, &b, r->view_write_no);
    }
}

void pbft_send_decided(struct pbft *r, const struct pbft_slot *s, uint32_t to)
{
    struct buf b = {0};
    pbft_vote_put(&b, PBFT_DECIDED,
                  &(struct pbft_vote_msg){.view = s->decided_view, .seq = s->seq, .digest = s->decided_digest});
    pbft_send(r, to, PBFT_DECIDED, &b, 0);
}

/* Retransmits this replica's vote, COMMIT and DECIDED for the slot, as far as it has them, to the peers in the mask
 * `to`. */
static void resend_slot(struct pbft *r, const struct pbft_slot *s, uint32_t to)
{
    const struct pbft_logged_vote *v = &s->prepares[r->o.self], *c = &s->commits[r->o.self];
    if (v->present && v->view == r->view && r->active) {
        struct pbft_vote_msg m = {.view = v->view, .seq = s->seq, .digest = v->digest, .sig = v->sig};
        bool propose = pbft_is_primary(r) && s->seq > r->max_s && s->body != NULL;
        if (propose) {
            m.batch = slice_of(s->body->bytes, s->body->len);
        }
        struct buf b = {0};
        pbft_vote_put(&b, propose ? PBFT_PRE_PREPARE : PBFT_PREPARE, &m);
        pbft_send(r, to, propose ? PBFT_PRE_PREPARE : PBFT_PREPARE, &b, r->view_write_no);
    }
    /* This replica's COMMIT is recorded only after its certificate is durable, so it can be sent at once. */
    if (c->present) {
        struct buf b = {0};
        pbft_vote_put(&b, PBFT_COMMIT, &(struct pbft_vote_msg){.view = c->view, .seq = s->seq, .digest = c->digest});
        pbft_send(r, to, PBFT_COMMIT, &b, 0);
    }
    if (s->decided) {
        pbft_send_decided(r, s, to);
    }
}

/* Returns true if the slot's messages were sent to replica `to` so recently that they may still be in transit. */
static bool is_recent(const struct pbft *r, const struct pbft_slot *s, uint32_t to)
{
    uint64_t last = s->resent_ms[to] > s->pre_prepared_ms ? s->resent_ms[to] : s->pre_prepared_ms,
             bytes = s->body != NULL ? s->body->len : 0;
    /* The wait stays well below CLOCK_SLACK. Backups do not vote for a batch whose time is further than that from their
     * clocks, so a later retransmission would be useless (pbft.md, N3). */
    uint64_t wait = pbft_resend_timeout_ms(r, r->o.resend_ms, bytes), max_wait = r->o.slack_ms / 4;
    return r->now_ms < last + (wait < max_wait ? wait : max_wait);
}

static void send_stable(struct pbft *r, const struct pbft_cert *c, uint32_t to)
{
    struct buf b = {0};
    pbft_cert_put(&b, c);
    pbft_send(r, to, PBFT_STABLE, &b, 0);
}

/* Sends the stable checkpoint, the one being fetched, and this replica's later CHECKPOINTs, as far as they are above a
 * peer's low watermark. */
static void resend_checkpoints(struct pbft *r, const struct pbft_status_msg *peer, uint32_t to)
{
    uint64_t h = peer->low_watermark;
    if (h < r->low_watermark && r->stable.signers != 0) {
        send_stable(r, &r->stable, to);
    }
    /* No other correct replica may have this certificate (pbft.md, C5). A peer that has not reached the checkpoint does
     * not get it, because it would stop fetching an earlier one that is easier to obtain. */
    if (r->fetched.seq > r->low_watermark && r->fetched.seq > h && r->fetched.seq <= peer->executed) {
        send_stable(r, &r->fetched, to);
    }
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        const struct pbft_checkpoint_vote *v = &r->peers[r->o.self].checkpoints[i];
        if (v->seq > h && v->seq > r->low_watermark) {
            struct buf b = {0};
            pbft_vote_put(&b, PBFT_CHECKPOINT,
                          &(struct pbft_vote_msg){.seq = v->seq, .digest = v->digest, .sig = v->sig});
            pbft_send(r, to, PBFT_CHECKPOINT, &b, 0);
        }
    }
}

/* After a disk loss, sets the low watermark at which this replica may vote again. It needs recent watermarks from a
 * quorum of peers, who prove that by echoing its nonce. A reported watermark that no certificate proves is ignored,
 * because a faulty peer could otherwise keep this replica from ever voting. */
static void compute_lost_until(struct pbft *r)
{
    uint32_t n = 0;
    uint64_t highest_h = 0,
             proven_h = r->target.signers != 0 && r->target.seq > r->low_watermark ? r->target.seq : r->low_watermark;
    for (uint32_t i = 0; i < r->o.n; i++) {
        const struct pbft_peer *p = &r->peers[i];
        bool counts = p->echoed && (p->status.low_watermark <= proven_h || MUTANT("D6"));
        n += counts;
        highest_h = counts && p->status.low_watermark > highest_h ? p->status.low_watermark : highest_h;
    }
    if (n >= pbft_quorum(r)) {
        r->lost_until = highest_h + PBFT_LOST_WINDOWS * r->window;
        pbft_write_lost(r);
    }
}

const char *pbft_on_status(struct pbft *r, uint32_t from, const struct pbft_status_msg *m)
{
    struct pbft_peer *p = &r->peers[from];
    uint32_t to = 1u << from;
    p->status = *m;
    p->progress_seq = m->executed;
    if (from == pbft_primary(r, r->view) && m->view == r->view + 1 && !m->active) {
        pbft_suspect(r, m->view, false); /* The primary has resigned, but its VIEW-CHANGE may wait for its disk. */
    }
    pbft_resign_for_stranded(r, p);
    pbft_view_timer_start(r);
    if (r->lost && r->lost_until == 0 && m->echo != 0 && m->echo == r->nonce) {
        p->echoed = true;
        compute_lost_until(r);
    }
    if (r->now_ms < p->status_replied_ms + r->o.resend_ms / 2) {
        return NULL; /* Limits the rate of replies to one peer. */
    }
    p->status_replied_ms = r->now_ms;
    if (m->nonce != 0) {
        send_status(r, to, m->nonce);
    }
    resend_checkpoints(r, m, to);
    if (r->view_write_no > r->written_no) {
        /* The view is not durable yet. Its messages are still queued, so there is nothing to retransmit. */
        return NULL;
    }
    if (r->active && r->new_view.len > 0 && (m->view < r->view || (m->view == r->view && !m->active))) {
        struct buf b = {0};
        buf_append_slice(&b, buf_slice(&r->new_view));
        pbft_send(r, to, PBFT_NEW_VIEW, &b, r->view_write_no);
    }
    for (uint64_t seq = m->executed + 1; seq <= m->executed + PBFT_RESEND_SLOTS && pbft_may_vote(r) && !MUTANT("S34");
         seq++) {
        struct pbft_slot *s = &r->slots[seq % r->window];
        if (s->seq == seq && !is_recent(r, s, from)) {
            s->resent_ms[from] = r->now_ms;
            resend_slot(r, s, to);
            pbft_detour_begin(r, from);
        }
    }
    return NULL;
}
