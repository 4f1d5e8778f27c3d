/* Counts the stalls, breaks and restarts on each link, exchanges the findings, and ranks the members by them
 * (link_health.h).
 *
 * TCP turns lost packets into stalls. A stall is a time without data for which neither node is responsible: the sender
 * has reported no such gap between its frames, and the receiver has run its timers on time.
 *
 * A suspect or unreliable link carries a report every 100 ms, because an idle link shows little loss. The finding that
 * a link is unreliable stalls on that very link, so under Raft the other nodes relay it to the far end.
 *
 * When a link breaks, each end still believes the other's last report about the nodes that it cannot reach itself, so
 * that a dead node does not seem to have good links.
 *
 * Under severe loss a link is often down, so a broken link counts beside an unreliable one, if its other end has no
 * other bad link. */
#include "nodes/base_node/peers/link_health.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/base_node/replica/successor.h"
#include "nodes/node_state.h"
#include "utils/compare.h"

#include <inttypes.h>

/* These bits are sent to peers. */
enum link_fault {
    FAULT_DOWN = 1,
    FAULT_UNRELIABLE = 2,
    FAULT_RESTARTS = 4,
    FAULT_RELAYED = 8,  /* The named peer finds its link to the report's receiver unreliable. */
    FAULT_SUSPECT = 16, /* The link has stalled or broken within SUSPECT_MS. */
};

enum {
    SERIES_MIN = 3, /* This many incidents make a fault. */
    /* An incident continues a series if it follows the last one within this time. */
    DISRUPTION_GAP_MS = 10 * 1000,
    RESTART_GAP_MS = 30 * 1000,
    RESTART_MARGIN_MS = 3000,
    /* This is below TCP's shortest retransmission timeout of 200 ms, and above a pause that lag_ms can miss. */
    STALL_MS_MIN = 125,
    /* A retransmission leaves at least this long a gap. A shorter gap on a busy link is only jitter. */
    RETRANSMISSION_GAP_MS = 195,
    /* For this long after a disruption, frequent reports test a link, and no leadership returns to its ends. */
    SUSPECT_MS = 3000,
    /* An idle link shows few of its faults. Each relapse therefore keeps leaderships from returning for longer. */
    PROBATION_STEP_MS = 60 * 1000,
    RELAPSES_MAX = 5,
    RECOVERED_MS = 1000,
    RELAPSE_MEMORY_MS = 10 * 60 * 1000,
    /* The nodes notice a failure at different times, so a difference in rank must last for this many timeouts. */
    SETTLE_ELECTIONS = 3,
};

/* --- This node's findings */

static void add_incident(struct incidents *series, uint64_t now_ms, uint64_t gap_ms_max)
{
    uint64_t gap_ms = now_ms - series->last_ms;
    if (series->count == 0 || gap_ms > gap_ms_max) {
        *series = (struct incidents){0};
        gap_ms = 0;
    }
    series->count += series->count < SERIES_MIN;
    series->longest_gap_ms = max_u64(series->longest_gap_ms, gap_ms);
    series->last_ms = now_ms;
}

/* Returns true if the peer has crashed `times` in a row, and its process has not yet clearly outlived those. */
static bool has_restarted(const struct node *n, const struct node_peer *p, uint32_t times)
{
    const struct incidents *restarts = &p->health.restarts;
    return restarts->count >= times && n->now_ms < restarts->last_ms + restarts->longest_gap_ms + RESTART_MARGIN_MS;
}

/* Returns true if the last complete period had a gap that neither process explains. `peer_gap_ms` is the peer's longest
 * gap since then, or 0 if that is not known yet. */
static bool has_stalled(const struct node *n, const struct link_gaps *gaps, uint64_t peer_gap_ms)
{
    uint64_t explained_ms = max_u64(peer_gap_ms, gaps->last_peer_gap_ms) + n->link_health.lag_ms - gaps->lag_ms[0];
    bool was_paused = n->now_ms - n->link_health.duty_ms > STALL_MS_MIN; /* lag_ms does not include that yet. */
    uint64_t stall_ms = max_u64(STALL_MS_MIN, n->opt.election_ms_min / 2);
    return !was_paused && gaps->last_receive_gap_ms >= max_u64(explained_ms + stall_ms, RETRANSMISSION_GAP_MS);
}

/* A link that has broken may stall again soon after the HELLO. It works only once it has carried data for an election
 * timeout without a disruption. Otherwise each new connection would restart the wait for a handover. */
static bool is_working(const struct node *n, const struct node_peer *p)
{
    const struct peer_link_health *h = &p->health;
    bool carries_data = p->heard_ms > h->disruptions.last_ms + n->opt.election_ms_max && !has_stalled(n, &h->gaps, 0);
    return peer_linked(p) && (!h->broke || carries_data);
}

static bool is_suspect(const struct node *n, const struct node_peer *p)
{
    return p->health.disruptions.count > 0 && n->now_ms < p->health.disruptions.last_ms + SUSPECT_MS;
}

static uint8_t own_findings(const struct node *n, const struct node_peer *p)
{
    const struct incidents *disruptions = &p->health.disruptions;
    bool unreliable = disruptions->count == SERIES_MIN && n->now_ms < disruptions->last_ms + DISRUPTION_GAP_MS;
    bool loops = has_restarted(n, p, SERIES_MIN);
    return (is_working(n, p) ? 0 : FAULT_DOWN) | (unreliable ? FAULT_UNRELIABLE : 0) | (loops ? FAULT_RESTARTS : 0) |
           (is_suspect(n, p) ? FAULT_SUSPECT : 0);
}

void link_health_on_link_up(struct node *n, struct node_peer *p, bool restarted)
{
    struct peer_link_health *h = &p->health;
    if (h->broke && restarted) {
        add_incident(&h->restarts, n->now_ms, RESTART_GAP_MS);
    } else if (h->broke && n->now_ms >= h->disruptions.last_ms + STALL_MS_MIN) {
        /* Breaks in quick succession count once, because a node that resumes after a pause accepts all the connections
         * that its peer has opened and abandoned meanwhile. */
        add_incident(&h->disruptions, n->now_ms, DISRUPTION_GAP_MS);
    }
    h->gaps = (struct link_gaps){.sent_ms = n->now_ms, .lag_ms = {n->link_health.lag_ms, n->link_health.lag_ms}};
}

void link_health_on_data(const struct node *n, struct node_peer *p)
{
    p->health.gaps.receive_gap_ms = max_u64(p->health.gaps.receive_gap_ms, n->now_ms - p->heard_ms);
    p->heard_ms = n->now_ms;
}

void link_health_on_send(const struct node *n, struct node_peer *p)
{
    struct link_gaps *gaps = &p->health.gaps;
    gaps->send_gap_ms = max_u64(gaps->send_gap_ms, n->now_ms - gaps->sent_ms);
    gaps->sent_ms = n->now_ms;
}

/* Ends a period, in which the peer's longest gap was `peer_gap_ms`, and judges the one before it. A pause of either
 * process at the end of a period shows only in the next. */
static void end_period(struct node *n, struct node_peer *p, uint64_t peer_gap_ms)
{
    struct peer_link_health *h = &p->health;
    struct link_gaps *gaps = &h->gaps;
    if (has_stalled(n, gaps, peer_gap_ms)) {
        add_incident(&h->disruptions, max_u64(p->heard_ms, h->disruptions.last_ms), DISRUPTION_GAP_MS);
    }
    gaps->last_receive_gap_ms = gaps->receive_gap_ms;
    gaps->last_peer_gap_ms = peer_gap_ms;
    gaps->receive_gap_ms = 0;
    gaps->lag_ms[0] = gaps->lag_ms[1];
    gaps->lag_ms[1] = n->link_health.lag_ms;
}

void link_health_on_link_down(struct node *n, struct node_peer *p)
{
    /* Stalls often end in a break, so the two open periods are judged now. A peer that had paused for longer than the
     * time between keepalives would have sent a report as soon as it resumed. */
    if (p->health.report_ms != 0) {
        end_period(n, p, 0);
        end_period(n, p, n->opt.election_ms_max);
    }
    /* Nodes also close links while they agree on a new cluster, and when they shut down. */
    p->health.broke = !n->bootstrap.waiting && !peer_has_condition(n, p, CONDITION_UNFIT_TO_LEAD);
    p->health.report_ms = 0;
    p->conditions &= (uint8_t)~CONDITION_LEAVING; /* The peer's next process may lead at once. */
}

/* --- Reports */

/* Returns true if the peer's last report has the fault for its link to `other_end`, or for any link if that is 0. */
static bool reports_fault(const struct node_peer *p, enum link_fault fault, node_id_t other_end)
{
    const struct link_report *report = &p->health.report;
    for (uint32_t i = 0; i < report->count; i++) {
        if ((report->faults[i] & fault) && (other_end == 0 || report->peers[i] == other_end)) {
            return true;
        }
    }
    return false;
}

/* A finding about a link stalls on that very link, so the other nodes relay it. `receiver` is NULL for local use. */
static void make_report(const struct node *n, const struct node_peer *receiver, struct link_report *out)
{
    *out = (struct link_report){.wrong_clock = wall_clock_error_ms(n) != 0};
    for (const struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        bool relays = receiver != NULL && reports_fault(p, FAULT_UNRELIABLE, receiver->member.id);
        uint8_t faults = own_findings(n, p) | (relays ? FAULT_RELAYED : 0);
        if (faults != 0 && node_is_member(n, p->member.id)) {
            out->peers[out->count] = p->member.id;
            out->faults[out->count++] = faults;
        }
    }
}

void link_health_send(struct node *n, struct node_peer *p)
{
    struct link_report report;
    struct buf op = {0};
    make_report(n, p, &report);
    link_health_on_send(n, p);
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_LINKS);
    buf_put_u32(&op, (uint32_t)p->health.gaps.send_gap_ms);
    buf_put_u8(&op, report.wrong_clock);
    buf_put_u8(&op, report.count);
    for (uint32_t i = 0; i < report.count; i++) {
        buf_put_u32(&op, report.peers[i]);
        buf_put_u8(&op, report.faults[i]);
    }
    if (admin_notify(n, p, 0, buf_slice(&op))) {
        p->health.gaps.send_gap_ms = 0;
    }
    buf_fini(&op);
}

/* --- Ranking */

/* The findings of all nodes. Each element is a set of members, and both are numbered as in node_options.members. */
struct findings {
    uint64_t bad_links[NODE_MEMBERS_MAX], unreliable_links[NODE_MEMBERS_MAX], restart_witnesses[NODE_MEMBERS_MAX];
    uint64_t wrong_clocks;
    ptrdiff_t self; /* The number of this node. */
};

static uint64_t bit(ptrdiff_t member)
{
    return UINT64_C(1) << member;
}

static uint32_t size_of(uint64_t set)
{
    return (uint32_t)__builtin_popcountll(set);
}

static void add_link(uint64_t *links, ptrdiff_t a, ptrdiff_t b)
{
    links[a] |= bit(b);
    links[b] |= bit(a);
}

/* A link is as bad as either end says. Under PBFT relayed findings are ignored, so that a node can spoil only its own
 * links, and lowers its own rank by that. */
static void add_report(struct node *n, struct findings *all, uint32_t from, const struct link_report *report)
{
    all->wrong_clocks |= report->wrong_clock ? bit(from) : 0;
    for (uint32_t i = 0; i < report->count; i++) {
        const struct node_member *member = node_member_of(n, report->peers[i]);
        if (member == NULL) {
            continue;
        }
        ptrdiff_t to = member - n->opt.members;
        if (report->faults[i] & (FAULT_DOWN | FAULT_UNRELIABLE)) {
            add_link(all->bad_links, from, to);
        }
        if (report->faults[i] & FAULT_UNRELIABLE) {
            add_link(all->unreliable_links, from, to);
        }
        if ((report->faults[i] & FAULT_RELAYED) && !consensus_is_bft(n->opt.protocol)) {
            add_link(all->bad_links, all->self, to);
            add_link(all->unreliable_links, all->self, to);
        }
        all->restart_witnesses[to] |= report->faults[i] & FAULT_RESTARTS ? bit(from) : 0;
    }
}

/* A report from an earlier connection only confirms that nodes are down which this node cannot reach either. Without
 * it, a dead node would seem to have good links whenever the connection to the last witness breaks. */
static void trim_old_report(struct node *n, struct link_report *report)
{
    report->wrong_clock = false;
    for (uint32_t i = 0; i < report->count; i++) {
        const struct node_peer *other = node_peer_of(n, report->peers[i]);
        report->faults[i] &= other != NULL && !peer_linked(other) ? FAULT_DOWN : 0;
    }
}

/* Returns how many of the reports may be lies. */
static uint32_t liars_max(const struct node *n)
{
    return consensus_is_bft(n->opt.protocol) ? faults_tolerated(n->faults, n->opt.n_members) : 0;
}

/* Under severe packet loss, a link is down for too long to collect incidents. Beside an unreliable link, a broken one
 * therefore counts too, provided that its other end has no other bad link. */
static uint32_t count_unreliable_links(const struct node *n, const struct findings *all, ptrdiff_t member)
{
    uint64_t links = all->unreliable_links[member];
    for (uint32_t i = 0; links != 0 && i < n->opt.n_members; i++) {
        links |= all->bad_links[i] == bit(member) ? bit(i) : 0;
    }
    return size_of(links);
}

/* Links weigh more than the clock, because a node cannot serve at all without a link to the leader. */
static struct standing standing_of(const struct node *n, const struct findings *all, ptrdiff_t member)
{
    return (struct standing){.rank = 2 * (NODE_MEMBERS_MAX - size_of(all->bad_links[member])) +
                                     !(all->wrong_clocks & bit(member)),
                             .unreliable_links = count_unreliable_links(n, all, member),
                             .keeps_restarting = size_of(all->restart_witnesses[member]) > liars_max(n)};
}

/* Returns true if the node has more unreliable links than the other ends can be blamed for. */
static bool has_bad_network(const struct node *n, const struct standing *standing)
{
    return standing->unreliable_links > max_u64(1, liars_max(n));
}

static void set_unreliable(struct node *n, struct node_peer *p, bool unreliable)
{
    if (unreliable && !p->health.unreliable) {
        node_log(n, LOG_WARN, ABOUT_PEER(LINK_LOST, p->member.id),
                 "the link with %s keeps stalling or breaking: check the network for packet loss", p->member.name);
    }
    p->health.unreliable = unreliable;
}

static void count_relapses(const struct node *n, struct peer_link_health *h)
{
    if (h->standing.unreliable_links <= n->link_health.standing.unreliable_links) {
        return;
    }
    if (h->unreliable_ms == 0 || n->now_ms > h->unreliable_ms + RELAPSE_MEMORY_MS) {
        h->relapses = 0;
    } else if (n->now_ms > h->unreliable_ms + RECOVERED_MS) {
        h->relapses += h->relapses < RELAPSES_MAX;
    }
    h->unreliable_ms = n->now_ms;
}

static void rank_members(struct node *n)
{
    const struct node_member *member = node_member_of(n, n->opt.self);
    if (member == NULL) {
        return;
    }
    struct link_health *own = &n->link_health;
    ptrdiff_t self = member - n->opt.members;
    struct findings all = {.self = self};
    struct link_report report;
    make_report(n, NULL, &report);
    add_report(n, &all, (uint32_t)self, &report);
    struct node_peer *peers[NODE_MEMBERS_MAX] = {0};
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        peers[i] = node_peer_of(n, n->opt.members[i].id);
        if (peers[i] == NULL) {
            continue;
        }
        if (peers[i]->health.report_ms == 0) {
            trim_old_report(n, &peers[i]->health.report);
        }
        add_report(n, &all, i, &peers[i]->health.report);
    }
    own->standing = standing_of(n, &all, self);
    uint32_t better = 0, fit = 0;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        if (peers[i] == NULL) {
            continue;
        }
        struct peer_link_health *h = &peers[i]->health;
        h->standing = standing_of(n, &all, i);
        bool outranks = h->standing.rank > own->standing.rank;
        h->outranks_ms = !outranks ? 0 : h->outranks_ms != 0 ? h->outranks_ms : n->now_ms;
        better += outranks;
        fit += peer_linked(peers[i]) && !peer_has_condition(n, peers[i], CONDITION_UNFIT_TO_LEAD);
        count_relapses(n, h);
        if (h->report.wrong_clock && !report.wrong_clock) {
            /* A clock that jumps is right at times, so the finding lasts as long as that of a stall. */
            h->unreliable_ms = n->now_ms + DISRUPTION_GAP_MS;
        }
        set_unreliable(n, peers[i], (all.unreliable_links[self] & bit(i)) != 0);
    }
    bool bad_network = has_bad_network(n, &own->standing);
    bool starved = busy_is_starved(n) && fit >= members_quorum(n);
    own->shunned = starved || ((bad_network || report.wrong_clock) && better >= members_quorum(n));
    own->avoids_copies = starved || (bad_network && own->shunned) || own->standing.keeps_restarting;
}

void link_health_receive(struct node *n, struct node_peer *p, struct reader *r)
{
    struct link_report report = {0};
    uint32_t gap_ms = reader_u32(r);
    report.wrong_clock = reader_u8(r) != 0;
    report.count = reader_u8(r);
    r->ok = r->ok && report.count <= NODE_MEMBERS_MAX;
    for (uint32_t i = 0; r->ok && i < report.count; i++) {
        report.peers[i] = reader_u32(r);
        report.faults[i] = reader_u8(r);
    }
    if (!r->ok) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    bool is_first = p->health.report_ms == 0;
    p->health.report = report;
    p->health.report_ms = n->now_ms;
    end_period(n, p, gap_ms);
    if (is_first) {
        rank_members(n); /* A node in a crash loop must know of it before it caches anything. */
    }
}

/* --- Leadership */

static bool is_on_probation(const struct node *n, const struct node_peer *p)
{
    return n->now_ms < p->health.unreliable_ms + (uint64_t)p->health.relapses * PROBATION_STEP_MS;
}

/* Every leader change restarts the TTLs of locks, so the second crash is reason enough. */
static bool may_crash_again(const struct node *n, const struct node_peer *p)
{
    return p->health.standing.keeps_restarting || has_restarted(n, p, SERIES_MIN - 1);
}

/* An unreliable link counts even if this node has one too. A new leader must hear from every holder of a cache lease,
 * or wait for that lease to expire, so a transfer could stall all keys. */
bool link_health_distrusts(const struct node *n, const struct node_peer *p)
{
    return p->health.standing.rank < n->link_health.standing.rank || p->health.standing.unreliable_links > 0 ||
           reports_fault(p, FAULT_SUSPECT, 0) || may_crash_again(n, p) || is_on_probation(n, p) ||
           n->now_ms < p->health.full_until_ms;
}

bool link_health_prefers(const struct node *n, const struct node_peer *p)
{
    const struct link_health *own = &n->link_health;
    uint64_t settle_ms = own->shunned ? 0 : SETTLE_ELECTIONS * (uint64_t)n->opt.election_ms_max;
    if (p->health.outranks_ms == 0 || p->health.report_ms < p->health.outranks_ms + settle_ms) {
        return false;
    }
    /* A follower's slight loss shows only on its link to the leader, whichever node that is. */
    bool would_relapse = own->standing.unreliable_links == 1 && is_on_probation(n, p);
    return !would_relapse && !may_crash_again(n, p);
}

/* A transfer over links that all stall times out again and again. The leader therefore just steps down, provided that
 * the voters that outrank it can elect one of themselves. Those of a quiesced group would not notice. */
static bool should_step_down(struct node *n, const struct node_group *g)
{
    const struct link_health *own = &n->link_health;
    if (consensus_is_bft(n->opt.protocol) || !own->shunned || !has_bad_network(n, &own->standing)) {
        return false;
    }
    struct consensus_peer_status replicas[CONSENSUS_MEMBERS_MAX];
    uint32_t count = consensus_peers(g->consensus, replicas, CONSENSUS_MEMBERS_MAX), voters = 1, better = 0;
    for (const struct consensus_peer_status *r = replicas; r < replicas + count; r++) {
        const struct node_peer *p = node_peer_of(n, r->id);
        voters += r->voter;
        better += r->voter && !r->amnesiac && p != NULL && p->health.outranks_ms != 0 &&
                  !peer_has_condition(n, p, CONDITION_UNFIT_TO_LEAD);
    }
    struct consensus_status status;
    consensus_status(g->consensus, &status);
    return 2 * better > voters && !status.quiesced;
}

static void hand_over(struct node *n)
{
    enum handover_reason reason = wall_clock_error_ms(n) != 0 ? HANDOVER_WRONG_CLOCK : HANDOVER_WORSE_LINKS;
    for (struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        if (group_is_primary(g)) {
            successor_hand_over(n, g, should_step_down(n, g) ? HANDOVER_BAD_NETWORK : reason, 0);
        }
    }
}

/* Returns true if a majority of the group's voters is fit to lead, in contact with this node, and above `rank`. */
static bool has_better_majority(struct node *n, const struct node_group *g, uint32_t rank)
{
    const struct consensus_config *config = consensus_config_now(g->consensus);
    uint32_t voters = 0, better = 0;
    for (const struct consensus_member *m = config->members; m < config->members + config->count; m++) {
        const struct node_peer *p = node_peer_of(n, m->id);
        voters += m->voter;
        if (m->id == n->opt.self) {
            better += m->voter && n->link_health.standing.rank > rank && !n->link_health.shunned;
        } else if (p != NULL && p->health.report_ms != 0) {
            better += m->voter && p->health.standing.rank > rank && !peer_has_condition(n, p, CONDITION_UNFIT_TO_LEAD);
        }
    }
    return 2 * better > voters;
}

/* A leader with a bad network learns of it late, and its TIMEOUT_NOW stalls too, while its stalls have lengthened the
 * election timeouts. Its followers have the same evidence, so they act as if its connection had closed. That starts
 * only a pre-vote, which fails unless a majority has given up on the leader. */
static void abandon_bad_leaders(struct node *n)
{
    if (consensus_is_bft(n->opt.protocol) || has_bad_network(n, &n->link_health.standing)) {
        return;
    }
    for (struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        const struct node_peer *p = g->hosted ? node_peer_of(n, g->leader) : NULL;
        if (p != NULL && has_bad_network(n, &p->health.standing) &&
            has_better_majority(n, g, p->health.standing.rank)) {
            consensus_peer_lost(g->consensus, p->member.id, n->now_ms);
            group_touch(n, g);
        }
    }
}

/* Returns true if the link may just have stalled. A stall is judged only two reports later, and a link under severe
 * loss often breaks before two keepalives have crossed it. */
static bool needs_testing(const struct node *n, const struct node_peer *p)
{
    const struct peer_link_health *h = &p->health;
    uint64_t silence_ms = max_u64(h->gaps.receive_gap_ms, n->now_ms - p->heard_ms);
    bool is_overdue = h->report_ms != 0 && silence_ms >= n->opt.election_ms_max + STALL_MS_MIN;
    return is_overdue || has_stalled(n, &h->gaps, 0) || is_suspect(n, p);
}

void link_health_duty(struct node *n, uint64_t interval_ms)
{
    struct link_health *own = &n->link_health;
    if (own->duty_ms != 0 && n->now_ms > own->duty_ms + interval_ms) {
        own->lag_ms += n->now_ms - own->duty_ms - interval_ms;
    }
    own->duty_ms = n->now_ms;
    rank_members(n);
    bool outranked = false;
    for (struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        outranked |= p->health.outranks_ms != 0;
        p->health.broke = p->health.broke && !is_working(n, p); /* The new connection has to prove itself only once. */
        /* Which end of a link is at fault shows on their other links, but only if those carry enough frames. */
        bool has_unreliable_end = own->standing.unreliable_links + p->health.standing.unreliable_links > 0;
        if (peer_linked(p) && (has_unreliable_end || needs_testing(n, p))) {
            link_health_send(n, p);
        }
    }
    if (outranked && !n->stopping) {
        hand_over(n);
    }
    abandon_bad_leaders(n);
}

bool link_health_describe(const struct node *n, struct buf *out)
{
    size_t start = out->len;
    int64_t error_ms = wall_clock_error_ms(n);
    if (n->link_health.standing.keeps_restarting) {
        buf_append_str(out, "keeps restarting");
    } else if (has_bad_network(n, &n->link_health.standing)) {
        buf_append_str(out, "has unreliable links to the other nodes");
    } else if (error_ms != 0) {
        buf_printf(out, "has a wrong clock (%" PRId64 " s %s)", (imaxabs(error_ms) + 500) / 1000,
                   error_ms > 0 ? "ahead" : "behind");
    }
    for (const struct node_peer *p = n->peers; p < n->peers + n->n_peers && out->len == start; p++) {
        if (p->health.unreliable && node_is_member(n, p->member.id) && !has_bad_network(n, &p->health.standing)) {
            buf_printf(out, "has an unreliable link to %s", p->member.name);
        }
    }
    return out->len > start;
}
