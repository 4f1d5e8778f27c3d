/* Reports and raises the cluster version under PBFT (version_reports.h).
 *
 * Invariants:
 * - Above the floor, the version rises only by the reports of all members. The previous release applies the same rule,
 *   so it stops at that entry instead of diverging.
 * - A quorum alone raises the version only to the floor, and no node serves until a snapshot has replaced that entry.
 * - A report above the group's version is withdrawn when its reason ends, so it cannot complete a later upgrade. */
#include "nodes/base_node/membership/version_reports.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/node_state.h"

enum {
    CHECK_INTERVAL_MS = 100,
    REQUEST_INTERVAL_MS = 1000,
    REQUEST_LIFETIME_MS = 3000, /* CLOCK_SLACK is added, because each member judges it by its own wall clock. */
    FOUNDER_WAIT_MS = 5000,     /* How long a new cluster waits for the reports of all its members. */
};

/* --- Applying entries */

bool version_reports_apply(struct node *n, struct node_group *g, const struct applied_op *e, uint8_t code,
                           struct reader *r)
{
    struct version_reports *v = &g->checkpoints->reports;
    struct history *h = &g->checkpoints->history;
    uint32_t version = reader_u32(r);
    if (!reader_done(r) || version == 0) {
        return false;
    }
    switch (code) {
    case META_VERSION_MAX:
        /* A lower version than the current one changes nothing. */
        cluster_version_advance(n, g, history_report_version(h, e->requester, version), e->time_ms);
        return true;
    case META_VERSION_VOTE:
        if (version > g->cluster_version && history_vote_version(h, e->requester, version)) {
            v->quorum_index = e->index;
            cluster_version_advance(n, g, version, e->time_ms);
        }
        return true;
    case META_UPGRADE:
        /* The entry's own time counts, so a request that is replayed or fetched later has expired. */
        v->requested = version;
        v->requested_until_ms = e->wall_ms + REQUEST_LIFETIME_MS + n->opt.clock_slack_ms;
        return true;
    default:
        return false;
    }
}

bool version_reports_await_snapshot(const struct node *n)
{
    const struct group_checkpoints *p = n->groups[0].checkpoints;
    return p != NULL && p->reports.quorum_index != 0;
}

void version_reports_enable_formats(const struct node *n, struct node_group *g)
{
    if (n->cluster_version >= FEATURE_PBFT_LAZY_VERIFICATION) {
        consensus_enable_lazy_verification(g->consensus);
    }
    if (floor_is_reached(n)) {
        consensus_enable_run_times(g->consensus);
    }
}

/* --- Proposing entries */

static bool propose(struct node *n, struct node_group *g, uint8_t code, uint32_t version)
{
    uint8_t op[2 + sizeof version] = {SERVICE_META, code};
    le32_put(op + 2, version);
    return group_propose(n, g, slice_of(op, sizeof op), &g->checkpoints->reports.ticket) == PROPOSE_OK;
}

static uint32_t report_of(const struct node_group *g, node_id_t member)
{
    const struct history_member *m = history_member(&g->checkpoints->history, member);
    return m != NULL ? m->version : 0;
}

/* Returns true if no program that reports less than `version` has run in this cluster. A restored cluster begins
 * without reports, so its log does not tell. */
static bool has_no_report_below(const struct node *n, const struct node_group *g, uint32_t version)
{
    const struct history *h = &g->checkpoints->history;
    for (uint32_t i = 0; i < h->n_members; i++) {
        if (h->member[i].version < version) {
            return false;
        }
    }
    return n->meta.first_index == 0;
}

static bool cluster_is_new(const struct node *n, const struct node_group *g)
{
    return has_no_report_below(n, g, n->opt.version_max);
}

static uint32_t wanted_version(const struct node *n, const struct node_group *g)
{
    const struct version_reports *v = &g->checkpoints->reports;
    uint32_t version = floor_is_reached(n) ? n->cluster_version : CLUSTER_VERSION_FLOOR;
    if (v->requested > version && n->wall_ms < v->requested_until_ms) {
        version = v->requested;
    }
    return version > n->opt.version_max || cluster_is_new(n, g) ? n->opt.version_max : version;
}

/* Returns true if this node knows that its cluster holds no data of a release below the floor. */
static bool is_founder(const struct node *n, const struct node_group *g)
{
    bool is_unraised = g->cluster_version == n->faults->first_version;
    return (is_unraised && has_no_report_below(n, g, CLUSTER_VERSION_FLOOR)) ||
           (n->bootstrap.started_empty && !g->disk_lost);
}

bool version_reports_await_member(const struct node *n, const struct node_member *m)
{
    const struct node_group *g = &n->groups[0];
    return g->checkpoints != NULL && report_of(g, m->id) < CLUSTER_VERSION_FLOOR && !floor_skips_member(n, m->name);
}

/* Returns true if the members that have not reported the floor version need not be awaited. A linked member of the
 * previous release prevents that, because it would skip the votes and diverge. */
static bool may_rise_by_quorum(struct node *n, const struct node_group *g)
{
    bool has_waited = is_founder(n, g) && n->now_ms >= g->checkpoints->reports.reported_ms + FOUNDER_WAIT_MS;
    for (const struct node_member *m = n->opt.members; m < n->opt.members + n->opt.n_members; m++) {
        const struct node_peer *p = node_peer_of(n, m->id);
        bool is_awaited = !has_waited && version_reports_await_member(n, m);
        if (is_awaited || (p != NULL && peer_linked(p) && p->version_max < n->opt.version_max)) {
            return false;
        }
    }
    return true;
}

/* Drives the group to a snapshot after the entry at quorum_index, and adopts the version once that is stored. */
static void replace_quorum_entry(struct node *n, struct node_group *g)
{
    static const uint8_t request[] = {SERVICE_META, META_SNAPSHOT_REQUEST};
    struct version_reports *v = &g->checkpoints->reports;
    const struct history *h = &g->checkpoints->history;
    bool is_agreed = h->agreed.index >= v->quorum_index;
    uint64_t ticket;
    /* The next snapshot may begin as soon as one is stored, so the group need never be without one in progress. */
    if (is_agreed && (g->snapshot_index >= v->quorum_index || !g->snap.making)) {
        v->quorum_index = 0;
        cluster_version_raise(n, g->cluster_version);
        group_touch(n, g);
    } else if (h->pending_index == 0 && g->ticket >= g->ticket_proposed) {
        /* A snapshot begins at a checkpoint, and is stored after a later one. Only entries bring those about. */
        if (is_agreed) {
            propose(n, g, META_VERSION_MAX, wanted_version(n, g));
        } else {
            group_propose(n, g, slice_of(request, sizeof request), &ticket);
        }
    }
}

/* Every process reports at least once. Only entries advance the group's clock, so that entry accounts for the downtime
 * before this node serves a read, which could otherwise return an expired key. PBFT keeps a proposal until it is
 * executed, so a report is repeated only if the log then holds a different one in this node's name. */
static void report(struct node *n, struct node_group *g)
{
    struct version_reports *v = &g->checkpoints->reports;
    uint32_t version = wanted_version(n, g);
    bool is_misreported = g->ticket >= v->ticket && report_of(g, n->opt.self) != version &&
                          n->now_ms >= v->reported_ms + REQUEST_INTERVAL_MS;
    if ((version != v->reported || is_misreported) && propose(n, g, META_VERSION_MAX, version)) {
        v->reported = version;
        v->reported_ms = n->now_ms;
    }
}

static void rise_to_floor(struct node *n, struct node_group *g)
{
    struct version_reports *v = &g->checkpoints->reports;
    const struct history_member *self = history_member(&g->checkpoints->history, n->opt.self);
    bool has_reported = report_of(g, n->opt.self) >= CLUSTER_VERSION_FLOOR;
    if (has_reported || is_founder(n, g)) {
        report(n, g);
    }
    if (n->now_ms < v->check_ms || g->ticket < v->ticket) {
        return;
    }
    v->check_ms = n->now_ms + CHECK_INTERVAL_MS;
    if (!has_reported && floor_may_be_raised(n, NULL)) {
        report(n, g);
    } else if (has_reported && self->voted_version != CLUSTER_VERSION_FLOOR && may_rise_by_quorum(n, g)) {
        propose(n, g, META_VERSION_VOTE, CLUSTER_VERSION_FLOOR);
    }
}

void version_reports_propose(struct node *n, struct node_group *g)
{
    struct version_reports *v = &g->checkpoints->reports;
    bool has_past = g->disk_lost || (n->cluster_version > n->faults->first_version && n->meta.first_index == 0);
    if (has_past && g->checkpoints->history.n_members == 0) {
        /* Until the earlier reports have been fetched or replayed, the cluster would look new. A request that changes
         * nothing starts the view timer, in case the primary that should repeat them is missing. */
        if (!g->disk_lost && v->ticket == 0 && n->now_ms >= n->started_ms + REQUEST_LIFETIME_MS) {
            propose(n, g, META_UPGRADE, CLUSTER_VERSION_FLOOR);
        }
        return;
    }
    if (v->origin != n->origin) {
        /* The protocol drops its outstanding proposals when it changes the origin. */
        v->origin = n->origin;
        v->reported = 0;
        v->ticket = 0;
    }
    if (version_reports_await_snapshot(n)) {
        replace_quorum_entry(n, g);
    } else if (floor_is_reached(n)) {
        report(n, g);
    } else {
        rise_to_floor(n, g);
    }
}

void version_reports_request(struct node *n, struct node_group *g, uint32_t version)
{
    struct version_reports *v = &g->checkpoints->reports;
    if (n->now_ms >= v->next_request_ms && propose(n, g, META_UPGRADE, version)) {
        v->next_request_ms = n->now_ms + REQUEST_INTERVAL_MS;
    }
}
