/* Chooses the unwell node and keeps its fault going (unwell.h). */
#include "unwell/unwell.h"

#include "sim_cache.h"
#include "sim_queue.h"
#include "unwell/probes.h"

#include "nodes/node_state.h"
#include "utils/alloc.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    MS = 1000,
    SECOND = 1000 * MS,
    SETTLED_US = 6 * SECOND, /* By then the leaderships have moved to their preferred nodes. */
    SECONDS_MIN = 20,
    VARIANTS = 4,
    LATENCY_US = 200,
    SYNC_US = 500,
    DEFAULT_LEASE_MS = 2000,
    DEFAULT_SHORT_LEASE_MS = 400,
    RETRANSMISSION_US = 200 * MS, /* Linux's lowest retransmission timeout. */
    STAGE_US = 3 * SECOND,        /* The length of each stage of tempt_former_disk. */
    DAY_MS = 86400000,
};

#define NEVER (UINT64_MAX / 2)

static uint64_t by_strength(const struct unwell *u, uint64_t mildest, uint64_t worst)
{
    return mildest + (worst - mildest) * u->strength / 100;
}

static struct sim_node *peer_of(struct sim *s, uint32_t distance)
{
    return &s->nodes[(s->unwell->node->index + distance) % s->n_nodes];
}

/* Ends the node's process, and keeps it down until it is started explicitly. */
static void switch_off(struct sim *s, struct sim_node *n, enum death how)
{
    n->starting = true;
    sim_node_die(s, n, how);
}

/* Reports, as the server's loop does, that the node has had a processor for a tenth of the time in which it worked. */
static void measure_usage(const struct sim *s, struct unwell *u)
{
    uint64_t elapsed_ms = (s->now_us - u->measured_us) / MS, working_ms = u->working_us / MS;
    if (elapsed_ms >= BUSY_USAGE_MS && u->node->up) {
        node_usage_measured(u->node->node, (struct busy_usage){elapsed_ms, working_ms, working_ms / 10});
        u->measured_us = s->now_us;
        u->working_us = 0;
    }
}

/* --- The faults. Each function acts once, and returns the time until it acts again. */

/* A throttled process is stopped for most of each period. If an iteration of its loop spans several periods, its
 * monitor thread sends BUSY frames. Between two iterations it reads all that has arrived. */
static uint64_t slow_cpu(struct sim *s, struct unwell *u)
{
    struct sim_node *n = u->node;
    uint64_t period_us = by_strength(u, 50 * MS, 100 * MS);
    if (n->long_step.running || n->long_step.left_us > 0 || n->inbox_count > 0) {
        return UNWELL_TICK_US;
    }
    measure_usage(s, u);
    switch (u->variant) {
    case 0:
        n->long_step.left_us = prng_range(&u->prng, 250 * MS, by_strength(u, 400 * MS, 1500 * MS));
        break;
    case 1:
        n->long_step.left_us = prng_range(&u->prng, 50 * MS, 175 * MS);
        break;
    case 2: /* Each iteration has to apply what was committed during the previous one. */
        n->long_step.left_us = 250 * MS + (s->now_us - u->onset_us) / 3;
        break;
    default: /* It is stopped while it waits for input, which shows only in the late checks of its monitor thread. */
        u->working_us += n->up ? period_us * 9 / 10 - node_busy_interval_ms(n->node) * MS : 0;
        sim_node_pause(s, n, period_us * 9 / 10);
        return period_us;
    }
    u->working_us += n->long_step.left_us;
    return n->long_step.left_us;
}

/* In the odd variants another program takes whatever space the node frees. */
static uint64_t full_disk(struct sim *s, struct unwell *u)
{
    (void)s;
    uint64_t room = u->variant < 2 ? 1 : by_strength(u, 4096, 400000);
    sim_storage_limit(u->node->disk, sim_storage_bytes(u->node->disk) + room);
    return u->variant % 2 == 1 ? 50 * MS : NEVER;
}

static uint64_t slow_disk(struct sim *s, struct unwell *u)
{
    switch (u->variant) {
    case 0:
        u->node->slow_sync_us = by_strength(u, 50 * MS, 400 * MS);
        return NEVER;
    case 1:
        u->node->slow_sync_us = by_strength(u, 400 * MS, 3 * SECOND);
        return NEVER;
    case 2:
        u->node->disk_hangs_until_us = s->now_us + by_strength(u, SECOND, 4 * SECOND);
        return u->node->disk_hangs_until_us - s->now_us + prng_below(&u->prng, SECOND);
    default:
        u->node->disk_hangs_until_us = u->end_us;
        return NEVER;
    }
}

/* The variants 0 and 1 of a network fault affect all links of the node, and the others only one. */
static bool affects_link(const struct sim *s, const struct unwell *u, uint32_t distance)
{
    return u->variant < 2 || distance == 1 + u->strength % (s->n_nodes - 1);
}

static uint64_t lossy_link(struct sim *s, struct unwell *u)
{
    uint64_t ppm = u->variant % 2 == 0 ? by_strength(u, 10000, 100000) : by_strength(u, 100000, 300000);
    for (uint32_t distance = 1; distance < s->n_nodes; distance++) {
        u->loss_ppm[peer_of(s, distance)->index] = affects_link(s, u, distance) ? (uint32_t)ppm : 0;
    }
    return NEVER;
}

static uint64_t one_way_link(struct sim *s, struct unwell *u)
{
    for (uint32_t distance = 1; distance < s->n_nodes; distance++) {
        uint32_t ends[] = {u->node->index, peer_of(s, distance)->index}, from = u->variant % 2;
        s->cut_until[ends[from]][ends[1 - from]] = affects_link(s, u, distance) ? NEVER : 0;
    }
    return NEVER;
}

static uint64_t crash_loop(struct sim *s, struct unwell *u)
{
    if (u->node->up) {
        switch_off(s, u->node, u->variant % 2 == 0 ? DEATH_PROCESS : DEATH_POWER);
        return prng_range(&u->prng, 10 * MS, 500 * MS);
    }
    sim_node_start(s, u->node);
    uint64_t life_us = u->variant < 2 ? by_strength(u, 100 * MS, 1500 * MS) : by_strength(u, 2 * SECOND, 6 * SECOND);
    return prng_range(&u->prng, life_us / 2, life_us);
}

static uint64_t wrong_clock(struct sim *s, struct unwell *u)
{
    int64_t sign = u->strength % 2 == 0 ? 1 : -1;
    s->wrong_clocks |= UINT64_C(1) << u->node->index;
    switch (u->variant) {
    case 0:
        u->node->wall_offset_ms = sign * (int64_t)by_strength(u, 10000, DAY_MS);
        return NEVER;
    case 1:
        u->node->wall_offset_ms = sign * (int64_t)by_strength(u, 500, 1500);
        return NEVER;
    case 2: {
        uint64_t range_ms = UINT64_C(500) << by_strength(u, 0, 8);
        u->node->wall_offset_ms = (int64_t)prng_below(&u->prng, 2 * range_ms) - (int64_t)range_ms;
        return prng_range(&u->prng, 100 * MS, 2 * SECOND);
    }
    default:
        u->node->wall_offset_ms += sign * (int64_t)by_strength(u, 5, 50);
        return 50 * MS;
    }
}

/* Restarts the node with its other disk, which is empty the first time. */
static void exchange_disks(struct sim *s, struct unwell *u)
{
    struct sim_node *n = u->node;
    switch_off(s, n, DEATH_PROCESS);
    struct sim_storage *next = u->former_disk != NULL ? u->former_disk : sim_storage_new();
    u->former_disk = n->disk;
    n->disk = next;
    n->wipes++;
    n->partial_at_death = true;
    s->wiped_node = n->index + 1;
    agreement_check_forget(n);
    TRACE(s, "n%u exchanges its disks", n->index + 1);
    sim_node_start(s, n);
}

/* The number of the variant is how often the other disk returns while the probes run. */
static uint64_t former_disk(struct sim *s, struct unwell *u)
{
    exchange_disks(s, u);
    return u->round < u->variant ? by_strength(u, 2 * SECOND, 5 * SECOND) : NEVER;
}

/* A former disk does harm only if its vote is decisive. So once the probes have stopped, one peer misses some writes,
 * and is then left alone with the former disk. Returns false when that has lasted long enough. */
static bool tempt_former_disk(struct sim *s, struct unwell *u)
{
    uint64_t elapsed_us = s->now_us - u->end_us;
    if (elapsed_us < STAGE_US) {
        switch_off(s, peer_of(s, 1), DEATH_PROCESS);
    } else if (peer_of(s, 2)->up) {
        switch_off(s, peer_of(s, 2), DEATH_PROCESS);
        exchange_disks(s, u);
        sim_node_start(s, peer_of(s, 1));
    }
    return elapsed_us < 2 * STAGE_US;
}

static const struct kind {
    const char *name;
    uint64_t (*act)(struct sim *s, struct unwell *u);
    const char *variants[VARIANTS];
} KINDS[] = {
    [UNWELL_SLOW_CPU] = {"slow-cpu", slow_cpu, {"long turns", "short turns", "ever longer turns", "mostly stopped"}},
    [UNWELL_FULL_DISK] = {"full-disk", full_disk, {"no room", "no room, ever", "little room", "little room, ever"}},
    [UNWELL_SLOW_DISK] = {"slow-disk", slow_disk, {"slow", "very slow", "hangs repeatedly", "hangs"}},
    [UNWELL_LOSSY_LINK] = {"lossy-link", lossy_link, {"all, mild", "all, severe", "one, mild", "one, severe"}},
    [UNWELL_ONE_WAY_LINK] = {"one-way-link", one_way_link, {"to none", "from none", "not to one", "not from one"}},
    [UNWELL_CRASH_LOOP] = {"crash-loop", crash_loop, {"fast", "fast, power", "slow", "slow, power"}},
    [UNWELL_WRONG_CLOCK] = {"wrong-clock", wrong_clock, {"far off", "a second off", "jumps", "drifts"}},
    [UNWELL_FORMER_DISK] = {"former-disk", former_disk, {"returns late", "once", "twice", "three times"}},
    [UNWELL_LIES] = {"lies", liar_act, {"false BUSY", "late timestamps", "ignores requests", "forgeries"}},
    [UNWELL_ANY] = {.name = "any"},
};

/* --- The run */

enum sim_unwell sim_unwell_named(const char *name)
{
    for (enum sim_unwell kind = UNWELL_NONE + 1; kind <= UNWELL_ANY; kind++) {
        if (strcmp(name, KINDS[kind].name) == 0) {
            return kind;
        }
    }
    return UNWELL_NONE;
}

/* Consecutive seeds take the roles, the kinds and their variants in turn, so that a few seeds cover them all. */
void unwell_open(struct sim *s)
{
    if (s->o.unwell == UNWELL_NONE) {
        return;
    }
    struct unwell *u = s->unwell = xcalloc(1, sizeof *u);
    bool is_bft = consensus_is_bft(s->o.protocol);
    uint64_t turn = (s->o.seed - 1) / 2, n_kinds = is_bft ? UNWELL_LIES : UNWELL_LIES - 1;
    prng_init(&u->prng, s->o.seed ^ 0x756e77656c6c);
    u->leads = s->o.seed % 2 == 1;
    u->kind = s->o.unwell == UNWELL_ANY ? (enum sim_unwell)(1 + turn % n_kinds) : s->o.unwell;
    u->variant = (uint32_t)((s->o.unwell == UNWELL_ANY ? turn / n_kinds : turn) % VARIANTS);
    u->strength = prng_range(&u->prng, 0, 100);
    u->load_us = u->kind == UNWELL_LIES ? by_strength(u, 50 * MS, 250 * MS) : 0;
    u->next_us = u->onset_us = SETTLED_US + prng_range(&u->prng, SECOND, 2 * SECOND);
    u->end_us = (uint64_t)(s->o.seconds > SECONDS_MIN ? s->o.seconds : SECONDS_MIN) * SECOND;
    bool is_large = prng_chance(&u->prng, 150000) && !s->o.lite;
    uint32_t faulty_max = is_large ? 2 : 1;
    s->n_nodes = s->o.nodes = s->o.nodes != 0 ? s->o.nodes : (is_bft ? 3 : 2) * faulty_max + 1;
    s->n_clients = s->o.clients != 0 ? s->o.clients : 3;
    s->o.work = s->o.work != 0 ? s->o.work : SIM_WORK_ALL;
    s->o.acts_given = s->o.ample = true;
}

void unwell_shape(struct sim *s)
{
    if (s->unwell == NULL) {
        return;
    }
    s->latency_us_min = s->latency_us_mean = LATENCY_US;
    s->disk_us_min = s->disk_us_mean = SYNC_US;
    s->queue->polite = false; /* Its checks assume a run without faults. */
    s->cache->back = false;
    s->cache->lease_ms = DEFAULT_LEASE_MS;
    s->cache->short_lease_ms = DEFAULT_SHORT_LEASE_MS;
}

void unwell_options(struct sim *s, struct sim_node *n)
{
    struct unwell *u = s->unwell;
    if (u == NULL) {
        return;
    }
    n->opt.cache_memory_bytes = 8 << 20;
    n->opt.cache_lease_ms = DEFAULT_LEASE_MS;
    n->opt.cache_short_lease_ms = DEFAULT_SHORT_LEASE_MS;
    /* A node's protocol is fixed at its start. The first node is the first primary. */
    if (u->kind == UNWELL_LIES && n->index == (u->leads ? 0 : 1 + u->strength % (s->n_nodes - 1))) {
        n->opt.protocol = liar_protocol(s->o.seed);
        s->byzantine_node = n->index + 1;
    }
}

static void choose_node(struct sim *s, struct unwell *u)
{
    struct consensus_status status;
    const struct sim_node *leader = agreement_leader_of(s, 0, &status);
    if (leader == NULL) {
        sim_fail(s, "group 0 has no leader before any node is unwell");
        return;
    }
    uint32_t distance = u->leads ? 0 : (uint32_t)prng_range(&u->prng, 1, s->n_nodes - 1);
    u->node = &s->nodes[s->byzantine_node != 0 ? s->byzantine_node - 1 : (leader->index + distance) % s->n_nodes];
    snprintf(u->description, sizeof u->description, "%s n%u of %u has %s (%s, strength %u) from %.1f s",
             u->node == leader ? "leader" : "follower", u->node->index + 1, s->n_nodes, KINDS[u->kind].name,
             KINDS[u->kind].variants[u->variant], (unsigned)u->strength, (double)u->onset_us / SECOND);
    TRACE(s, "unwell: %s", u->description);
    probes_start(s);
}

bool unwell_advance(struct sim *s)
{
    struct unwell *u = s->unwell;
    if (u == NULL || s->now_us < SETTLED_US) {
        return u != NULL;
    }
    if (u->node == NULL) {
        choose_node(s, u);
        return true;
    }
    if (s->now_us >= u->end_us) {
        probes_stop(s);
        if (u->kind == UNWELL_SLOW_CPU && u->node->up) {
            node_usage_measured(u->node->node, (struct busy_usage){.elapsed_ms = BUSY_USAGE_MS});
        }
        return u->kind == UNWELL_FORMER_DISK && s->n_nodes == 3 && tempt_former_disk(s, u);
    }
    if (s->now_us >= u->next_us) {
        u->next_us = s->now_us + KINDS[u->kind].act(s, u);
        u->round++;
    }
    probes_check(s);
    return true;
}

uint64_t unwell_retransmission_us(struct sim *s, uint32_t from, uint32_t to)
{
    struct unwell *u = s->unwell;
    if (u == NULL || u->node == NULL || s->healed || (from != u->node->index && to != u->node->index)) {
        return 0;
    }
    uint64_t us = 0;
    while (us < 10 * SECOND && prng_chance(&u->prng, u->loss_ppm[from == u->node->index ? to : from])) {
        us = 2 * us + RETRANSMISSION_US;
    }
    return us;
}

uint64_t unwell_slack_us(const struct sim *s)
{
    const struct unwell *u = s->unwell;
    if (u == NULL || !consensus_is_bft(s->o.protocol) || (u->kind != UNWELL_WRONG_CLOCK && u->kind != UNWELL_LIES)) {
        return 0;
    }
    return UINT64_C(2) * s->nodes[0].opt.clock_slack_ms * MS;
}

void unwell_on_applied(struct sim_node *n, uint32_t group, slice_t payload)
{
    const struct unwell *u = n->sim->unwell;
    if (u == NULL || u->load_us == 0 || payload.len == 0 ||
        memmem(payload.ptr, payload.len, UNWELL_LOAD_KEY, strlen(UNWELL_LOAD_KEY)) == NULL) {
        return;
    }
    n->long_step.left_us += n->sim->healed ? 0 : u->load_us;
    /* This changes replicated state, so it must not depend on whether a replica applies the entry before the heal. */
    if (u->load_us * 1000 >= BUSY_LONG_WORK) { /* A unit of work takes about a nanosecond. */
        group_clock_on_long_entry(&n->node->groups[group], &(struct applied_op){.requester = 1}, u->load_us * 1000);
    }
}

void unwell_close(struct sim *s)
{
    if (s->unwell == NULL) {
        return;
    }
    probes_free(s);
    if (s->unwell->former_disk != NULL) {
        sim_storage_free(s->unwell->former_disk);
    }
    free(s->unwell);
}
