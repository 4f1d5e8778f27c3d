/* Destroys a disk at the worst moment of a removal: just after a leader has appended the entry that leaves two voters.
 * Random crashes rarely fall into that window (docs/internals/raft.md, "Two voters"). */
#include "faults/operators.h"

#include "nodes/base_node/membership/placement.h"

enum { POLLS_MAX = 2000, STRIKE_PPM = 300000 };

static bool is_changing_to_two_voters(const struct sim *s)
{
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->n_nodes; n++) {
        for (uint32_t g = 0; g < s->n_groups && n->up; g++) {
            const struct consensus *c = node_consensus(n->node, g);
            if (c != NULL && config_voters(consensus_config_now(c)) == 2 &&
                config_voters(consensus_config_applied(c)) == 3) {
                return true;
            }
        }
    }
    return false;
}

bool operators_lose_disk(struct sim *s, struct sim_node *n)
{
    struct operators *w = s->operators;
    if (s->healed || ++w->tries > POLLS_MAX) {
        return true;
    }
    w->begun |= is_changing_to_two_voters(s);
    if (!w->begun || !prng_chance(&w->prng, STRIKE_PPM)) {
        return false;
    }
    if (n->up && sim_node_may_lose_disk(s, n)) {
        sim_node_die(s, n, DEATH_POWER);
        sim_node_replace_disk(s, n);
    }
    return true;
}
