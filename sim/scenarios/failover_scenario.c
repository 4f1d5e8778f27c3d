/* Measures how long one failed node pauses the cache, in virtual time. The run has default lease and election settings,
 * a fast network and no other fault. All checkers stay on, so a stale read fails it. */
#include "sim_cache.h"

enum { OUTAGE_US = 4000000, DEFAULT_LEASE_MS = 2000, DEFAULT_SHORT_LEASE_MS = 400, LATENCY_US = 200, SYNC_US = 1000 };

void failover_shape(struct sim *s)
{
    if (s->o.failover == FAILOVER_NONE) {
        return;
    }
    s->latency_us_min = s->latency_us_mean = LATENCY_US;
    s->disk_us_min = s->disk_us_mean = SYNC_US;
    s->cache->back = false;
    s->cache->lease_ms = DEFAULT_LEASE_MS;
    s->cache->short_lease_ms = DEFAULT_SHORT_LEASE_MS;
}

uint64_t failover_begin(struct sim *s)
{
    struct consensus_status status;
    const struct sim_node *leader = agreement_leader_of(s, 0, &status);
    syn_assert(leader != NULL);
    struct sim_node *victim = &s->nodes[(leader->index + !s->o.failover_of_leader) % s->n_nodes];
    uint64_t until_us = s->now_us + OUTAGE_US;
    s->failover_node = victim->index;
    switch (s->o.failover) {
    case FAILOVER_KILL:
        victim->starting = true; /* This keeps it down until the heal. */
        sim_node_die(s, victim, DEATH_PROCESS);
        break;
    case FAILOVER_FREEZE:
        sim_node_pause(s, victim, OUTAGE_US);
        break;
    case FAILOVER_CUT:
        for (uint32_t i = 0; i < s->n_nodes; i++) {
            s->cut_until[i][victim->index] = s->cut_until[victim->index][i] = i != victim->index ? until_us : 0;
        }
        break;
    case FAILOVER_NONE:
        SYN_UNREACHABLE();
    }
    return until_us;
}

void failover_end(struct sim *s)
{
    for (uint64_t i = 1; i < s->n_ops; i++) {
        const struct sim_op *op = &s->ops[i];
        uint64_t end_us = op->status == OP_PENDING ? s->now_us : op->return_us;
        if (op->kind == OP_CACHE && op->node != s->failover_node && end_us + OUTAGE_US > s->now_us &&
            end_us > op->call_us + s->r->pause_us) {
            s->r->pause_us = end_us - op->call_us;
        }
    }
}
