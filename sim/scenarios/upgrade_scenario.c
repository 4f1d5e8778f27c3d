/* A rolling upgrade in the middle of a run. In half of the seeds with the fault op_upgrade, the cluster starts with the
 * program of an earlier cluster version, from 6 on. Its nodes are then restarted with the newest program one by one,
 * and CLUSTER.UPGRADE is sent until it has succeeded, while the other faults go on. In the remaining seeds, nodes
 * change their program only when something else restarts them. */
#include "sim_internal.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "utils/hash.h"

enum { STEP_US_MIN = 300000, STEP_US_MAX = 1500000 };

/* The cluster version of PBFT rises by itself, and the streams workload needs FEATURE_STREAM_KEYS. */
static bool is_rolling(const struct sim *s)
{
    return hash_u64(~s->o.seed) % 2 == 0 || consensus_is_bft(s->o.protocol) || streams_on(s);
}

uint32_t upgrade_first_version(const struct sim *s)
{
    if (s->o.upgrade_from != 0) {
        return s->o.upgrade_from;
    }
    uint64_t drawn = hash_u64(~s->o.seed) / 2;
    /* The keyspace workloads need a version that has the command engine. A third of the other seeds start at one too,
     * unless their NODE_TYPEs rule it out. */
    if (keyspace_on(s) || drawn / 2 % 3 == 0) {
        return FEATURE_ENGINE + (uint32_t)(s->o.seed % (CLUSTER_VERSION_NEWEST - FEATURE_ENGINE));
    }
    return is_rolling(s) ? FEATURE_ENGINE - 1 - (uint32_t)(drawn % 2)
                         : CLUSTER_VERSION_FIRST + (uint32_t)(s->o.seed % (FEATURE_ENGINE - CLUSTER_VERSION_FIRST));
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
    bool can_send = c->conn >= 0 && !s->conns[c->conn].subscribes && c->expect_count < SIM_EXPECT_MAX / 2;
    if (can_send && !consensus_is_bft(s->o.protocol)) {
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
