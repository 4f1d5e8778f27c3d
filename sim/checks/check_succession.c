/* Implements check_succession.h. */
#include "checks/check_succession.h"

#include "nodes/base_node/members.h"
#include "nodes/cache_node/coherence/cacher_internal.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/node_state.h"

struct succession_mark succession_mark(const struct sim_node *n)
{
    struct succession_mark mark = {.members_version = n->node->members_version};
    for (const struct node_group *g = n->node->groups; g < n->node->groups + n->node->opt.groups; g++) {
        mark.handover_ms = g->handover_ms > mark.handover_ms ? g->handover_ms : mark.handover_ms;
    }
    return mark;
}

void succession_check_step(struct sim *s, const struct sim_node *n, struct succession_mark before)
{
    for (const struct node_group *g = n->node->groups; g < n->node->groups + n->node->opt.groups; g++) {
        if (g->handover_ms <= before.handover_ms || !g->hosted || n->node->members_version != before.members_version) {
            continue;
        }
        struct consensus_status status;
        consensus_status(g->consensus, &status);
        if (status.transferring_to != 0 && !node_is_member(n->node, status.transferring_to)) {
            sim_fail(s, "R18: n%u hands group %u to the removed n%u", n->index + 1, g->id, status.transferring_to);
        }
    }
}

static bool is_holder(const struct node_group *g, const struct sim_node *n)
{
    node_id_t holders[CACHE_HOLDERS_MAX];
    uint32_t count = cache_sm_holders(cache_machine(g), holders);
    bool found = false;
    for (uint32_t i = 0; i < count; i++) {
        found |= holders[i] == n->opt.self;
    }
    return found;
}

void succession_check_holders(struct sim *s, const struct sim_node *n)
{
    for (const struct node_group *g = n->node->groups; g < n->node->groups + n->node->opt.groups; g++) {
        if (!group_is_primary(g) || group_cache(g)->home == NULL) {
            continue;
        }
        for (const struct sim_node *other = s->nodes; other < s->nodes + s->n_nodes; other++) {
            if (!other->up || g->id >= other->node->opt.groups) {
                continue;
            }
            const struct cacher_group *lease = &cache_here(other->node)->cacher->groups[g->id];
            if (lease->epoch <= g->term && lease->lease_end_ms > sim_node_mono_ms(s, other) && !is_holder(g, other)) {
                sim_fail(s, "MC18: n%u has a lease in group %u, but is no holder", other->index + 1, g->id);
            }
        }
    }
}

void succession_check_forgotten(struct sim *s, const struct sim_node *absent)
{
    for (uint32_t group = 0; group < s->n_groups; group++) {
        struct consensus_status status;
        const struct sim_node *leader = agreement_leader_of(s, group, &status);
        if (leader != NULL && is_holder(&leader->node->groups[group], absent)) {
            sim_fail(s, "MC18: the next leader of group %u would wait for n%u again", group, absent->index + 1);
        }
    }
}
