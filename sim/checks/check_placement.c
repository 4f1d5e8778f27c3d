/* Checks that the members agree on the placement after all faults and changes, and that it is balanced. */
#include "checks/check_placement.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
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

/* Returns true if the members that may host `groups` differ by at most one replica and one leader among them. */
static bool is_balanced(const struct node *n, struct group_span groups)
{
    uint32_t services = layout_group_services(&n->layout, groups.first);
    uint32_t least[2] = {UINT32_MAX, UINT32_MAX}, most[2] = {0, 0};
    for (const struct node_member *m = n->opt.members; m < n->opt.members + n->opt.n_members; m++) {
        if ((services & ~layout_node_services(&n->layout, m->services)) != 0) {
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
    if (consensus_is_bft(leader->opt.protocol) || leader->cluster_version < FEATURE_ENGINE) {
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
