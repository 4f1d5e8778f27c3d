/* A rolling upgrade in the middle of a run. With the fault op_upgrade, the nodes start as programs that support only
 * CLUSTER_VERSION_FLOOR. In half of the seeds they are then restarted with the newest program one by one, and
 * CLUSTER.UPGRADE is sent until it has succeeded, while the other faults go on. In the remaining seeds, nodes change
 * their program only when something else restarts them. */
#include "sim_internal.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "utils/hash.h"

enum { STEP_US_MIN = 300000, STEP_US_MAX = 1500000 };

static bool is_rolling(const struct sim *s)
{
    return hash_u64(~s->o.seed) % 2 == 0;
}

bool upgrade_begin(struct sim *s)
{
    if (is_rolling(s) && !s->upgrading) {
        s->upgrading = true;
        fire(s, FAULT_OP_UPGRADE);
        upgrade_step(s);
    }
    return is_rolling(s);
}

static void send_upgrade(struct sim *s)
{
    struct sim_client *c = &s->clients[prng_below(&s->prng, s->n_clients)];
    if (c->conn >= 0 && !s->conns[c->conn].subscribes && c->expect_count < SIM_EXPECT_MAX / 2) {
        uint64_t op = op_new(s, c, OP_ADMIN, 0);
        s->ops[op].lock_id = FAULT_OP_UPGRADE;
        op_send(s, c, op);
    }
}

void upgrade_step(struct sim *s)
{
    const struct sim_node *old = NULL;
    bool done = false;
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        const struct sim_node *n = &s->nodes[i];
        old = n->up && n->opt.version_max < CLUSTER_VERSION_NEWEST ? n : old;
        done |= n->up && node_cluster_version(n->node) == CLUSTER_VERSION_NEWEST;
    }
    if (s->healed || done) {
        s->r->upgrades += !s->healed && s->ran_old_version;
        return;
    }
    s->ran_old_version = true;
    if (old != NULL) {
        sim_at(s, s->now_us, SIM_SHUTDOWN, old->index, 0, 0, NULL);
    } else {
        send_upgrade(s);
    }
    sim_at(s, s->now_us + prng_range(&s->prng, STEP_US_MIN, STEP_US_MAX), SIM_FAULT_END, 0, FAULT_OP_UPGRADE, 0, NULL);
}
