/* Determines the snapshots and the log entries that a leader's followers still need. The node keeps them on disk, so
 * that newer snapshots do not make a follower start over (docs/internals/raft.md, "Snapshots"). */
#include "consensus/raft/raft.h"

/* A connected follower always has a hold. One that was catching up keeps it through a broken link. */
static bool has_hold(const struct replica *c, const struct raft_peer *p)
{
    return (p->active && c->now_ms < p->heard_ms + c->o.election_ms_max) ||
           (p->asked_ms != 0 && c->now_ms < p->asked_ms + c->o.hold_ms);
}

void raft_holds(struct replica *c, bool allowed, uint64_t now_ms, struct consensus_holds *out)
{
    uint64_t floor = c->snap_index;
    out->n_snapshots = 0;
    raft_time(c, now_ms);
    for (uint32_t i = 0; i < c->n_peers && allowed && c->o.hold_ms > 0 && c->role == ROLE_LEADER; i++) {
        const struct raft_peer *p = &c->peers[i];
        uint64_t base = p->state == PEER_SNAPSHOT ? p->snap_index : p->match;
        if (!has_hold(c, p) || base < c->log_floor) {
            continue;
        }
        if (p->state == PEER_SNAPSHOT && base != 0) {
            out->snapshots[out->n_snapshots++] = base;
        }
        /* The entry at `base` is held too, because the next append must state its term. */
        uint64_t needed = base > c->log_floor ? base - 1 : base;
        floor = base < c->snap_index && needed < floor ? needed : floor;
    }
    if (floor > c->log_floor) {
        c->log_floor = floor;
        c->log_floor_term = floor == c->snap_index ? c->snap_term : 0;
    }
    out->log_floor = c->log_floor;
}
