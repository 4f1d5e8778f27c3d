/* Keeps the replicas in one view (docs/internals/pbft.md, "Staying in one view").
 *
 * A VIEW-CHANGE cannot be withdrawn, so a replica that sends one alone never votes again in the view that the others
 * stay in. A replica therefore first sends SUSPECT, a non-binding request for a view change, and keeps voting until a
 * quorum wants the change. This file only decides when pbft_start_view_change is called, and PBFT's safety does not
 * depend on that timing. */
#include "consensus/pbft/pbft_internal.h"

/* In a handover, the primary resigns so that a replica which left the view alone can rejoin. Each handover for the same
 * replica waits eight times as long as the previous one, so that a faulty replica cannot keep views changing. */
enum { HANDOVER_BACKOFF_BITS = 3, HANDOVERS_MAX = 10 };

static uint64_t view_wanted_by(const struct pbft_peer *p)
{
    return p->wanted_view > p->change_view ? p->wanted_view : p->change_view;
}

/* Returns the highest view such that at least `count` replicas, this one included, want it or a later one. */
static uint64_t view_wanted_by_at_least(const struct pbft *r, uint32_t count)
{
    uint64_t best = 0;
    for (uint32_t i = 0; i < r->o.n; i++) {
        uint64_t view = view_wanted_by(&r->peers[i]);
        uint32_t supporters = 0;
        for (uint32_t k = 0; k < r->o.n; k++) {
            supporters += view_wanted_by(&r->peers[k]) >= view;
        }
        best = supporters >= count && view > best ? view : best;
    }
    return best;
}

bool pbft_suspects(const struct pbft *r)
{
    return r->peers[r->o.self].wanted_view > r->view;
}

void pbft_suspect_send(struct pbft *r)
{
    struct buf b = {0};
    buf_put_u64(&b, r->peers[r->o.self].wanted_view);
    pbft_send(r, pbft_peers_mask(r), PBFT_SUSPECT, &b, 0);
}

/* The replica keeps voting in its view until a quorum wants a later one (pbft.md, V1). */
void pbft_suspect(struct pbft *r, uint64_t view, bool timed_out)
{
    if (!pbft_may_vote(r) || view <= r->view || view > PBFT_NUMBER_MAX) {
        return;
    }
    struct pbft_peer *own = &r->peers[r->o.self];
    r->timed_out = timed_out || (r->timed_out && pbft_suspects(r));
    if (view > own->wanted_view) {
        own->wanted_view = view;
        pbft_suspect_send(r);
    }
    pbft_start_view_change(r, view_wanted_by_at_least(r, pbft_quorum(r)), false);
}

/* Among f+1 replicas at least one is correct, so faulty replicas alone cannot force a view change (pbft.md, V2). */
void pbft_suspect_join(struct pbft *r)
{
    pbft_suspect(r, view_wanted_by_at_least(r, pbft_max_faulty(r) + 1), false);
}

void pbft_on_suspect(struct pbft *r, uint32_t from, uint64_t view)
{
    if (view > r->peers[from].wanted_view) {
        r->peers[from].wanted_view = view;
        pbft_suspect_join(r);
        pbft_view_timer_start(r);
    }
}

/* A peer that has left alone for a later view cannot vote until the others follow. If that lasts, the primary resigns,
 * which moves the whole group towards that view (pbft.md, V3). */
void pbft_resign_for_stranded(struct pbft *r, struct pbft_peer *p)
{
    if (!pbft_is_primary(r) || p->change_view <= r->view || p->status.view <= r->view || p->status.active) {
        p->stranded_ms = 0;
        return;
    }
    if (p->stranded_ms <= r->view_since_ms) {
        p->stranded_ms = r->now_ms;
    }
    if (r->now_ms - p->stranded_ms >= (uint64_t)r->o.view_ms << (HANDOVER_BACKOFF_BITS * p->handovers)) {
        p->handovers += p->handovers < HANDOVERS_MAX;
        pbft_resign(r);
    }
}

bool pbft_view_of_others(const struct pbft *r, uint64_t *view)
{
    for (uint32_t i = 0; i < r->o.n; i++) {
        uint32_t supporters = 0;
        *view = r->peers[i].status.view;
        for (uint32_t k = 0; k < r->o.n; k++) {
            supporters += k != r->o.self && r->peers[k].status.active && r->peers[k].status.view == *view;
        }
        if (supporters >= pbft_quorum(r)) {
            return true;
        }
    }
    return false;
}
