/* Inspects the simulated cluster from outside, with knowledge that no node has: which node leads each group, whether
 * any replica has lost state that others rely on, and whether the cluster has converged (docs/internals/raft.md,
 * R16). */
#include "sim_internal.h"

#include <stdio.h>

const struct sim_node *agreement_leader_of(const struct sim *s, uint32_t g, struct consensus_status *best)
{
    const struct sim_node *leader = NULL;
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        const struct sim_node *n = &s->nodes[i];
        const struct consensus *c = n->up && n->busy_until_us <= s->now_us ? node_consensus(n->node, g) : NULL;
        struct consensus_status st;
        if (c == NULL) {
            continue;
        }
        consensus_status(c, &st);
        if (st.leads && (leader == NULL || st.term > best->term)) {
            leader = n;
            *best = st;
        }
    }
    return leader;
}

static bool replica_settled(const struct sim_node *n, uint32_t g, const struct consensus_status *lead, uint64_t digest,
                            uint64_t state)
{
    const struct consensus *c = node_consensus(n->node, g);
    return c != NULL && node_applied(n->node, g) == lead->last && node_digest(n->node, g) == digest &&
           node_state_hash(n->node, g) == state;
}

/* Returns true if a PBFT replica is waiting for a view change or has timed out in its view. Such a replica can be up to
 * date without voting, so equal state alone does not show that the group has recovered (pbft.md, L3). */
static bool is_outside_view(const struct sim_node *n, uint32_t g)
{
    struct consensus_status st;
    consensus_status(node_consensus(n->node, g), &st);
    return consensus_is_bft(n->opt.protocol) && !st.lost && (st.leader == 0 || st.overdue);
}

/* Returns a node that still hosts a replica of group `g` although `cfg` excludes it, or NULL. Former members are
 * exempt, because no node contacts them. */
static const struct sim_node *find_stale_replica(const struct sim *s, uint32_t g, const struct consensus_config *cfg)
{
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        const struct sim_node *n = &s->nodes[i];
        bool in = false;
        for (uint32_t k = 0; k < cfg->count; k++) {
            in = in || cfg->members[k].id == i + 1;
        }
        bool member = n->member && s->shrank != i + 1;
        if (!in && member && n->up && node_consensus(n->node, g) != NULL) {
            return n;
        }
    }
    return NULL;
}

/* Returns true if every group has a leader, and each live replica in its configuration has applied the leader's whole
 * log and has the same state (raft.md, R16). Otherwise writes the reason to `why`. */
bool agreement_settled(struct sim *s, char *why, size_t size)
{
    for (uint32_t g = 0; g < s->n_groups; g++) {
        struct consensus_status lead = {0};
        const struct sim_node *l = agreement_leader_of(s, g, &lead);
        if (l == NULL || !lead.ready || lead.commit != lead.last || node_applied(l->node, g) != lead.last) {
            snprintf(why, size, "group %u: %s", g, l == NULL ? "no leader" : "its leader has not applied its own log");
            return false;
        }
        const struct consensus_config *cfg = consensus_config_now(node_consensus(l->node, g));
        const struct sim_node *stale = find_stale_replica(s, g, cfg);
        if (stale != NULL) {
            snprintf(why, size, "group %u: n%u keeps a replica that was removed", g, stale->index + 1);
            return false;
        }
        uint64_t digest = node_digest(l->node, g), state = node_state_hash(l->node, g);
        for (uint32_t i = 0; i < cfg->count; i++) {
            if (cfg->members[i].id > s->n_nodes) {
                snprintf(why, size, "group %u: it has a replica without a machine", g);
                return false;
            }
            const struct sim_node *n = &s->nodes[cfg->members[i].id - 1];
            if (n->dead_for_good) {
                continue;
            }
            if (!n->up || !replica_settled(n, g, &lead, digest, state)) {
                snprintf(why, size, "group %u: n%u is %s, applied %llu of %llu", g, n->index + 1,
                         n->up ? "behind" : "down",
                         n->up && node_consensus(n->node, g) ? (unsigned long long)node_applied(n->node, g) : 0,
                         (unsigned long long)lead.last);
                return false;
            }
            if (is_outside_view(n, g)) {
                snprintf(why, size, "group %u: n%u does not take part in a view", g, n->index + 1);
                return false;
            }
        }
    }
    return true;
}

void agreement_trace(struct sim *s)
{
    for (uint32_t i = 0; i < s->n_nodes * s->n_groups; i++) {
        const struct sim_node *n = &s->nodes[i / s->n_groups];
        uint32_t g = i % s->n_groups;
        const struct consensus *c = n->up ? node_consensus(n->node, g) : NULL;
        if (c == NULL) {
            continue;
        }
        const struct consensus_config *cfg = consensus_config_now(c);
        char members[100] = "";
        for (uint32_t k = 0; k < cfg->count; k++) {
            snprintf(members + strlen(members), sizeof members - strlen(members), " n%u%s", cfg->members[k].id,
                     cfg->members[k].voter ? "" : "?");
        }
        struct consensus_status st;
        consensus_status(c, &st);
        TRACE(s,
              "n%u group %u: role %u term %llu leader %u, log %llu to %llu of term %llu, commit %llu, snapshot %llu, "
              "vote %u; configuration%s; %s",
              n->index + 1, g, st.role, (unsigned long long)st.term, st.leader, (unsigned long long)st.first,
              (unsigned long long)st.last, (unsigned long long)st.last_term, (unsigned long long)st.commit,
              (unsigned long long)st.snapshot, n->durable[g].vote, members, st.why_no_leader ? st.why_no_leader : "");
    }
}

static bool has_member(const struct consensus *c, node_id_t id)
{
    const struct consensus_config *cfg = consensus_config_now(c);
    uint32_t i = 0;
    while (i < cfg->count && cfg->members[i].id != id) {
        i++;
    }
    return i < cfg->count;
}

/* Returns true if another node's configuration includes a replica of `group` on `n` that `n` does not have, as happens
 * after `n` loses its disk. */
static bool is_awaited(const struct sim *s, const struct sim_node *n, uint32_t group)
{
    for (uint32_t i = 0; i < s->n_nodes && node_consensus(n->node, group) == NULL; i++) {
        const struct consensus *c = s->nodes[i].up ? node_consensus(s->nodes[i].node, group) : NULL;
        if (c != NULL && has_member(c, n->opt.self)) {
            return true;
        }
    }
    return false;
}

bool sim_node_is_whole(const struct sim *s, const struct sim_node *n)
{
    bool whole = node_is_whole(n->node);
    for (uint32_t g = 0; g < s->n_groups; g++) {
        /* A replica that lost its disk may not vote until it has rejoined its group, and stores AMNESIAC_VOTE until
         * then. The disk is checked too, because the running process may have rejoined without having persisted that
         * yet. */
        whole = whole && n->durable[g].vote != AMNESIAC_VOTE && !is_awaited(s, n, g);
    }
    return whole;
}

bool sim_others_whole(const struct sim *s, const struct sim_node *except)
{
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        const struct sim_node *n = &s->nodes[i];
        if (n != except && !(n->off && n->life > 0) &&
            (n->up ? !sim_node_is_whole(s, n) : n->partial_at_death || n->life == 0)) {
            return false;
        }
    }
    return true;
}
