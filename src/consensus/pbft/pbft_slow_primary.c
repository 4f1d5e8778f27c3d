/* Keeps a primary that is slow, or that one backup cannot reach, from setting the pace (docs/internals/pbft.md, "A slow
 * primary"). The view change timer does not notice either, as long as each request is executed within the timeout.
 *
 * This file only decides when a replica suspects its view or resigns, and when it sends messages that it would
 * otherwise retransmit later. Safety depends on none of these. */
#include "consensus/pbft/pbft_internal.h"

#include "utils/compare.h"

enum {
    /* A correct primary needs one round trip to order a run. Agreeing on the batch takes as long, plus a write. */
    AGREEMENT_FACTOR = 2,
    TOLERATED_SHARE = 8, /* A primary may waste one part in so many of the time. */
    WASTED_TIMEOUTS = 2,
    DOUBLINGS_MAX = 5,
    DOUBLINGS_KEPT_MS = 10 * 60 * 1000,
    DETOUR_MS = 2000,
    DETOUR_BYTES_MAX = 16 * 1024, /* Further copies of larger messages could themselves congest a link. */
};

/* --- Detours */

void pbft_detour_begin(struct pbft *r, uint32_t origin)
{
    r->peers[origin].detour_until_ms = r->now_ms + DETOUR_MS;
}

bool pbft_takes_detour(const struct pbft *r, uint32_t origin, size_t bytes)
{
    return r->now_ms < r->peers[origin].detour_until_ms && bytes <= DETOUR_BYTES_MAX &&
           origin != pbft_primary(r, r->view);
}

/* Without the primary's messages, a backup never sees a quorum of votes or COMMITs. */
static void report_decision(struct pbft *r, const struct pbft_slot *s, size_t bytes)
{
    uint32_t to = 0;
    for (uint32_t i = 0; i < r->o.n; i++) {
        to |= (uint32_t)(i != r->o.self && pbft_takes_detour(r, i, bytes)) << i;
    }
    if (to != 0) {
        pbft_send_decided(r, s, to);
    }
}

/* --- The primary's pace */

/* Returns how much longer than necessary a run has waited for the slot's PRE-PREPARE. The backups agree on a batch
 * without the primary, so the time that they need shows what the network and the machines can do. */
static uint64_t wasted_ms(const struct pbft *r, const struct pbft_slot *s, size_t bytes)
{
    uint64_t free_ms = max_u64(max_u64(r->progress_ms, r->view_since_ms), r->pace.paused_ms);
    uint64_t waited_ms = minus_or_zero(s->pre_prepared_ms, max_u64(pbft_waiting_since_ms(r), free_ms));
    uint64_t allowed_ms = ((uint64_t)r->o.resend_ms << r->pace.doublings) / 2 +
                          AGREEMENT_FACTOR * (r->now_ms - s->pre_prepared_ms) + bytes / PBFT_SLOW_BYTES_PER_MS;
    /* A single delay is left to the view change timer. */
    uint64_t ms = minus_or_zero(waited_ms, allowed_ms);
    return ms < r->o.view_ms / 2 ? ms : r->o.view_ms / 2;
}

static void judge_primary(struct pbft *r, const struct pbft_slot *s, size_t bytes)
{
    struct pbft_pace *pace = &r->pace;
    uint64_t forgiven_ms = r->now_ms / TOLERATED_SHARE - r->progress_ms / TOLERATED_SHARE, ms = wasted_ms(r, s, bytes);
    pace->wasted_ms = minus_or_zero((pace->view == r->view ? pace->wasted_ms : 0) + ms, forgiven_ms);
    pace->view = r->view;
    if (ms > 0 && pace->wasted_ms > r->o.resend_ms) {
        pbft_detour_begin(r, r->o.self); /* Backups without clients of their own can then time the primary too. */
    }
    if (pace->wasted_ms >= WASTED_TIMEOUTS * (uint64_t)r->o.view_ms && !pbft_suspects(r)) {
        /* If the load makes every primary slow, the views must not keep changing. */
        pace->doublings += pace->doublings < DOUBLINGS_MAX;
        pace->suspected_ms = r->now_ms;
        pace->too_slow = true;
    }
}

void pbft_pace_on_executed(struct pbft *r, const struct pbft_slot *s)
{
    if (s == NULL || !r->active || pbft_is_primary(r) || !pbft_may_vote(r)) {
        return;
    }
    size_t bytes = s->decided_body != NULL ? s->decided_body->len : 0;
    report_decision(r, s, bytes);
    judge_primary(r, s, bytes);
}

/* Returns true if this primary has used up its window, although a quorum of the others has moved theirs on. */
static bool holds_up_group(const struct pbft *r)
{
    if (!pbft_is_primary(r) || r->next_seq <= r->low_watermark + r->window) {
        return false;
    }
    uint32_t ahead = 0;
    for (uint32_t i = 0; i < r->o.n; i++) {
        ahead += i != r->o.self && r->peers[i].status.low_watermark > r->low_watermark;
    }
    return ahead >= pbft_quorum(r);
}

/* A primary's slow disk delays no batch until its checkpoint is late, and then stalls the group. That can be too rare
 * for the backups to object. */
static void judge_own_disk(struct pbft *r)
{
    struct pbft_pace *pace = &r->pace;
    if (!holds_up_group(r)) {
        pace->holds_up_ms = 0;
    } else if (pace->holds_up_ms == 0) {
        pace->holds_up_ms = r->now_ms;
    } else if (r->now_ms - pace->holds_up_ms >= ((uint64_t)r->o.view_ms << pace->doublings) / 2) {
        pace->doublings += pace->doublings < DOUBLINGS_MAX;
        pace->suspected_ms = r->now_ms;
        pbft_resign(r);
    }
}

void pbft_pace_turn(struct pbft *r)
{
    if (r->now_ms > r->pace.suspected_ms + DOUBLINGS_KEPT_MS) {
        r->pace.doublings = 0;
    }
    judge_own_disk(r);
    if (r->pace.too_slow) {
        r->pace.too_slow = false;
        pbft_suspect(r, r->pace.view + 1, false);
        pbft_view_timer_start(r);
    }
}
