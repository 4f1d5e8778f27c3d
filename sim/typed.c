/* Clusters whose nodes have a NODE_TYPE each, which a rolling restart may change, and which newcomers bring along.
 *
 * Some groups are on one node alone then, so nobody loses a disk or leaves, and all are there in the end. */
#include "sim_internal.h"

#include "nodes/base_node/served.h"

#include <stdio.h>

enum { TYPED_SEEDS = 16 };

/* Types have dice of their own: the other seeds run as if there were none. */
static void draw(struct sim *s)
{
    struct prng g;
    uint32_t all = served_everything(), some = 0;
    prng_init(&g, s->o.seed ^ 0x74797065);
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++) {
        s->serves[i] = (uint32_t)prng_range(&g, 1, all);
        some |= i < s->n_nodes ? s->serves[i] : 0;
    }
    s->serves[prng_below(&g, s->n_nodes)] |= all & ~some; /* clients ask for everything */
}

void typed_shape(struct sim *s)
{
    static const uint32_t acts = 1u << SIM_ACT_SETTINGS | 1u << SIM_ACT_FACTOR | 1u << SIM_ACT_ADD |
                                 1u << SIM_ACT_GROW | 1u << SIM_ACT_OLD_LISTS | 1u << SIM_ACT_SUSPEND |
                                 1u << SIM_ACT_NIGHT | 1u << SIM_ACT_SLEEP;
    s->typed = !consensus_doubts(s->o.protocol) && s->n_nodes > 1 && s->o.diverge == DIVERGE_NOBODY &&
               (s->o.types || (s->o.seed % TYPED_SEEDS == 5 && s->o.nodes == 0 && s->o.groups == 0 && !s->o.lite));
    if (!s->typed) {
        return;
    }
    draw(s);
    s->founders = s->n_nodes;
    s->n_groups = s->n_groups < 3 ? 3 : s->n_groups;
    s->o.faults_off |=
        1ull << FAULT_WIPE | 1ull << FAULT_DISK_FLIP | 1ull << FAULT_OP_REMOVE | 1ull << FAULT_OP_UPGRADE;
    s->o.acts = s->o.acts_given ? s->o.acts & acts : acts;
    s->o.acts_given = true;
}

void typed_options(const struct sim *s, struct sim_node *n)
{
    n->opt.serves = s->typed ? s->serves[n->index] : 0;
}

void typed_changes(const struct sim *s, struct sim_node *n, struct prng *g)
{
    if (s->typed) {
        n->opt.serves = (uint32_t)prng_range(g, 1, served_everything());
    }
}

/* Who knows what each node serves: what a node wishes to be is granted or not. NULL: nobody now. */
static const struct node *knower(const struct sim *s)
{
    struct consensus_status st;
    const struct sim_node *n = s->typed ? agreement_leader_of(s, 0, &st) : NULL;
    return n != NULL ? n->node : NULL;
}

static struct served division(const struct sim *s)
{
    struct serving_node nodes[SIM_NODES_MAX] = {0};
    struct served served;
    for (uint32_t i = 0; i < s->founders; i++) {
        nodes[i] = (struct serving_node){.id = i + 1, .serves = s->serves[i]};
    }
    served_divide(nodes, s->founders, s->n_groups, &served);
    return served;
}

uint32_t typed_replicas(const struct sim *s, uint32_t group, uint32_t factor)
{
    const struct node *knows = knower(s);
    struct served served = division(s);
    uint32_t able = 0;
    for (uint32_t i = 0; i < s->n_nodes && knows != NULL; i++) {
        able += s->nodes[i].member && (served_in(&served, group) & ~node_serves(knows, i + 1)) == 0;
    }
    return able < factor ? able : factor;
}

/* What all members but this one serve. */
static uint32_t served_without(const struct sim *s, const struct node *knows, const struct served *served,
                               uint32_t node)
{
    uint32_t all = 0;
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        all |= s->nodes[i].member && i != node ? served_by(served, node_serves(knows, i + 1)) : 0;
    }
    return all;
}

bool typed_settled(const struct sim *s, char *why, size_t size)
{
    const struct node *knows = knower(s);
    struct served served = division(s);
    for (uint32_t i = 0; i < s->n_nodes && knows != NULL && served.n_classes > 0; i++) {
        uint32_t now = node_serves(knows, i + 1), wish = s->nodes[i].opt.serves;
        uint32_t lost = served_by(&served, now) & ~served_by(&served, wish) & ~served_without(s, knows, &served, i);
        if (s->nodes[i].member && now != wish && lost == 0) {
            snprintf(why, size, "n%u was started to serve %u, others could do what it did, and it still serves %u",
                     i + 1, wish, now);
            return false;
        }
    }
    return true;
}
