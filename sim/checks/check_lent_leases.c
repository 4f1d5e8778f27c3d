/* Implements check_lent_leases.h. A lease counts by what its gateway's clock shows now, even if the gateway is frozen.
 *
 * MC6: the leader that has lent a valid lease still waits for it.
 * GC1: that lease ends before the one of the leader's node, and no leader of a later epoch is active. */
#include "checks/check_lent_leases.h"

#include "scenarios/gateways_scenario.h"

#include "nodes/cache_node/cache_sim_probes.h"
#include "utils/compare.h"

static void note_own_lease(struct sim_node *n, uint32_t group)
{
    struct cache_lease_view own;
    node_cache_lease(n->node, group, &own);
    if (n->longest_lease[group].life != n->life || n->longest_lease[group].epoch != own.epoch) {
        n->longest_lease[group].life = n->life;
        n->longest_lease[group].epoch = own.epoch;
        n->longest_lease[group].end_ms = 0;
    }
    n->longest_lease[group].end_ms = max_u64(n->longest_lease[group].end_ms, own.end_ms);
}

static void check_lease(struct sim *s, const struct sim_node *gateway, uint32_t group,
                        const struct cache_lease_view *lease)
{
    uint64_t epoch = lease->epoch;
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->n_nodes; n++) {
        struct cache_lease_view view = {0};
        if (n->up) {
            node_cache_lease(n->node, group, &view);
        }
        if (view.home_is_active && view.home_epoch > epoch) {
            sim_fail(s, "GC1: n%u is active in group %u while gateway n%u has a lease of an earlier epoch",
                     n->index + 1, group, gateway->index + 1);
        }
        if (view.home_epoch != epoch) {
            continue;
        }
        uint64_t until_ms = node_lent_until_ms(n->node, group, gateway->opt.self);
        if (until_ms <= sim_node_mono_ms(s, n)) {
            sim_fail(s, "MC6: gateway n%u has %u ms left of a lease of group %u for which n%u no longer waits",
                     gateway->index + 1, (uint32_t)(lease->end_ms - sim_node_mono_ms(s, gateway)), group, n->index + 1);
        } else if (n->longest_lease[group].epoch == epoch && until_ms > n->longest_lease[group].end_ms) {
            sim_fail(s, "GC1: n%u has lent gateway n%u a lease of group %u that outlasts its own", n->index + 1,
                     gateway->index + 1, group);
        }
    }
}

void lent_leases_check_step(struct sim *s, struct sim_node *n)
{
    for (uint32_t group = 0; s->o.copies && group < s->n_groups; group++) {
        if (!n->opt.is_gateway) {
            note_own_lease(n, group);
        }
        for (uint32_t i = s->n_nodes; i < sim_processes(s); i++) {
            const struct sim_node *gateway = &s->nodes[sim_process(s, i)];
            struct cache_lease_view lease;
            if (!sim_node_listens(gateway)) {
                continue;
            }
            node_cache_lease(gateway->node, group, &lease);
            if (sim_node_mono_ms(s, gateway) < lease.end_ms) {
                check_lease(s, gateway, group, &lease);
            }
        }
    }
}
