/* Measures how long one failed node pauses the cache, in virtual time. The run has default lease and election settings,
 * a fast network and no other fault. All checkers stay on, so a stale read fails it.
 *
 * The run also fails if a node whose disk hangs keeps a leadership for 5 s, or if any moves while all disks are slow.
 */
#include "sim_cache.h"

#include "checks/check_succession.h"
#include "nodes/base_node/replica/disk_health.h"

enum { OUTAGE_US = 4000000, DEFAULT_LEASE_MS = 2000, DEFAULT_SHORT_LEASE_MS = 400, LATENCY_US = 200, SYNC_US = 1000 };
enum { HANDOVER_US = 5000000, HANG_US = 7000000, SLOW_SYNC_US = 2500000, SLOW_DISKS_US = 20000000 };

static uint64_t sum_of_terms(struct sim *s)
{
    uint64_t sum = 0;
    for (uint32_t group = 0; group < s->n_groups; group++) {
        struct consensus_status status;
        sum += agreement_leader_of(s, group, &status) != NULL ? status.term : 0;
    }
    return sum;
}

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
        for (uint32_t i = 0; i < SIM_NODES_MAX; i++) {
            s->cut_until[i][victim->index] = s->cut_until[victim->index][i] = i != victim->index ? until_us : 0;
        }
        break;
    case FAILOVER_DISK_HANG:
        victim->disk_hangs_until_us = s->now_us + HANG_US;
        return s->now_us + HANDOVER_US;
    case FAILOVER_ALL_DISKS_SLOW:
        s->failover_terms = sum_of_terms(s);
        s->disk_us_min = SLOW_SYNC_US;
        return s->now_us + SLOW_DISKS_US;
    case FAILOVER_NONE:
        SYN_UNREACHABLE();
    }
    return until_us;
}

static void check_hung_disk(struct sim *s)
{
    const struct sim_node *victim = &s->nodes[s->failover_node];
    if (!disk_is_stalled(victim->node) || node_is_ready(victim->node)) {
        sim_fail(s, "n%u does not report that its disk hangs", victim->index + 1);
    }
    for (uint32_t group = 0; group < s->n_groups; group++) {
        struct consensus_status status;
        const struct sim_node *leader = agreement_leader_of(s, group, &status);
        if (leader == NULL || status.leader == victim->opt.self) {
            sim_fail(s, "group %u has no other leader 5 s after the disk of n%u hung", group, victim->index + 1);
        }
    }
}

void failover_end(struct sim *s)
{
    if (s->o.failover == FAILOVER_DISK_HANG) {
        check_hung_disk(s);
    } else if (s->o.failover == FAILOVER_ALL_DISKS_SLOW) {
        s->disk_us_min = SYNC_US;
        if (sum_of_terms(s) != s->failover_terms) {
            sim_fail(s, "a leadership moved although all disks were equally slow");
        }
    } else if (s->o.failover != FAILOVER_NONE) {
        succession_check_forgotten(s, &s->nodes[s->failover_node]);
    }
    for (uint64_t i = 1; i < s->n_ops; i++) {
        const struct sim_op *op = &s->ops[i];
        uint64_t end_us = op->status == OP_PENDING ? s->now_us : op->return_us;
        bool has_failed = op->kind == OP_CACHE && (op->status == OP_UNKNOWN || op->status == OP_NOT_DONE);
        if (s->nodes[op->node].opt.is_gateway && has_failed && end_us + OUTAGE_US > s->now_us) {
            sim_fail(s, "GW-unnoticed: op %llu failed at gateway n%u", (unsigned long long)i, op->node + 1);
        }
        if (op->kind == OP_CACHE && op->node != s->failover_node && end_us + OUTAGE_US > s->now_us &&
            end_us > op->call_us + s->r->pause_us) {
            s->r->pause_us = end_us - op->call_us;
        }
    }
}
