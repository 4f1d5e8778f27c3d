/* Ranks a group's voters by what the detectors have found, and starts every leadership transfer (successor.h). */
#include "nodes/base_node/replica/successor.h"

#include "consensus/step_down.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/node_state.h"

enum { BACKLOG_ENTRIES = 100, STABLE_MS = 3000 };

#define UP_TO(flaw) (2 * (flaw)-1)

static const struct {
    uint32_t tolerated;
    enum log_level level;
    const char *explanation; /* Without one, the transfer is not logged. */
} RULES[] = {
    [HANDOVER_BALANCE] = {FLAW_NO_BETTER | FLAW_BEHIND, LOG_INFO, "the preferred leader"},
    [HANDOVER_WORSE_LINKS] = {UP_TO(FLAW_SURPLUS) & ~FLAW_NO_BETTER, LOG_WARN,
                              "because it has better links to the other nodes"},
    [HANDOVER_WRONG_CLOCK] = {UP_TO(FLAW_SURPLUS) & ~FLAW_NO_BETTER, LOG_WARN, "because this node's clock is wrong"},
    [HANDOVER_STARVED] = {UP_TO(FLAW_SURPLUS), LOG_WARN, "because this node lacks processor time"},
    [HANDOVER_DISK_SLOW] = {UP_TO(FLAW_SURPLUS), LOG_WARN, "because this node's disk is slow"},
    [HANDOVER_DISK_FULL] = {UP_TO(FLAW_UNFIT), LOG_WARN, "because this node's disk is full"},
    [HANDOVER_LEAVING] = {UP_TO(FLAW_NO_DISK), LOG_INFO, "because this node is leaving the group"},
    [HANDOVER_DISK_STALLED] = {UP_TO(FLAW_BEHIND), LOG_WARN, "because this node's disk has stalled"},
    [HANDOVER_DISK_DAMAGED] = {UP_TO(FLAW_BEHIND), LOG_WARN, "because this node's disk is damaged"},
    [HANDOVER_SHUTDOWN] = {.tolerated = UP_TO(FLAW_BEHIND)},
    [HANDOVER_BAD_NETWORK] = {UP_TO(FLAW_SILENT), LOG_WARN, "because the other nodes have better links"},
    [HANDOVER_REQUESTED] = {.tolerated = UP_TO(FLAW_SILENT)},
};

/* A transfer that fails blocks writes for one election timeout, so they get as long again before the next attempt. */
static bool is_held_off(const struct succession *s)
{
    if (s->reason == HANDOVER_BALANCE) {
        return s->since_attempt_ms < STABLE_MS || s->since_election_ms < STABLE_MS;
    }
    return s->reason != HANDOVER_SHUTDOWN && s->reason != HANDOVER_REQUESTED &&
           s->since_attempt_ms < 2 * s->election_timeout_ms;
}

static bool outranks(const struct successor_candidate *a, const struct successor_candidate *b)
{
    uint32_t a_flaws = a->flaws | FLAW_NO_BETTER, b_flaws = b->flaws | FLAW_NO_BETTER;
    return a_flaws != b_flaws ? a_flaws < b_flaws : a->match > b->match;
}

node_id_t successor_choose(const struct succession *s)
{
    const struct successor_candidate *best = NULL;
    for (const struct successor_candidate *c = s->candidates; c < s->candidates + s->count; c++) {
        bool is_eligible = (c->flaws & ~RULES[s->reason].tolerated) == 0 && (s->wanted == 0 || s->wanted == c->id);
        best = is_eligible && (best == NULL || outranks(c, best)) ? c : best;
    }
    return best != NULL && !is_held_off(s) ? best->id : 0;
}

static uint32_t reported_flaws(const struct node *n, const struct node_peer *p)
{
    return (peer_has_condition(n, p, CONDITION_UNFIT_TO_LEAD) ? FLAW_UNFIT : 0) |
           (peer_has_condition(n, p, CONDITION_DISK_FULL | CONDITION_DISK_STALLED) ? FLAW_NO_DISK : 0);
}

static uint32_t voter_flaws(const struct node *n, const struct node_group *g, const struct node_peer *p,
                            const struct consensus_peer_status *r)
{
    struct consensus_status status;
    consensus_status(g->consensus, &status);
    bool is_surplus = config_find(&g->placement, r->id) < 0;
    bool is_leaving = !node_is_member(n, r->id) || peer_has_condition(n, p, CONDITION_LEAVING) ||
                      (is_surplus && config_has_voters(consensus_config_now(g->consensus), &g->placement));
    return reported_flaws(n, p) | (link_health_prefers(n, p) ? 0 : FLAW_NO_BETTER) |
           (r->match + BACKLOG_ENTRIES < status.last ? FLAW_BACKLOG : 0) |
           (link_health_distrusts(n, p) ? FLAW_DISTRUSTED : 0) | (is_surplus ? FLAW_SURPLUS : 0) |
           (r->match < status.commit ? FLAW_BEHIND : 0) | (r->active && peer_linked(p) ? 0 : FLAW_SILENT) |
           (is_leaving ? FLAW_LEAVING : 0);
}

/* The only way to a healthy primary leads through the next view. The primary of that view therefore has no flaw that
 * would keep a failing one in office. One bad link is no reason to resign, because its other end may be lying. */
static uint32_t next_primary_flaws(const struct node *n, const struct node_peer *p, enum handover_reason reason)
{
    if (reason == HANDOVER_WORSE_LINKS || reason == HANDOVER_WRONG_CLOCK) {
        return n->link_health.shunned ? 0 : FLAW_NO_BETTER;
    }
    return peer_linked(p) ? reported_flaws(n, p) : FLAW_BEHIND;
}

node_id_t successor_find(struct node *n, const struct node_group *g, enum handover_reason reason, node_id_t wanted)
{
    struct succession s = {.reason = reason,
                           .wanted = wanted,
                           .since_election_ms = n->now_ms - g->led_since_ms,
                           .since_attempt_ms = g->handover_ms != 0 ? n->now_ms - g->handover_ms : UINT64_MAX,
                           .election_timeout_ms = n->opt.election_ms_max};
    bool is_bft = consensus_is_bft(n->opt.protocol);
    struct consensus_peer_status replicas[CONSENSUS_MEMBERS_MAX];
    uint32_t count = consensus_peers(g->consensus, replicas, CONSENSUS_MEMBERS_MAX);
    for (const struct consensus_peer_status *r = replicas; r < replicas + count; r++) {
        const struct node_peer *p = node_peer_of(n, r->id);
        if (p != NULL && (is_bft ? r->id == consensus_transfer_target(g->consensus) : r->voter && !r->amnesiac)) {
            uint32_t flaws = is_bft ? next_primary_flaws(n, p, reason) : voter_flaws(n, g, p, r);
            s.candidates[s.count++] = (struct successor_candidate){r->id, flaws, r->match};
        }
    }
    return successor_choose(&s);
}

bool successor_hand_over(struct node *n, struct node_group *g, enum handover_reason reason, node_id_t wanted)
{
    node_id_t to = successor_find(n, g, reason, wanted);
    if (to == 0 || !group_transfer(n, g, to)) {
        return false;
    }
    if (reason == HANDOVER_BAD_NETWORK) {
        consensus_transfer(g->consensus, CONSENSUS_STEP_DOWN, n->now_ms);
    }
    if (RULES[reason].explanation != NULL) {
        node_log(n, RULES[reason].level, ABOUT_GROUP_PEER(HANDOVER, g->id, to),
                 "group %u: handing leadership to %s, %s", g->id, node_name_of(n, to), RULES[reason].explanation);
    }
    g->handover_ms = n->now_ms;
    group_touch(n, g);
    return true;
}
