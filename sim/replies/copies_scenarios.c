/* The scenarios in which gateways keep copies (scenarios.h, copies_scenarios.h). copies_clients.c judges the replies.
 *
 * GC-hits: gateways answer reads from their copies.
 * GC-delay: a silent gateway delays a write by at most 200 ms, and locks and other Raft groups not at all.
 * GC-failover: a new leader waits no longer with copies than without, apart from one round trip in a transfer,
 *   and the documented wait of a former leader that has just restarted.
 * GC4: no read waits for a lease.
 * GC6: a stopping gateway delays nothing. */
#include "replies/copies_scenarios.h"

#include "replies/copies_clients.h"
#include "replies/scenarios.h"
#include "scenarios/gateways_scenario.h"

#include "nodes/cache_node/cache_sim_probes.h"
#include "nodes/doors/http/serving.h"
#include "utils/hash.h"

#include <stdio.h>

/* The first AT_VICTIM connections go to the gateway that will fail. CONTROL, and often AT_MEMBER, go to a member. */
enum { AT_VICTIM = 2, AT_MEMBER = CONTROL - 1 };
enum { LENT_KEY = 1, ROUNDS = 4, DRIFT_PPM = 60000, QUIET_US = 1500 * MS, RECOVERY_US = 20 * SECOND };
enum { STEADY_LATENCY_US = 500, STEADY_SYNC_US = 1000, JITTER_US = 3 * MS, SILENCE_US = 200 * MS };
/* A restarted leader is down for less than 160 ms, withholds its REPORT for 180 ms, and is asked for it every 50 ms. */
enum { DOWN_US = 160 * MS, RESTART_US = (180 + 50) * MS };
/* A read may follow several pipelines, in which each CACHE.LEASE of a missing key needs a commit. */
enum { READ_US = 50 * MS };

enum gateway_fault {
    GATEWAY_FREEZES,
    GATEWAY_DIES,
    GATEWAY_STOPS,
    GATEWAY_IS_DEAF,
    GATEWAY_IS_MUTE,
    GATEWAY_LOSES_LEADER, /* The other members then relay its link. */
    GATEWAY_LAGS,
    GATEWAY_FAULTS
};

enum leader_fault {
    LEADER_TRANSFERS,
    LEADER_DIES,
    LEADER_FREEZES,
    LEADER_IS_PARTITIONED, /* It keeps only its link to the gateway. */
    LEADER_STOPS,
    LEADER_RESTARTS,
    LEADER_RESTARTS_AFTER_TRANSFER,
    LEADER_FAULTS
};

struct copies_run {
    struct copies_clients clients;
    struct episode *episode;
    uint32_t group;                       /* the group of LENT_KEY */
    struct sim_node *gateway, *leader;    /* Faults strike these. */
    uint32_t spared;                      /* the member of CONTROL */
    uint64_t stopped_life[SIM_NODES_MAX]; /* The life in which each process was last asked to stop. */
};

/* --- The shape of a run */

static bool is_scenario(const struct sim *s)
{
    return s->o.copies && s->o.scenario != NULL;
}

static bool is_steady(const struct sim *s)
{
    return s->o.scenario == sim_scenario_named("gateway-delays");
}

/* Returns a number below `n` that depends only on the seed and on `what`. */
static uint64_t choice(const struct sim *s, char what, uint64_t n)
{
    return hash_u64(s->o.seed << 8 ^ (uint8_t)what) % n;
}

static bool has_drift(const struct sim *s)
{
    return is_scenario(s) && !is_steady(s) && choice(s, 'd', 2) == 0;
}

void copies_shape(struct sim *s)
{
    /* With the usual number of faults, a gateway would hardly ever get a copy. */
    for (uint32_t f = 0; s->o.copies && !is_scenario(s) && f < FAULT_COUNT; f++) {
        s->on[f] &= (s->o.faults_on >> f & 1) || prng_below(&s->prng, 3) == 0;
    }
    if (!is_scenario(s)) {
        return;
    }
    s->n_gateways += s->n_gateways == 1;
    s->n_clients = 0; /* Locks allow less drift than the cache. */
    if (is_steady(s)) {
        s->n_groups += s->n_groups == 1;
        s->on[FAULT_OP_SNAPSHOT] = false;
        s->latency_us_min = STEADY_LATENCY_US;
        s->disk_us_min = STEADY_SYNC_US;
        s->latency_us_mean = s->disk_us_mean = 0;
    }
}

void copies_bounds(struct sim *s)
{
    if (s->o.copies && !is_steady(s) && choice(s, 's', 4) == 0) {
        s->bounds.max[BOUND_GATEWAY_SLOTS] = 1 + choice(s, 'n', 2);
    }
}

void copies_options(const struct sim *s, struct node_options *o)
{
    if (!is_scenario(s)) {
        return;
    }
    o->cache_lease_ms = is_steady(s) ? 2000 : 500U << choice(s, 'l', 3);
    o->cache_short_lease_ms = o->cache_lease_ms / 5;
    if (!is_steady(s)) {
        o->cache_entries = choice(s, 'e', 4) == 0 ? 3 : o->cache_entries;
        o->cache_directory_keys = choice(s, 'k', 4) == 0 ? 3 * s->n_groups : 0;
    }
}

void copies_drift(struct sim *s, struct sim_node *n)
{
    if (has_drift(s)) {
        /* A slow gateway of a fast leader is the worst case. */
        bool is_slow = prng_chance(&s->prng, n->opt.is_gateway ? 750000 : 250000);
        n->rate_ppm = is_slow ? -DRIFT_PPM : DRIFT_PPM;
    }
}

/* --- Rounds */

/* Returns the home of the run's group that has the highest epoch, or NULL. */
static struct sim_node *find_home(const struct copies_run *r, struct cache_lease_view *best)
{
    struct sim *s = r->episode->sim;
    struct sim_node *home = NULL;
    *best = (struct cache_lease_view){0};
    for (struct sim_node *n = s->nodes; n < s->nodes + s->n_nodes; n++) {
        struct cache_lease_view view = {0};
        if (n->up) {
            node_cache_lease(n->node, r->group, &view);
        }
        if (view.home_epoch > best->home_epoch) {
            *best = view;
            home = n;
        }
    }
    return home;
}

static bool has_recovered(const struct copies_run *r)
{
    const struct sim *s = r->episode->sim;
    struct cache_lease_view view;
    for (uint32_t i = 0; i < sim_processes(s); i++) {
        const struct sim_node *n = &s->nodes[sim_process(s, i)];
        if (!sim_node_listens(n) || !node_can_serve(n->node) || n->busy_until_us > s->now_us ||
            n->life == r->stopped_life[n->index]) {
            return false;
        }
    }
    return find_home(r, &view) != NULL && view.home_is_active;
}

static void await_recovery(struct copies_run *r)
{
    struct episode *e = r->episode;
    for (uint32_t i = 0; i < EPISODE_CONNECTIONS; i++) {
        copies_await(&r->clients, i);
    }
    uint64_t until_us = e->sim->now_us + RECOVERY_US;
    while (!has_recovered(r) && expect(e, e->sim->now_us < until_us, "GW-ready: a node has not recovered")) {
        copies_watch(&r->clients, 10 * MS);
    }
}

static uint32_t random_gateway(struct episode *e)
{
    return sim_process(e->sim, e->sim->n_nodes + episode_draw(e, e->sim->n_gateways));
}

static void set_copies(struct copies_run *r, bool on)
{
    char command[48];
    snprintf(command, sizeof command, "CONFIG SET gateway-copies-db%u %s", r->clients.database, on ? "yes" : "no");
    copies_send(&r->clients, CONTROL, command);
}

/* Chooses the victims, connects the clients, and lets them run until the quiet keys may be lent. */
static bool begin_round(struct copies_run *r, bool has_copies, enum copies_writes writes)
{
    struct episode *e = r->episode;
    struct sim *s = e->sim;
    struct cache_lease_view view;
    await_recovery(r);
    if (!episode_active(e)) {
        return false;
    }
    r->gateway = &s->nodes[random_gateway(e)];
    r->spared = (find_home(r, &view)->index + 1 + episode_draw(e, s->n_nodes - 1)) % s->n_nodes;
    /* A write that also waits for a member's copy could hide that it does not wait for a gateway's. */
    uint32_t first_at_member = is_steady(s) || episode_draw(e, 2) ? AT_MEMBER : CONTROL;
    for (uint32_t i = 0; i < EPISODE_CONNECTIONS; i++) {
        uint32_t gateway = i < AT_VICTIM ? r->gateway->index : random_gateway(e);
        copies_connect(&r->clients, i, i >= first_at_member ? r->spared : gateway);
    }
    if (has_copies) {
        set_copies(r, true);
    }
    copies_run(&r->clients, QUIET_US + episode_draw(e, QUIET_US / 4), writes);
    await_recovery(r);
    r->leader = find_home(r, &view);
    return episode_active(e);
}

static void open_run(struct copies_run *r, struct episode *e, uint32_t database)
{
    *r = (struct copies_run){.episode = e};
    copies_open(&r->clients, e, database);
    r->group = node_cache_group(e->sim->nodes[0].node, slice_str(r->clients.keys[LENT_KEY].stored_name));
}

static void close_run(struct copies_run *r)
{
    const struct sim *s = r->episode->sim;
    await_recovery(r);
    uint64_t hits = s->r->gateway_hits;
    for (uint32_t i = s->n_nodes; i < sim_processes(s) && episode_active(r->episode); i++) {
        hits += node_cache_hits(s->nodes[sim_process(s, i)].node);
    }
    expect(r->episode, hits > 0, "GC-hits: no gateway has answered a read from a copy");
    copies_close(&r->clients);
}

/* --- Faults */

static void cut(struct sim *s, uint32_t from, uint32_t to, uint64_t us, bool clogs)
{
    s->cut_until[from][to] = s->now_us + us;
    s->cut_clogs[from][to] = clogs;
}

static void stop(struct copies_run *r, const struct sim_node *n)
{
    r->stopped_life[n->index] = n->life;
    sim_at(n->sim, n->sim->now_us, SIM_SHUTDOWN, n->index, 0, 0, NULL);
}

/* Closes the connections to the gateway once their writes are done, so that no outcome is unknown. */
static void leave_gateway(struct copies_run *r)
{
    for (uint32_t i = 0; i < CONTROL; i++) {
        if (r->episode->connections[i].client->node == r->gateway->index) {
            copies_await(&r->clients, i);
            copies_disconnect(&r->clients, i);
        }
    }
}

static void fail_gateway(struct copies_run *r, enum gateway_fault fault, uint32_t us)
{
    struct episode *e = r->episode;
    struct sim *s = e->sim;
    uint32_t gateway = r->gateway->index;
    bool clogs = episode_draw(e, 2);
    TRACE(s, "copies: gateway n%u has fault %d for %u ms", gateway + 1, fault, us / MS);
    if (fault == GATEWAY_DIES || fault == GATEWAY_STOPS) {
        leave_gateway(r);
    }
    if (fault == GATEWAY_FREEZES) {
        sim_node_pause(s, r->gateway, us);
    } else if (fault == GATEWAY_DIES) {
        sim_node_die(s, r->gateway, episode_draw(e, 2) ? DEATH_POWER : DEATH_PROCESS);
    } else if (fault == GATEWAY_STOPS) {
        stop(r, r->gateway);
    }
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        bool is_lost = fault == GATEWAY_LOSES_LEADER && i == r->leader->index;
        if (fault == GATEWAY_IS_DEAF || is_lost) {
            cut(s, i, gateway, us, clogs);
        }
        if (fault == GATEWAY_IS_MUTE || is_lost) {
            cut(s, gateway, i, us, clogs);
        }
    }
}

static void transfer(struct copies_run *r)
{
    char command[48];
    uint32_t successor = (r->leader->index + 1) % r->episode->sim->n_nodes;
    snprintf(command, sizeof command, "CLUSTER.TRANSFER %u n%u", r->group, successor + 1);
    copies_send(&r->clients, CONTROL, command);
}

static void kill_leader(struct copies_run *r, uint32_t down_us)
{
    struct sim *s = r->episode->sim;
    r->leader->starting = true; /* This keeps it down until the following event. */
    sim_node_die(s, r->leader, DEATH_PROCESS);
    sim_at(s, s->now_us + down_us, SIM_START, r->leader->index, 0, 0, NULL);
}

static void fail_leader(struct copies_run *r, enum leader_fault fault, uint32_t us)
{
    struct episode *e = r->episode;
    struct sim *s = e->sim;
    uint32_t leader = r->leader->index;
    bool clogs = episode_draw(e, 2);
    TRACE(s, "copies: leader n%u has fault %d for %u ms", leader + 1, fault, us / MS);
    if (fault == LEADER_TRANSFERS || fault == LEADER_RESTARTS_AFTER_TRANSFER) {
        transfer(r);
    }
    if (fault == LEADER_RESTARTS_AFTER_TRANSFER) {
        copies_await(&r->clients, CONTROL);
    }
    if (fault == LEADER_DIES) {
        kill_leader(r, us);
    } else if (fault == LEADER_RESTARTS || fault == LEADER_RESTARTS_AFTER_TRANSFER) {
        kill_leader(
            r, 1 + (is_steady(s) ? (uint32_t)choice(s, 'r', DOWN_US) : episode_draw(e, DOWN_US >> episode_draw(e, 6))));
    } else if (fault == LEADER_FREEZES) {
        sim_node_pause(s, r->leader, us);
    } else if (fault == LEADER_STOPS) {
        stop(r, r->leader);
    }
    for (uint32_t i = 0; i < s->n_nodes && fault == LEADER_IS_PARTITIONED; i++) {
        if (i != leader) {
            cut(s, i, leader, us, clogs);
            cut(s, leader, i, us, clogs);
            cut(s, i, r->gateway->index, us, clogs);
            cut(s, r->gateway->index, i, us, clogs);
        }
    }
}

/* Delays what the leader sends to the gateway again and again, mostly for less than a lease. */
static void run_with_lag(struct copies_run *r, uint32_t us)
{
    struct episode *e = r->episode;
    for (uint64_t until_us = e->sim->now_us + us; episode_active(e) && e->sim->now_us < until_us;) {
        uint32_t lag_us = episode_draw(e, 150 * MS);
        cut(e->sim, r->leader->index, r->gateway->index, lag_us, true);
        copies_run(&r->clients, lag_us + episode_draw(e, 20 * MS), WRITES_ALL);
    }
}

/* A round has a fault of the gateway, one of the leader, or both. */
static void run_faults(struct copies_run *r)
{
    struct episode *e = r->episode;
    uint32_t us = 100 * MS + episode_draw(e, (4 * SECOND) >> episode_draw(e, 4)), victims = episode_draw(e, 4);
    enum gateway_fault fault = victims != 0 ? episode_draw(e, GATEWAY_FAULTS) : GATEWAY_FAULTS;
    copies_run(&r->clients, episode_draw(e, 50 * MS), WRITES_HOT);
    if (episode_draw(e, 8) == 0) {
        set_copies(r, false);
    }
    fail_gateway(r, fault, us);
    if (victims != 1 && r->leader->index != r->spared) {
        fail_leader(r, episode_draw(e, LEADER_FAULTS), us);
    }
    /* A write finds the gateway's lease either valid or expired. */
    copies_run(&r->clients, episode_draw(e, 2) * episode_draw(e, 2 * SILENCE_US), WRITES_HOT);
    if (fault == GATEWAY_LAGS) {
        run_with_lag(r, us);
    } else {
        copies_run(&r->clients, episode_draw(e, us), WRITES_ALL);
        copies_run(&r->clients, us, WRITES_HOT);
    }
}

void scenario_gateway_copies(struct episode *e)
{
    struct copies_run r;
    open_run(&r, e, episode_draw(e, 2));
    for (uint32_t round = 0; round < ROUNDS && begin_round(&r, true, WRITES_HOT); round++) {
        run_faults(&r);
    }
    close_run(&r);
}

/* --- Delays */

struct delays {
    uint64_t write_us, lock_us, other_group_us;
};

/* Judges the reads at gateways since their connections were opened. */
static void check_read_times(struct copies_run *r)
{
    await_recovery(r);
    for (uint32_t i = 0; i < AT_MEMBER; i++) {
        uint64_t took_us = r->clients.clients[i].slowest_read_us;
        expect(r->episode, took_us <= READ_US, "GC4: a read of connection %u took %" PRIu64 " us", i, took_us);
    }
}

/* Begins a round in which the gateway has a copy of LENT_KEY, if copies are on. */
static bool begin_steady_round(struct copies_run *r, bool has_copies)
{
    struct episode *e = r->episode;
    if (!begin_round(r, has_copies, WRITES_NONE)) {
        return false;
    }
    uint64_t until_us = e->sim->now_us + PATIENCE_US;
    while (has_copies && !copies_is_lent(&r->clients, r->gateway, LENT_KEY) &&
           expect(e, e->sim->now_us < until_us, "GC-hits: a quiet key is not lent")) {
        copies_run(&r->clients, 100 * MS, WRITES_NONE);
    }
    check_read_times(r);
    return episode_active(e);
}

static uint64_t time_command(struct copies_run *r, const char *command)
{
    copies_send(&r->clients, AT_MEMBER, command);
    copies_await(&r->clients, AT_MEMBER);
    return r->clients.clients[AT_MEMBER].took_us;
}

/* Writes LENT_KEY. Once that write is committed, it takes a lock in the same group, and writes in another one. */
static struct delays measure_delays(struct copies_run *r)
{
    const struct sim *s = r->episode->sim;
    struct delays d = {0};
    char command[80];
    copies_set(&r->clients, CONTROL, LENT_KEY);
    copies_watch(&r->clients, 10 * MS);
    snprintf(command, sizeof command, "LOCK.ACQUIRE {0}%" PRIu64 " EXCLUSIVE TTL %d", s->now_us, HOUR_MS);
    d.lock_us = time_command(r, command);
    for (uint32_t i = 0; i < 100 && d.other_group_us == 0; i++) {
        snprintf(command, sizeof command, "other%u", i);
        if (node_cache_group(s->nodes[r->spared].node, slice_str(command)) != r->group) {
            snprintf(command, sizeof command, "INCR other%u", i);
            d.other_group_us = time_command(r, command);
        }
    }
    copies_await(&r->clients, CONTROL);
    d.write_us = r->clients.clients[CONTROL].took_us;
    return d;
}

static void check_silent_gateway(struct copies_run *r, enum gateway_fault fault)
{
    /* A command goes from the client to a member, the leader and a follower, and back. A write also invalidates. */
    const uint64_t commit_us = 8 * STEADY_LATENCY_US + 2 * STEADY_SYNC_US + JITTER_US;
    struct episode *e = r->episode;
    if (!begin_steady_round(r, true)) {
        return;
    }
    fail_gateway(r, fault, SECOND);
    copies_watch(&r->clients, episode_draw(e, 2) * episode_draw(e, 50 * MS));
    uint64_t until_us = e->sim->now_us + PATIENCE_US;
    bool awaits_exit = fault == GATEWAY_STOPS && episode_draw(e, 4) > 0;
    while (awaits_exit && r->gateway->life == r->stopped_life[r->gateway->index] &&
           expect(e, e->sim->now_us < until_us, "GC6: the gateway does not stop")) {
        copies_watch(&r->clients, MS);
    }
    struct delays d = measure_delays(r);
    TRACE(e->sim, "copies: after fault %d, a write takes %" PRIu64 " us", fault, d.write_us);
    expect(e, d.write_us <= commit_us + (fault == GATEWAY_STOPS ? 0 : SILENCE_US),
           "%s: after fault %d, a write took %" PRIu64 " us", fault == GATEWAY_STOPS ? "GC6" : "GC-delay", fault,
           d.write_us);
    expect(e, d.lock_us <= commit_us && d.other_group_us <= commit_us,
           "GC-delay: a lock took %" PRIu64 " us, and a write in another group %" PRIu64, d.lock_us, d.other_group_us);
    copies_watch(&r->clients, SECOND);
    if (fault == GATEWAY_FREEZES) {
        /* The gateway has made a write wait, so it gets no lease for a while. */
        copies_run(&r->clients, SECOND, WRITES_NONE);
        check_read_times(r);
    }
    copies_watch(&r->clients, 2 * SECOND);
}

/* Returns how long the next leader waits before it accepts writes. An election's own duration is random, so it counts
 * only in a transfer. */
static uint64_t measure_failover(struct copies_run *r, enum leader_fault fault, bool has_copies)
{
    struct episode *e = r->episode;
    struct cache_lease_view old, now;
    if (!begin_steady_round(r, has_copies)) {
        return 0;
    }
    find_home(r, &old);
    uint64_t since_us = e->sim->now_us, until_us = since_us + RECOVERY_US;
    fail_leader(r, fault, 4 * SECOND);
    do {
        copies_watch(&r->clients, 100);
        find_home(r, &now);
        since_us = now.home_epoch <= old.home_epoch && fault != LEADER_TRANSFERS ? e->sim->now_us : since_us;
    } while ((now.home_epoch <= old.home_epoch || !now.home_is_active) &&
             expect(e, e->sim->now_us < until_us, "GC-failover: no leader has become active"));
    uint64_t took_us = e->sim->now_us - since_us;
    copies_watch(&r->clients, fault == LEADER_TRANSFERS ? 0 : 6 * SECOND);
    return took_us;
}

/* Copies must never have been on, because a restarted leader waits even after they were turned off. */
static void check_failover(struct copies_run *r, enum leader_fault fault)
{
    bool restarts = fault == LEADER_RESTARTS || fault == LEADER_RESTARTS_AFTER_TRANSFER;
    uint64_t allowed_us = restarts ? RESTART_US : fault == LEADER_TRANSFERS ? 2 * STEADY_LATENCY_US : 0;
    uint64_t without_us = measure_failover(r, fault, false), with_us = measure_failover(r, fault, true);
    TRACE(r->episode->sim, "copies: failover %d takes %" PRIu64 " us with copies, and %" PRIu64 " without", fault,
          with_us, without_us);
    expect(r->episode, with_us <= without_us + JITTER_US + allowed_us,
           "GC-failover: after fault %d, the wait was %" PRIu64 " us with copies, and %" PRIu64 " without", fault,
           with_us, without_us);
}

void scenario_gateway_delays(struct episode *e)
{
    struct copies_run r;
    uint64_t number = e->sim->o.seed + e->sim->r->episodes;
    open_run(&r, e, 0);
    if (e->sim->r->episodes == 0) {
        check_failover(&r, number % LEADER_FAULTS);
    }
    check_silent_gateway(&r, number % GATEWAY_LAGS);
    close_run(&r);
}
