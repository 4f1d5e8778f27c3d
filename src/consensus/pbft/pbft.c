/* Creates and frees a PBFT replica, dispatches its messages and turns, and checks its invariants. The other files in
 * this folder implement the rules of the protocol (docs/internals/pbft.md). */
#include "consensus/pbft/pbft_internal.h"

#include "utils/alloc.h"

#include <stdlib.h>

/* Votes are not persisted, so a restarted replica could contradict one that it has forgotten. It therefore abstains for
 * the views and sequence numbers in which it may have voted, which follow from the view and the window on disk
 * (pbft.md, D1 and D2). */
static void bar_votes_after_restart(struct pbft *r)
{
    r->no_vote_view = r->active || r->view == 0 ? r->view : r->view - 1;
    r->no_vote_seq = r->low_watermark + r->window;
}

static void start_replica(struct pbft *r, bool restarted, bool lost)
{
    /* At its first start, a restored replica knows as little about its earlier epochs as one that lost its disk. */
    bool restored = !restarted && r->o.first_index != 0;
    uint32_t min_epoch = r->o.epoch + (lost || restored ? PBFT_LOST_EPOCHS : 0);
    r->epoch = r->epoch >= min_epoch ? r->epoch + 1 : min_epoch;
    r->next_number = ((uint64_t)r->epoch << 32) + 1;
    if (lost && !r->lost) {
        r->lost = true;
        r->lost_until = 0;
    }
    r->nonce = prng_u64(&r->prng) | 1;
    r->view_write_no = r->epoch_write_no = pbft_write_all(r, &r->stable, &r->exec);
    if (r->low_watermark > 0) {
        pbft_own_checkpoint_new(r);
        r->checkpoint_at_start = true;
    }
    r->next_seq = r->low_watermark + 1;
    if (restarted) {
        bar_votes_after_restart(r);
    }
    if (!r->active && !r->lost) {
        /* The replica stopped during a view change, so it resumes that change (pbft.md, D3). */
        pbft_view_change_send(r);
    } else if (restarted) {
        pbft_resign(r);
    }
}

struct pbft *pbft_new(const struct pbft_options *o, slice_t records, bool lost, uint64_t now_ms, uint64_t wall_ms)
{
    syn_assert(o->n >= 4 && o->n <= PBFT_MEMBERS_MAX && o->n % 3 == 1 && o->self < o->n);
    syn_assert(o->interval > 0 && 2 * o->interval <= PBFT_WINDOW_MAX && o->resend_ms > 0 && o->request_ms > 0 &&
               o->view_ms > 0);
    struct pbft *r = xcalloc(1, sizeof *r);
    r->o = *o;
    prng_init(&r->prng, o->seed);
    r->active = true;
    r->exec.index = o->first_index;
    r->window = 2 * o->interval;
    r->slots = xcalloc(r->window, sizeof *r->slots);
    pbft_clock(r, now_ms, wall_ms);
    r->view_since_ms = r->progress_ms = r->resend_at_ms = now_ms;
    if (!pbft_restore(r, records)) {
        pbft_free(r);
        return NULL;
    }
    start_replica(r, records.len > 0, lost);
    return r;
}

void pbft_free(struct pbft *r)
{
    for (uint64_t i = 0; i < r->window; i++) {
        r->slots[i].seq = 0;
    }
    pbft_log_collect_garbage(r, r->low_watermark);
    pbft_requests_free(r);
    pbft_transfer_end(r);
    for (uint32_t i = 0; i < PBFT_MEMBERS_MAX; i++) {
        buf_fini(&r->peers[i].view_change);
    }
    for (uint32_t i = 0; i < PBFT_CHECKPOINTS_KEPT; i++) {
        buf_fini(&r->checkpoints[i].manifest);
    }
    for (uint32_t i = 0; i < r->n_pending; i++) {
        buf_fini(&r->pending[i].bytes);
    }
    buf_fini(&r->new_view);
    buf_fini(&r->open_run);
    buf_fini(&r->records);
    buf_fini(&r->taken);
    free(r->pending);
    free(r->slots);
    free(r);
}

void pbft_clock(struct pbft *r, uint64_t now_ms, uint64_t wall_ms)
{
    syn_assert(now_ms >= r->now_ms);
    r->now_ms = now_ms;
    r->wall_ms = wall_ms;
}

static const char *on_vote(struct pbft *r, uint32_t from, enum pbft_type type, slice_t bytes)
{
    struct pbft_vote_msg m;
    pbft_vote_get(bytes, type, &m);
    switch (type) {
    case PBFT_PRE_PREPARE:
        return pbft_on_pre_prepare(r, from, &m);
    case PBFT_PREPARE:
        return pbft_on_prepare(r, from, &m);
    case PBFT_COMMIT:
        return pbft_on_commit(r, from, &m);
    case PBFT_CHECKPOINT:
        return pbft_on_checkpoint(r, from, &m);
    case PBFT_DECIDED:
        return pbft_on_decided(r, from, &m);
    case PBFT_FETCH:
        return pbft_on_fetch(r, from, &m);
    default:
        return pbft_on_batch(r, &m);
    }
}

static const char *on_stable(struct pbft *r, slice_t bytes)
{
    struct reader in = reader_of(bytes);
    struct pbft_cert c;
    pbft_cert_get(&in, &c);
    if (c.seq <= r->low_watermark) {
        return NULL;
    }
    if (c.seq % r->o.interval != 0 || !pbft_cert_valid(r, PBFT_SIGN_CHECKPOINT, &c)) {
        return "stable_certificate";
    }
    pbft_on_stable(r, &c);
    return NULL;
}

const char *pbft_step(struct pbft *r, uint32_t from, uint32_t type, slice_t bytes)
{
    union {
        struct pbft_run run;
        struct pbft_view_change change;
        struct pbft_new_view view;
        struct pbft_status_msg status;
        struct pbft_part part;
    } m;
    const char *bad = pbft_msg_invalid(type, bytes);
    if (bad != NULL || from >= r->o.n || from == r->o.self) {
        return bad != NULL ? bad : "from";
    }
    if (r->halted) {
        return "halted";
    }
    switch (type) {
    case PBFT_RUN:
        pbft_run_get(bytes, &m.run);
        return pbft_on_run(r, from, &m.run, bytes);
    case PBFT_VIEW_CHANGE:
        pbft_view_change_get(bytes, &m.change);
        return pbft_on_view_change(r, &m.change, bytes);
    case PBFT_NEW_VIEW:
        pbft_new_view_get(bytes, &m.view);
        return pbft_on_new_view(r, &m.view, bytes);
    case PBFT_STATUS:
        pbft_status_get(bytes, &m.status);
        return pbft_on_status(r, from, &m.status);
    case PBFT_STABLE:
        return on_stable(r, bytes);
    case PBFT_SUSPECT:
        pbft_on_suspect(r, from, le64_get(bytes.ptr));
        return NULL;
    case PBFT_FETCH_STATE:
        pbft_part_get(bytes, false, &m.part);
        return pbft_on_fetch_state(r, from, &m.part);
    case PBFT_STATE:
        pbft_part_get(bytes, true, &m.part);
        return pbft_on_state(r, from, &m.part);
    default:
        return on_vote(r, from, (enum pbft_type)type, bytes);
    }
}

void pbft_turn(struct pbft *r)
{
    if (r->halted) {
        return;
    }
    pbft_view_turn(r);
    pbft_pace_turn(r);
    pbft_try_new_view(r);
    pbft_requests_turn(r);
    pbft_verification_turn(r);
    pbft_transfer_turn(r);
    pbft_retransmit_turn(r);
}

static void check_slot(const struct pbft *r, const struct pbft_slot *s)
{
    /* Every slot in use is inside the window (pbft.md, A8). */
    syn_assert(s->seq > r->low_watermark && s->seq <= r->low_watermark + r->window);
    syn_assert(s->prepared.signers == 0 || s->prepared.seq == s->seq);
    syn_assert(s->prepared.signers == 0 || s->prepared.signers == pbft_all_mask(r) ||
               (uint32_t)__builtin_popcount(s->prepared.signers) == pbft_quorum(r));
    /* A prepared certificate is never kept without its batch (pbft.md, D4). */
    syn_assert(s->prepared.signers == 0 || pbft_has_body(s, &s->prepared.digest));
    syn_assert(!s->decided || s->decided_body == NULL || pbft_digest_eq(&s->decided_body->digest, &s->decided_digest));
    syn_assert(!s->prepares[r->o.self].present || s->prepares[r->o.self].view <= r->view);
    syn_assert(s->seq > r->exec.seq || s->decided || r->needs_state_transfer || r->transfer.installing ||
               r->next_stable.no != 0);
}

void pbft_check(const struct pbft *r)
{
    syn_assert(r->low_watermark % r->o.interval == 0 && r->low_watermark <= r->exec.seq);
    syn_assert((r->low_watermark == 0) == (r->stable.signers == 0) && r->stable.seq == r->low_watermark);
    syn_assert(r->written_no <= r->taken_no && r->max_s >= r->min_s && r->max_s - r->min_s <= r->window);
    for (uint64_t i = 0; i < r->window; i++) {
        if (r->slots[i].seq != 0) {
            check_slot(r, &r->slots[i]);
        }
    }
    for (uint32_t i = 0; i < r->o.n; i++) {
        size_t bytes = 0;
        uint64_t last = 0;
        for (const struct pbft_queued_run *e = r->queues[i].head; e != NULL; e = e->next) {
            syn_assert(e->first > last && e->last >= e->first);
            last = e->last;
            bytes += e->len;
        }
        /* The memory used for each replica's queued requests is bounded (pbft.md, A10). */
        syn_assert(bytes == r->queues[i].bytes && bytes <= (size_t)r->o.queue_bytes_max + 2 * PBFT_RUN_BYTES_MAX);
    }
}
