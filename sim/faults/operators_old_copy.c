/* Simulates an operator who restores a node from an earlier copy of its disk (docs/internals/raft.md, "An old copy").
 *
 * Nodes report the length of their log, in blocks, to their peers, and the cluster detects a restored disk only if the
 * peers know of a longer log. The copy is therefore taken while no write is in progress, and restored only when every
 * peer has recorded on disk that the node wrote more than LONELY_BLOCKS further blocks. The restored node cannot make
 * up that difference in a few starts without reaching a peer. */
#include "faults/operators.h"

#include "nodes/node_state.h"
#include "sim_internal.h"

enum { LONELY_BLOCKS = 50, TRIES_MAX = 50 };

/* A peer that has not met the node since its disk was replaced still has the count of the former disk. */
static bool knows_copied_disk(const struct sim_node *peer, const struct sim_node *n)
{
    const struct node_peer *p = node_peer_of(peer->node, n->index + 1);
    return p != NULL && p->uuid == n->sim->operators->copy_disk;
}

static bool peers_saw_later_writes(const struct sim *s, const struct sim_node *n, bool on_disk)
{
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        const struct sim_node *o = &s->nodes[i];
        if (o != n && !o->off &&
            (!o->up || !knows_copied_disk(o, n) ||
             node_peer_blocks(o->node, n->index + 1, on_disk) <= s->operators->copy_blocks + LONELY_BLOCKS)) {
            return false;
        }
    }
    return sim_others_whole(s, n);
}

bool operators_copy(struct sim *s, struct sim_node *n)
{
    struct operators *w = s->operators;
    if (s->healed || !n->up || n->syncing || n->queue_count > 0) {
        return s->healed;
    }
    if (w->copy != NULL) {
        sim_storage_free(w->copy);
    }
    w->copy = sim_storage_copy(n->disk);
    w->copy_blocks = store_handoff(n->store, STORE_BOTH)->blocks;
    w->copy_disk = n->node->opt.node_uuid;
    sim_storage_crash(w->copy, &w->prng);
    return true;
}

static void start_again(struct sim *s, struct sim_node *n)
{
    n->off = false;
    sim_at(s, s->now_us, SIM_START, n->index, 0, 0, NULL);
}

bool operators_restore(struct sim *s, struct sim_node *n)
{
    struct operators *w = s->operators;
    if (!w->begun) {
        if (s->healed || w->copy == NULL) {
            return true;
        }
        if (n->up && peers_saw_later_writes(s, n, false)) {
            w->begun = n->off = n->starting = true;
            sim_node_die(s, n, DEATH_POWER);
        }
        return false;
    }
    bool known = peers_saw_later_writes(s, n, true);
    if (!known && !s->healed && ++w->tries < TRIES_MAX) {
        return false;
    }
    if (known) {
        sim_storage_free(n->disk);
        n->disk = sim_storage_copy(w->copy);
        n->partial_at_death = true;
        w->restored_node = n->index + 1;
        w->restored_disk = w->copy_disk;
        agreement_check_forget(n);
    } else {
        s->r->acts[SIM_ACT_OLD_COPY]--;
    }
    start_again(s, n);
    return true;
}

bool operators_old_copy_undetected(const struct sim *s, const struct sim_node *except)
{
    const struct operators *w = s->operators;
    if (w->restored_node == 0 || w->restored_node == except->index + 1) {
        return false;
    }
    /* A node takes a new disk ID when it learns that it runs on an old copy. A stopped node cannot be asked. */
    const struct sim_node *n = &s->nodes[w->restored_node - 1];
    return !n->off && !n->dead_for_good && (!n->up || n->node->opt.node_uuid == w->restored_disk);
}
