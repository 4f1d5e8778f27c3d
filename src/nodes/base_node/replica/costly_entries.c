/* Schedules the entries that run user scripts. After a turn that used up the work budget, a node runs no scripts for a
 * short time, which lets heartbeats and other entries through. */
#include "nodes/base_node/replica/costly_entries.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

enum {
    /* After a turn that used up the work budget, no script runs for 1 / REST_SHARE of that turn's duration, and at most
     * for REST_MS_MAX. */
    REST_SHARE = 4,
    REST_MS_MAX = 50,
    /* The extension of timeouts while scripts run. It is longer than one script, but short enough that a failover plus
     * CACHE_LEASE still fits into REQUEST_TIMEOUT. */
    GRACE_MS = 400,
    ANNOUNCE_EVERY_MS = 500,
    ANNOUNCEMENT_COVERS_MS = 1500, /* One warning to the peers is valid for all scripts that start within this time. */
    LENIENT_MS = ANNOUNCEMENT_COVERS_MS + GRACE_MS + 500,
    LEADER_HEAD_START_MS = 2000,
};

void costly_begin_turn(struct node *n)
{
    struct costly_entries *costly = &n->costly;
    if (costly->done >= bound_of(n->opt.bounds, BOUND_COSTLY_WORK)) {
        uint64_t rest = (n->now_ms - costly->turn_began_ms) / REST_SHARE;
        costly->rest_until_ms = n->now_ms + (rest < REST_MS_MAX ? rest : REST_MS_MAX);
        schedule_mark_all(n); /* This can be earlier than the time for which other groups are waiting. */
    }
    costly->done = 0;
    costly->turn_began_ms = n->now_ms;
}

void costly_add_work(struct node *n, uint64_t work)
{
    n->costly.done += work;
}

void costly_on_peer_pause(struct node *n)
{
    n->costly.lenient_until_ms = n->now_ms + LENIENT_MS;
}

uint64_t costly_grace_ms(const struct node *n)
{
    return n->now_ms < n->costly.lenient_until_ms ? GRACE_MS : 0;
}

/* Warns the peers that scripts may block this node, unless it has done so recently. Returns true once a valid warning
 * has left the node, so that a script may start. Only Raft clusters before FEATURE_LONG_COMMANDS need the warning,
 * because their nodes may not know BUSY frames. */
static bool announce_pauses(struct node *n)
{
    static const uint8_t op[] = {SERVICE_ADMIN, ADMIN_PAUSES};
    struct costly_entries *costly = &n->costly;
    uint64_t age = costly->announced_ms == 0 ? UINT64_MAX : n->now_ms - costly->announced_ms;
    if (age >= ANNOUNCE_EVERY_MS && n->cluster_version < FEATURE_LONG_COMMANDS && !consensus_is_bft(n->opt.protocol)) {
        for (uint32_t i = 0; i < n->n_peers; i++) {
            if (admin_notify(n, &n->peers[i], 0, slice_of(op, sizeof op))) {
                costly->announced_turn = age >= ANNOUNCEMENT_COVERS_MS ? n->turn_no : costly->announced_turn;
            }
        }
        costly->announced_ms = n->now_ms;
        costly->lenient_until_ms = n->now_ms + LENIENT_MS;
    }
    return costly->announced_turn != n->turn_no;
}

/* Returns the group's rank in the queue; the lowest rank goes first. That is the group that has waited longest, except
 * that leaders get a head start because clients are waiting for them. */
static uint64_t waiting_rank(const struct node_group *g, uint64_t waiting_since_ms)
{
    return waiting_since_ms + (g->leads ? 0 : LEADER_HEAD_START_MS);
}

static bool has_lowest_rank(struct node *n, const struct node_group *g, uint64_t waiting_since_ms)
{
    bool others = false, first = true;
    for (uint32_t i = 0; i < n->opt.groups && n->costly.contended; i++) {
        const struct node_group *other = &n->groups[i];
        if (other->hosted && other->waiting_since_ms != 0) {
            others = true;
            first &= waiting_rank(g, waiting_since_ms) <= waiting_rank(other, other->waiting_since_ms);
        }
    }
    n->costly.contended = others;
    return first;
}

bool costly_admits(struct node *n, struct node_group *g, uint64_t waiting_since_ms)
{
    uint64_t since = waiting_since_ms != 0 ? waiting_since_ms : n->now_ms + 1;
    if (announce_pauses(n) && n->now_ms >= n->costly.rest_until_ms &&
        !bound_reached(n->opt.bounds, BOUND_COSTLY_WORK, n->costly.done) && has_lowest_rank(n, g, since)) {
        return true;
    }
    g->waiting_since_ms = since;
    n->costly.contended = true;
    return false;
}

uint64_t costly_deadline(const struct node *n, const struct node_group *g)
{
    if (g->waiting_since_ms == 0) {
        return UINT64_MAX;
    }
    return n->costly.rest_until_ms > n->now_ms ? n->costly.rest_until_ms : n->now_ms;
}

bool costly_has_backlog(const struct node *n)
{
    bool any = false;
    for (uint32_t i = 0; i < n->opt.groups && n->costly.contended; i++) {
        any |= n->groups[i].hosted && n->groups[i].waiting_since_ms != 0;
    }
    return any;
}
