/* Implements the gateways of a run (gateways_scenario.h). It takes the place of io/startup/gateway_start.c. */
#include "scenarios/gateways_scenario.h"

#include "faults/operators.h"
#include "replies/replies.h"
#include "sim_cache.h"

#include "nodes/base_node/gateways/cluster_description.h"
#include "nodes/base_node/gateways/gateway_role.h"
#include "nodes/cache_node/cache_sim_probes.h"
#include "nodes/node_state.h"
#include "nodes/doors/http/serving.h"
#include "utils/alloc.h"

#include <stdio.h>
#include <stdlib.h>

enum { GATEWAYS_MAX = 4, SHORT_GRACE_MS = 1000, DOWN_US_MEAN = 500000 };

static uint32_t first_gateway(const struct sim *s)
{
    return SIM_NODES_MAX - s->n_gateways;
}

void gateways_shape(struct sim *s)
{
    if (s->o.gateways) {
        s->n_gateways = 1 + (uint32_t)(s->o.seed / 3 % GATEWAYS_MAX);
        s->cache->back = false;
    }
}

void gateways_options(const struct sim *s, struct node_options *o)
{
    /* Reports of subscriptions rely on the order of TCP. Where it is violated, the MAC makes the receiver close the
     * link. */
    bool breaks_order = s->on[FAULT_NET_LOSS] || s->on[FAULT_NET_DUP] || s->on[FAULT_NET_REORDER];
    if (s->n_gateways > 0 && (breaks_order || s->o.seed % 2 == 0)) {
        snprintf(o->gateway.secret, sizeof o->gateway.secret, "the secret of the gateways");
    }
    if (s->n_gateways > 0 && (s->o.failover != FAILOVER_NONE || replies_are_staged(&s->o))) {
        o->cache_memory_bytes = 0; /* No command may fail in such a run. */
    }
}

void gateways_start(struct sim *s)
{
    for (uint32_t i = first_gateway(s); i < SIM_NODES_MAX; i++) {
        sim_node_make(s, i);
        s->nodes[i].opt.is_gateway = true;
        s->nodes[i].member = false;
        sim_at(s, s->now_us + draw_exp(&s->prng, DOWN_US_MEAN), SIM_START, i, 0, 0, NULL);
    }
}

void sim_gateway_boot(struct sim *s, struct sim_node *n)
{
    if (n->up || n->dead_for_good) {
        return;
    }
    start_clocks(s, n);
    struct node_options *o = &n->opt;
    if (n->description.len == 0) {
        o->gateway.description = SLICE_NONE;
        o->gateway.grace_period_ms = SHORT_GRACE_MS;
        snprintf(o->gateway.name, sizeof o->gateway.name, "n%u", n->index + 1);
        operators_options(s, n);
        gateway_set_identity(o, prng_u64(&s->prng) | 1);
    } else if (!gateway_adopt_description(o, buf_slice(&n->description))) {
        sim_fail(s, "gateway n%u cannot read the cluster's description", n->index + 1);
        return;
    }
    o->seed = prng_u64(&s->prng);
    o->sim_checks = prng_chance(&s->prng, 300000);
    n->recovered = (struct store_recovery){.node_uuid = o->node_uuid, .incarnation = o->incarnation};
    n->recovered.groups = xcalloc(o->groups, sizeof *n->recovered.groups);
    n->node = node_new(o, &n->recovered, n->mono_base_ms, WALL_BASE_S * 1000ull);
    n->life++;
    n->up = n->turn_pending = true;
    n->stopping = false;
    n->last_now_ms = n->mono_base_ms;
    n->reported_read_ms = n->timer_at_us = n->busy_until_us = n->slow_cpu_us = 0;
    TRACE(s, "gateway n%u starts to %s", n->index + 1, sim_node_listens(n) ? "serve" : "discover the cluster");
    sim_at(s, s->now_us + 1, SIM_TURN, n->index, 0, 0, NULL);
    if (n->crash_loop > 0 && !s->healed && sim_node_listens(n)) {
        n->crash_loop--;
        n->crash_after_effects = (int64_t)prng_below(&s->prng, 60);
    }
}

void sim_gateway_on_effect(struct sim *s, struct sim_node *n, const struct effect *e)
{
    if (e->type == EF_STOP && e->value == NODE_EXIT_RESTART && !sim_node_listens(n)) {
        buf_append_slice(&n->description, buf_slice(&e->data));
    } else if (e->type == EF_STOP && e->value != 0) {
        sim_fail(s, "GW-exit: gateway n%u exits with code %d", n->index + 1, (int)e->value);
    }
    s->r->gateway_replies += e->type == EF_REPLY;
}

void sim_gateway_died(struct sim *s, struct sim_node *n)
{
    s->r->gateway_hits += node_cache_hits(n->node);
    node_free(n->node);
    n->node = NULL;
    free(n->recovered.groups);
    effects_clear(&n->fx);
    if (n->opt.gateway.description.len > 0) {
        buf_fini(&n->description);
    }
    uint64_t down_us = n->description.len > 0 ? 0 : draw_exp(&s->prng, DOWN_US_MEAN);
    sim_at(s, s->now_us + down_us, SIM_START, n->index, 0, 0, NULL);
}

bool sim_node_listens(const struct sim_node *n)
{
    return n->up && !gateway_is_discovering(n->node);
}

void gateways_heal(struct sim *s)
{
    for (struct sim_node *n = s->nodes + first_gateway(s); n < s->nodes + SIM_NODES_MAX; n++) {
        n->slow_cpu_us = 0;
        n->crash_after_effects = -1;
        if (s->on[FAULT_POWER_NODE] && prng_chance(&s->prng, 300000)) {
            n->dead_for_good = true;
            sim_node_die(s, n, DEATH_POWER);
        }
    }
}

static bool lists_only_lost_nodes(const struct sim *s, const struct sim_node *n)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        uint32_t id = n->opt.members[i].id;
        if (id > s->n_nodes || !s->nodes[id - 1].dead_for_good) {
            return false;
        }
    }
    return true;
}

void gateways_update_lists(struct sim *s)
{
    for (struct sim_node *n = s->nodes + first_gateway(s); n < s->nodes + SIM_NODES_MAX; n++) {
        if (n->up && n->description.len == 0 && lists_only_lost_nodes(s, n)) {
            TRACE(s, "operator: gateway n%u lists only lost nodes, and restarts with the current list", n->index + 1);
            sim_node_die(s, n, DEATH_PROCESS);
            n->opt.n_members = 0; /* operators_options replaces an empty list. */
        }
    }
}

bool gateways_settled(const struct sim *s, char *why, size_t size)
{
    struct consensus_status status;
    const struct sim_node *leader = agreement_leader_of(s, 0, &status);
    if (s->n_gateways == 0) {
        return true;
    }
    uint32_t running = 0;
    for (const struct sim_node *n = s->nodes + first_gateway(s); n < s->nodes + SIM_NODES_MAX; n++) {
        if (!n->dead_for_good && !(sim_node_listens(n) && node_can_serve(n->node))) {
            snprintf(why, size, "GW-ready: gateway n%u has not recovered", n->index + 1);
            return false;
        }
        running += n->up;
    }
    snprintf(why, size, "GW-forgotten: n%u knows other gateways than the %u that run", leader->index + 1, running);
    return leader->node->gateways.by_id.count == running;
}
