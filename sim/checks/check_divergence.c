/* Checks divergence detection (docs/internals/raft.md, "Comparing replicas"). In an ordinary run, no node may report
 * that it has diverged. With --diverge, one replica's state is altered while clients work. Exactly that node must stop
 * serving, stay stopped after a restart, and serve again once its disk is replaced. */
#include "sim_internal.h"

#include "nodes/lock_manager/lock_sim_probes.h"
#include "nodes/lock_manager/machine/lock_sm.h"

enum {
    PLANT_AT_US = 8000000,
    CAUGHT_WITHIN_US = 4000000,
    /* The delay before the restart, which gives the node time to persist that it has diverged. */
    RESTART_AFTER_US = 1000000,
};

void divergence_shape(struct sim *s)
{
    if (s->o.diverge == DIVERGE_NOBODY) {
        return;
    }
    /* Faults are disabled because they could copy the altered state to a majority, and the comparison would then blame
     * the wrong node. */
    s->o.faults_off = UINT64_MAX;
    s->o.acts_given = true;
    s->o.acts = 0;
    s->n_nodes = s->n_nodes >= 5 ? 5 : 3;
}

bool divergence_is_planted(const struct sim *s, const struct sim_node *n)
{
    return s->planted.node == n->index + 1 && !s->planted.repaired;
}

/* Makes the node's replica of group 0 diverge, if it has the role (leader or follower) that --diverge asks for.
 * Replicas compare a running digest of the results of lock operations, so resetting it has the same effect as an entry
 * that produced a different result here. */
static void plant_divergence(struct sim *s, struct sim_node *n)
{
    const struct consensus *c = node_consensus(n->node, 0);
    struct consensus_status st;
    if (c == NULL) {
        return;
    }
    consensus_status(c, &st);
    struct lock_sm *locks = (struct lock_sm *)(uintptr_t)node_locks(n->node, 0);
    if (st.leader != 0 && st.leads == (s->o.diverge == DIVERGE_LEADER) && lock_sm_digest(locks) != 0) {
        lock_sm_reset_digest(locks);
        s->planted = (struct sim_planted){.node = n->index + 1, .at_us = s->now_us};
        TRACE(s, "n%u gets another state in group 0", n->index + 1);
    }
}

void divergence_check_turn(struct sim *s, struct sim_node *n)
{
    struct sim_planted *p = &s->planted;
    bool declared = node_has_diverged(n->node);
    if (!divergence_is_planted(s, n)) {
        if (declared) {
            sim_fail(s, "n%u has stopped serving as diverged, but its state matches the other replicas", n->index + 1);
        } else if (s->o.diverge != DIVERGE_NOBODY && p->node == 0 && s->now_us >= PLANT_AT_US) {
            plant_divergence(s, n);
        }
    } else if (!declared && (p->caught_us != 0 || s->now_us > p->at_us + CAUGHT_WITHIN_US)) {
        sim_fail(s, "n%u has diverged from the other replicas and still serves", n->index + 1);
    } else if (declared && p->caught_us == 0) {
        p->caught_us = s->now_us;
    } else if (declared && !p->restarted && s->now_us > p->caught_us + RESTART_AFTER_US) {
        p->restarted = true;
        sim_node_die(s, n, DEATH_PROCESS);
    } else if (declared && p->restarted) {
        p->repaired = true;
        sim_node_die(s, n, DEATH_PROCESS);
        sim_node_replace_disk(s, n);
    }
}

void divergence_check_end(struct sim *s)
{
    if (s->o.diverge != DIVERGE_NOBODY && !s->planted.repaired) {
        sim_fail(s, "no divergence was planted and caught: --diverge needs lock work, three replicas and 20 seconds");
    }
}
