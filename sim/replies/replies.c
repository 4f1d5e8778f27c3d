/* Implements replies.h. The lock workload runs beside the episodes, and carries the faults that are commands. */
#include "replies/replies.h"

#include "faults/operators.h"
#include "replies/greedy_forms.h"
#include "replies/scenarios.h"
#include "scenarios/gateways_scenario.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/http/serving.h"
#include "utils/hash.h"

#include <stdio.h>

enum { START_US = 2 * SECOND, PAUSE_US = 100 * MS, FAULTLESS_LATENCY_US = 2 * MS, FEW_REPLY_BYTES = 30 };

static const struct sim_scenario {
    const char *name;
    void (*run)(struct episode *e);
} SCENARIOS[] = {
    {"topic", scenario_topic},
    {"replay", scenario_replay},
    {"dead-letters", scenario_dead_letters},
    {"receipts", scenario_receipts},
    {"publish-order", scenario_publish_order},
    {"full-replies", scenario_full_replies},
    {"ordered-keys", scenario_ordered_keys},
    {"lock-waiters", scenario_lock_waiters},
    {"restarted-owner", scenario_restarted_owner},
    {"fences", scenario_fences},
    {"pop-order", scenario_pop_order},
    {"stream-reads", scenario_stream_reads},
    {"stream-groups", scenario_stream_groups},
};
enum { SCENARIO_COUNT = sizeof SCENARIOS / sizeof SCENARIOS[0] };

static const struct sim_scenario GREEDY = {"greedy", scenario_greedy};
static const struct sim_scenario JOBS = {"jobs", scenario_jobs};
static const struct sim_scenario LIMITS = {"limits", scenario_limits};
static const struct sim_scenario OUTCOMES = {"outcomes", scenario_outcomes};
static const struct sim_scenario RELEASE_ORDER = {"release-order", scenario_release_order};
static const struct sim_scenario READ_ORDER = {"read-order", scenario_read_order};
static const struct sim_scenario MIXED_ORDER = {"mixed-order", scenario_mixed_order};
static const struct sim_scenario *const ON_REQUEST[] = {&GREEDY,        &JOBS,       &LIMITS,     &OUTCOMES,
                                                        &RELEASE_ORDER, &READ_ORDER, &MIXED_ORDER};

static const struct staged_scenario {
    struct sim_scenario scenario;
    uint32_t request_timeout_ms;
} STAGED[] = {
    {{"gateway-tracking", scenario_gateway_tracking}, 30000}, {{"gateway-link", scenario_gateway_link}, 3000},
    {{"gateway-members", scenario_gateway_members}, 3000},    {{"gateway-outage", scenario_gateway_outage}, 30000},
    {{"gateway-timers", scenario_gateway_timers}, 3000},      {{"gateway-waiters", scenario_gateway_waiters}, 5000},
    {{"gateway-copies", scenario_gateway_copies}, 30000},     {{"gateway-delays", scenario_gateway_delays}, 30000},
};

static const struct staged_scenario *staged_named(const char *name)
{
    for (size_t i = 0; i < sizeof STAGED / sizeof STAGED[0]; i++) {
        if (strcmp(name, STAGED[i].scenario.name) == 0) {
            return &STAGED[i];
        }
    }
    return NULL;
}

bool replies_are_staged(const struct sim_options *o)
{
    return o->scenario != NULL && staged_named(o->scenario->name) != NULL;
}

bool replies_are_greedy(const struct sim_options *o)
{
    return o->scenario == &GREEDY;
}

const char *replies_complete_options(struct sim_options *o)
{
    if (!replies_are_staged(o)) {
        return NULL;
    }
    o->gateways = o->ample = o->acts_given = true;
    o->copies = o->scenario->run == scenario_gateway_copies || o->scenario->run == scenario_gateway_delays;
    o->nodes = o->nodes != 0 ? o->nodes : 3;
    o->faults_off |= ~(UINT64_C(1) << FAULT_OP_SNAPSHOT);
    bool has_other_faults = (o->faults_on & o->faults_off) != 0 || o->acts != 0 || o->recovery;
    if (o->nodes < 3 || o->types || has_other_faults) {
        return "this --scenario needs three nodes or more, and takes no --types, operators or further faults";
    }
    return NULL;
}

const struct sim_scenario *sim_scenario_named(const char *name)
{
    for (uint32_t i = 0; i < SCENARIO_COUNT; i++) {
        if (strcmp(name, SCENARIOS[i].name) == 0) {
            return &SCENARIOS[i];
        }
    }
    for (size_t i = 0; i < sizeof ON_REQUEST / sizeof ON_REQUEST[0]; i++) {
        if (strcmp(name, ON_REQUEST[i]->name) == 0) {
            return ON_REQUEST[i];
        }
    }
    const struct staged_scenario *staged = staged_named(name);
    return staged != NULL ? &staged->scenario : NULL;
}

/* Snapshots do not count as a fault, because no client may notice them. */
static bool has_faults(const struct sim *s)
{
    for (uint32_t f = 0; f < FAULT_COUNT; f++) {
        if (s->on[f] && f != FAULT_OP_SNAPSHOT) {
            return true;
        }
    }
    return s->o.recovery;
}

void replies_shape(struct sim *s)
{
    if (!replies_on(s)) {
        return;
    }
    s->n_clients = s->o.clients != 0 ? s->o.clients : 1;
    /* With the usual number of faults, hardly an episode would get beyond its first commands. */
    bool is_spared = s->o.scenario == &OUTCOMES ? s->o.seed % 3 == 1 : s->o.seed % 2 == 1;
    bool keeps_faults = s->o.scenario == &OUTCOMES
                            ? s->o.seed % 3 == 0
                            : (replies_are_greedy(&s->o) || s->o.scenario == &LIMITS) && s->o.seed % 4 == 0;
    for (uint32_t f = 0; f < FAULT_COUNT && !keeps_faults; f++) {
        s->on[f] &= f == FAULT_OP_SNAPSHOT || (s->o.faults_on >> f & 1) || (!is_spared && prng_below(&s->prng, 3) == 0);
    }
    s->o.acts = is_spared && s->has_node_types ? 0 : s->o.acts;
    s->o.acts_given |= is_spared;
    /* If a fault or an operator filled a disk too, a small database could rightly get FULL. */
    if (replies_are_greedy(&s->o) && greedy_plan_of(s).form->resource == GREEDY_DISK) {
        s->on[FAULT_DISK_FULL] = false;
        s->o.acts_given = true;
        s->o.acts = 0;
    }
    if (!has_faults(s)) {
        s->latency_us_mean %= FAULTLESS_LATENCY_US;
        s->disk_us_mean %= FAULTLESS_LATENCY_US;
    }
}

void replies_bounds(struct sim *s)
{
    static const enum bound CAPACITIES[] = {
        BOUND_LOCKS,   BOUND_WAITERS, BOUND_SHARERS,          BOUND_PENDING, BOUND_DEAD,  BOUND_DELAYED,
        BOUND_ORDERED, BOUND_TOPICS,  BOUND_CONSUMER_MEMBERS, BOUND_PARKED,  BOUND_CHUNKS};
    for (size_t i = 0; replies_on(s) && i < sizeof CAPACITIES / sizeof CAPACITIES[0]; i++) {
        s->bounds.max[CAPACITIES[i]] = BOUNDS_DEFAULT.max[CAPACITIES[i]];
    }
    if (replies_on(s) && (s->o.scenario == NULL || s->o.scenario->run == scenario_restarted_owner)) {
        s->bounds.max[BOUND_SESSIONS] = BOUNDS_DEFAULT.max[BOUND_SESSIONS];
    }
    if (replies_are_greedy(&s->o)) {
        bool floods = greedy_plan_of(s).form->resource == GREEDY_IDS;
        s->bounds.max[BOUND_IDEM_ENTRIES] = floods ? GREEDY_ID_LIMIT : s->bounds.max[BOUND_IDEM_ENTRIES];
        s->bounds.max[BOUND_IDEM_MS] = LIMIT_IDEM_MS;
    }
    /* A pipeline's order is most at risk when batches postpone some of their commands. */
    if ((s->o.scenario == &RELEASE_ORDER || s->o.scenario == &READ_ORDER || s->o.scenario == &MIXED_ORDER) &&
        !s->o.ample && s->o.seed % 3 != 0) {
        s->bounds.max[BOUND_CLIENT_REPLY_BYTES] = 1 + hash_u64(s->o.seed) % FEW_REPLY_BYTES;
    }
    if (replies_are_staged(&s->o)) {
        s->operators->now.request_timeout_ms = staged_named(s->o.scenario->name)->request_timeout_ms;
    }
}

/* The models describe the newest cluster version, but the history of outcomes may begin before an upgrade. Without
 * faults, an episode also expects every node to serve. */
static bool is_ready(const struct episode *e)
{
    const struct sim *s = e->sim;
    for (uint32_t i = 0; e->is_faultless && i < sim_processes(s); i++) {
        const struct sim_node *n = &s->nodes[sim_process(s, i)];
        if (!n->off && (!sim_node_listens(n) || !node_can_serve(n->node))) {
            return false;
        }
    }
    uint32_t version = s->o.scenario == &OUTCOMES && !e->is_faultless ? CLUSTER_VERSION_FLOOR : CLUSTER_VERSION_NEWEST;
    return version_of_all_groups(s) >= version && !s->operators->quiet;
}

void replies_run(struct sim *s)
{
    struct episode e = {.sim = s, .is_faultless = !has_faults(s) && !s->operators->any && s->byzantine_node == 0};
    prng_init(&e.prng, s->o.seed ^ 0x7265706c696573);
    uint32_t number = episode_draw(&e, SCENARIO_COUNT);
    sim_run_until(s, START_US);
    while (!s->failed && s->now_us - s->slept_us < (uint64_t)s->o.seconds * SECOND) {
        if (is_ready(&e)) {
            const struct sim_scenario *scenario =
                s->o.scenario != NULL ? s->o.scenario : &SCENARIOS[number % SCENARIO_COUNT];
            snprintf(e.name, sizeof e.name, "%s%u", scenario->name, number++);
            episode_open(&e);
            scenario->run(&e);
            episode_close(&e);
            s->r->episodes++;
            s->r->episodes_abandoned += e.is_abandoned;
            if (scenario == &GREEDY) {
                return;
            }
        }
        sim_run_until(s, s->now_us + PAUSE_US);
    }
}
