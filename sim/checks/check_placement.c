/* Checks that the members agree on the placement after all faults and changes, and that it is balanced and
 * spread over the zones. */
#include "checks/check_placement.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/node_state.h"
#include "sim_internal.h"

#include <stdio.h>

static bool same_order(const struct consensus_config *a, const struct consensus_config *b)
{
    bool same = a->count == b->count;
    for (uint32_t i = 0; same && i < a->count; i++) {
        same = a->members[i].id == b->members[i].id;
    }
    return same;
}

static bool may_host(const struct node *n, const struct node_member *m, uint32_t group)
{
    return (layout_group_services(&n->layout, group) & ~layout_node_services(&n->layout, m->services)) == 0 &&
           !m->awaits_zone;
}

static bool same_zone(const struct node_member *a, const struct node_member *b)
{
    return a == b || (a->zone[0] != '\0' && strcmp(a->zone, b->zone) == 0);
}

static uint32_t replicas_in_zone(const struct node *n, uint32_t group, const struct node_member *m)
{
    uint32_t count = 0;
    for (const struct node_member *other = n->opt.members; other < n->opt.members + n->opt.n_members; other++) {
        count += same_zone(m, other) && config_find(&n->groups[group].placement, other->id) >= 0;
    }
    return count;
}

/* Returns true if no zone has two replicas more than another one that has a free node. */
static bool is_spread(const struct node *n, uint32_t group)
{
    uint32_t most = 0, least_free = UINT32_MAX;
    for (const struct node_member *m = n->opt.members; m < n->opt.members + n->opt.n_members; m++) {
        uint32_t count = replicas_in_zone(n, group, m);
        bool is_free = may_host(n, m, group) && config_find(&n->groups[group].placement, m->id) < 0;
        most = count > most ? count : most;
        least_free = is_free && count < least_free ? count : least_free;
    }
    return least_free == UINT32_MAX || most <= least_free + 1;
}

static uint32_t replicas_on(const struct node *n, struct group_span groups, const struct node_member *m)
{
    uint32_t count = 0;
    for (uint32_t g = groups.first; g < groups.first + groups.count; g++) {
        count += config_find(&n->groups[g].placement, m->id) >= 0;
    }
    return count;
}

/* Returns true if members that may host `groups` share a zone. Sets *even to whether all such members differ by at most
 * one replica. */
static bool has_shared_zones(const struct node *n, struct group_span groups, bool *even)
{
    bool shared = false;
    const struct node_member *end = n->opt.members + n->opt.n_members;
    *even = true;
    for (const struct node_member *a = n->opt.members; a < end; a++) {
        for (const struct node_member *b = n->opt.members; b < end; b++) {
            if (a != b && same_zone(a, b) && may_host(n, a, groups.first) && may_host(n, b, groups.first)) {
                shared = true;
                *even = *even && replicas_on(n, groups, a) <= replicas_on(n, groups, b) + 1;
            }
        }
    }
    return shared;
}

/* Returns true if the members that may host `groups` differ by at most one replica and one leader among them. If some
 * share a zone, only the replicas within each zone can be compared. */
static bool is_balanced(const struct node *n, struct group_span groups)
{
    bool even;
    if (has_shared_zones(n, groups, &even)) {
        return even;
    }
    uint32_t least[2] = {UINT32_MAX, UINT32_MAX}, most[2] = {0, 0};
    for (const struct node_member *m = n->opt.members; m < n->opt.members + n->opt.n_members; m++) {
        if (!may_host(n, m, groups.first)) {
            continue;
        }
        uint32_t load[2] = {0, 0};
        for (uint32_t g = groups.first; g < groups.first + groups.count; g++) {
            int position = config_find(&n->groups[g].placement, m->id);
            load[0] += position >= 0;
            load[1] += position == 0;
        }
        for (int i = 0; i < 2; i++) {
            least[i] = load[i] < least[i] ? load[i] : least[i];
            most[i] = load[i] > most[i] ? load[i] : most[i];
        }
    }
    return most[0] - least[0] <= 1 && most[1] - least[1] <= 1;
}

/* Checks that the leader of group 0 has recorded the zone of every running member, and spreads the groups over them. */
static bool zones_settled(const struct sim *s, const struct node *leader, char *why, size_t size)
{
    for (const struct node_member *m = leader->opt.members; m < leader->opt.members + leader->opt.n_members; m++) {
        const struct sim_node *x = m->id <= s->n_nodes ? &s->nodes[m->id - 1] : NULL;
        if (x != NULL && x->up && (m->awaits_zone || strcmp(m->zone, x->opt.zone) != 0)) {
            snprintf(why, size, "the zone of %s is not recorded", m->name);
            return false;
        }
    }
    for (uint32_t g = 0; g < leader->opt.groups; g++) {
        if (!is_spread(leader, g)) {
            snprintf(why, size, "group %u is not spread over the zones", g);
            return false;
        }
    }
    return true;
}

/* Compares node `n` with the leader of group 0. The groups must have moved only if all members are running. */
static bool follows(const struct node *n, const struct node *leader, bool all_up, char *why, size_t size)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct node_group *g = &n->groups[i];
        if (n->placement.version != leader->placement.version ||
            !same_order(&g->placement, &leader->groups[i].placement)) {
            snprintf(why, size, "%s and %s disagree on the placement of group %u", n->name, leader->name, i);
            return false;
        }
        if (all_up && g->leads && !placement_is_reached(g)) {
            snprintf(why, size, "group %u has not reached its placement", i);
            return false;
        }
    }
    return true;
}

uint32_t placement_stalled_learners(const struct sim *s, const struct node *leader, uint32_t group)
{
    const struct node_group *g = &leader->groups[group];
    const struct consensus_config *c = consensus_config_applied(g->consensus);
    uint32_t stalled = 0;
    for (uint32_t i = 0; i < g->placement.count; i++) {
        node_id_t id = g->placement.members[i].id;
        int at = config_find(c, id);
        if (at >= 0 && c->members[at].voter) {
            continue;
        }
        if (at < 0 || id > s->n_nodes || !s->nodes[id - 1].dead_for_good || s->nodes[id - 1].off) {
            return 0;
        }
        stalled++;
    }
    return stalled;
}

bool placement_settled(struct sim *s, char *why, size_t size)
{
    struct consensus_status st;
    const struct sim_node *first = agreement_leader_of(s, 0, &st);
    if (first == NULL) {
        snprintf(why, size, "group 0 has no leader");
        return false;
    }
    const struct node *leader = first->node;
    if (consensus_is_bft(leader->opt.protocol)) {
        return true;
    }
    bool balanced = leader->layout.n_classes > 0 || is_balanced(leader, (struct group_span){0, leader->opt.groups});
    for (uint32_t i = 0; i < leader->layout.n_classes; i++) {
        balanced = balanced && is_balanced(leader, leader->layout.classes[i].groups);
    }
    if (!balanced || placement_record_is_outdated(leader)) {
        snprintf(why, size, "the placement is not %s", balanced ? "recorded" : "balanced");
        return false;
    }
    if (!zones_settled(s, leader, why, size)) {
        return false;
    }
    uint32_t n_up = 0;
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        n_up += s->nodes[i].up && node_is_member(leader, s->nodes[i].opt.self);
    }
    for (const struct sim_node *x = s->nodes; x < s->nodes + s->n_nodes; x++) {
        if (x->up && node_is_member(leader, x->opt.self) &&
            !follows(x->node, leader, n_up == leader->opt.n_members, why, size)) {
            return false;
        }
    }
    return true;
}
