/* One seed from start to end: the calendar's loop, phase one, phase two, the verdict (docs/internals/simulator.md, "A run"). */
#include "checks/check_queue_disk.h"
#include "checks/check_placement.h"
#include "scenarios/gateways_scenario.h"
#include "scenarios/old_data_scenario.h"
#include "faults/operators.h"
#include "faults/recovery_faults.h"
#include "replies/copies_scenarios.h"
#include "replies/replies.h"
#include "sim_cache.h"
#include "sim_queue.h"
#include "unwell/unwell.h"
#include "watchdog.h"

#include "utils/hash.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum { TRACE_BYTES = 1 << 20, SETTLE_EVERY_US = 200000, LIVENESS_US = 60000000, SECONDS_DEFAULT = 30, SWEEP_EVENTS = 1024, STAGE_EVERY_US = 1000 };

void sim_trace(struct sim *s, const char *fmt, ...)
{
    char line[320];
    int n = snprintf(line, sizeof line, "%10.3f ", (double)s->now_us / 1e6);
    va_list ap;
    va_start(ap, fmt);
    int m = vsnprintf(line + n, sizeof line - (size_t)n, fmt, ap);
    va_end(ap);
    size_t len = (size_t)(n + m) < sizeof line - 1 ? (size_t)(n + m) : sizeof line - 2;
    line[len++] = '\n';
    if (s->o.verbose) {
        fwrite(line, 1, len, stdout);
    }
    if (s->o.trace) {
        if (s->r->trace.len > TRACE_BYTES) {
            buf_consume(&s->r->trace, TRACE_BYTES / 2);
        }
        buf_append(&s->r->trace, line, len);
    }
}

void sim_fail(struct sim *s, const char *fmt, ...)
{
    if (s->failed) {
        return;
    }
    s->failed = s->r->failed = true;
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(s->r->reason, sizeof s->r->reason, fmt, ap);
    va_end(ap);
    TRACE(s, "FAILED: %s", s->r->reason);
}

/* What was on its way arrives late. */
void sim_sleep(struct sim *s, uint64_t us)
{
    for (uint32_t i = 0; i < s->heap.count; i++) {
        s->heap.items[i].at_us += us;
    }
    for (uint32_t i = 0; i < s->n_conns; i++) { /* bytes stay in their order */
        s->conns[i].last_to_node += us;
        s->conns[i].last_to_client += us;
    }
    for (uint32_t i = 0; i < s->n_links; i++) {
        s->links[i].last_at[0] += us;
        s->links[i].last_at[1] += us;
    }
    s->now_us += us;
    s->slept_us += us;
}

void sim_mix(struct sim *s, uint64_t v)
{
    s->hash = hash_u64(s->hash ^ v);
}

void sim_at(struct sim *s, uint64_t at_us, enum event_kind kind, uint32_t node, uint64_t a, uint64_t b, void *data)
{
    struct sim_event ev = {.at_us = at_us, .kind = kind, .node = node, .a = a, .b = b, .data = data};
    ev.life = s->nodes[node].life;
    heap_push(&s->heap, ev);
}

/* By a table of -log2 in 256ths: the same on every machine, unlike log(). */
uint64_t draw_exp(struct prng *g, uint64_t mean)
{
    if (mean == 0) {
        return 0;
    }
    uint64_t u = prng_u64(g) | 1, bits = 0;
    while (!(u >> 63)) {
        u <<= 1;
        bits++;
    }
    uint64_t frac = (u << 1) >> 56;                    /* 0..255 of the mantissa */
    uint64_t log2_256 = bits * 256 + (256 - frac);    /* about -log2, linear within an octave */
    uint64_t v = log2_256 * 177 / 256;                 /* times ln 2, in 256ths */
    v = v < 5120 ? v : 5120;
    return mean * v / 256;
}

static void draw_shape(struct sim *s)
{
    static const uint32_t sizes[] = {1, 3, 3, 3, 3, 5, 5, 2, 4, 7};
    struct prng *g = &s->prng;
    uint32_t drawn = sizes[prng_below(g, sizeof sizes / sizeof sizes[0])];
    uint32_t groups = (uint32_t)prng_range(g, 1, 4), clients = (uint32_t)prng_range(g, 2, 10);
    s->n_nodes = s->o.nodes ? s->o.nodes : s->o.lite ? 3 : drawn;
    s->n_groups = s->o.groups ? s->o.groups : s->o.lite ? 1 + groups / 3 : groups;
    s->n_clients = s->o.clients ? s->o.clients : s->o.lite ? 2 + clients / 3 : clients;
}

/* Groups that have had many leaders: terms pass bytes that mean something elsewhere ('-'), and the ends of narrower numbers. */
static uint64_t draw_first_term(uint64_t seed)
{
    static const uint64_t ends[] = {0, 1ull << 8, 1ull << 16, 1ull << 32, 1ull << 48};
    struct prng g;
    prng_init(&g, seed ^ 0x7465726d);
    uint64_t from = ends[prng_below(&g, sizeof ends / sizeof ends[0])];
    switch (prng_below(&g, 4)) {
    case 0: return 0;
    case 1: return from + '-' - prng_below(&g, 2);
    case 2: return from + prng_below(&g, 256);
    default: return from > 0 ? from - prng_below(&g, 4) : 0;
    }
}

/* Returns the client faults that a workload's clients do not implement (simulator.md, "Faults"). */
static uint64_t client_faults_lacking(uint32_t work)
{
    uint64_t retry_and_pause = 1ull << FAULT_CLIENT_RETRY | 1ull << FAULT_CLIENT_PAUSE, flood = 1ull << FAULT_CLIENT_FLOOD;
    switch (work) {
    case SIM_WORK_QUEUES: return flood;
    case SIM_WORK_TRANSACTIONS:
    case SIM_WORK_STREAMS: return retry_and_pause | flood;
    case SIM_WORK_KEYSPACE:
    case SIM_WORK_COLLECTIONS: return retry_and_pause;
    default: return 0;
    }
}

uint64_t sim_faults_off(const struct sim_options *o)
{
    uint64_t members = 1ull << FAULT_OP_TRANSFER | 1ull << FAULT_OP_REMOVE;
    uint64_t older = o->work >= SIM_WORK_KEYSPACE ? 1ull << FAULT_OP_UPGRADE & ~o->faults_on : 0; /* They are upgraded on request. */
    uint64_t unasked = o->unwell != UNWELL_NONE ? ~o->faults_on : 0; /* The other nodes are healthy. */
    if (o->work == SIM_WORK_REPLIES) { /* Pipelined publishes, settlements and lock commands rely on TCP's order. */
        unasked |= (1ull << FAULT_NET_LOSS | 1ull << FAULT_NET_DUP | 1ull << FAULT_NET_REORDER) & ~o->faults_on;
    }
    if (o->old_data != NULL) { /* The version must stay at the floor, and wrong clocks could expire the old locks. */
        unasked |= 1ull << FAULT_OP_UPGRADE | 1ull << FAULT_OP_REMOVE | 1ull << FAULT_CLOCK_WALL;
    }
    return o->faults_off | unasked | older | client_faults_lacking(o->work) | (consensus_is_bft(o->protocol) ? members : 0);
}

/* Where replicas may lie there is one group, on members that never change. */
static void shape_for_doubts(struct sim *s)
{
    if (consensus_is_bft(s->o.protocol)) {
        s->n_nodes = s->o.nodes != 0 ? s->o.nodes : s->o.seed % 8 == 7 && !s->o.lite ? 7 : 4;
        s->n_groups = 1;
        s->first_term = 0; /* views count from the first on */
        s->o.acts_given = true;
        s->o.acts = 0;
    }
    s->o.faults_off = sim_faults_off(&s->o);
}

static void sim_open(struct sim *s, const struct sim_options *o, struct sim_result *r)
{
    *r = (struct sim_result){0};
    s->o = *o;
    s->r = r;
    s->o.seconds = o->seconds ? o->seconds : SECONDS_DEFAULT;
    prng_init(&s->prng, o->seed);
    heap_init(&s->heap);
    s->now_us = 1000;
    s->first_term = draw_first_term(o->seed);
    draw_shape(s);
    old_data_shape(s);
    unwell_open(s);
    divergence_shape(s);
    shape_for_doubts(s);
    s->nodes_max = s->n_nodes <= SIM_SMALL_NODES_MAX ? SIM_SMALL_NODES_MAX : SIM_NODES_MAX;
    node_types_shape(s);
    recovery_shape(s);
    faults_draw(s);
    long_apply_shape(s);
    costs_shape(s);
    replies_shape(s);
    cache_sim_open(s);
    gateways_shape(s);
    copies_shape(s);
    keyspace_open(s);
    failover_shape(s);
    queue_sim_open(s);
    unwell_shape(s);
    operators_open(s);
    tiny_limits_draw(s);
    replies_bounds(s);
    copies_bounds(s);
    agreement_check_init(s);
    resources_init(s);
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        sim_node_make(s, i);
        unwell_options(s, &s->nodes[i]);
        if (consensus_is_bft(s->o.protocol) && s->unwell == NULL && s->o.seed % 2 == 0 && i == s->o.seed / 2 % s->n_nodes) {
            s->nodes[i].opt.protocol = sim_byzantine_protocol(s->o.seed);
            s->byzantine_node = i + 1;
        }
        agreement_check_forget(&s->nodes[i]);
        s->nodes[i].starting = true;
        if (s->old_data == NULL) {
            sim_at(s, s->now_us + prng_below(&s->prng, 200000), SIM_START, i, 0, 0, NULL);
        }
    }
    old_data_start(s);
    gateways_start(s);
    faults_schedule(s);
    clients_start(s);
    operators_start(s);
}

static void sim_close(struct sim *s)
{
    s->r->forged = consensus_is_bft(s->o.protocol) ? sim_forged() : 0;
    struct sim_event ev;
    for (uint32_t i = 0; i < sim_processes(s); i++) {
        struct sim_node *n = &s->nodes[sim_process(s, i)];
        n->dead_for_good = true;
        sim_node_die(s, n, DEATH_PROCESS);
    }
    while (heap_pop(&s->heap, &ev)) {
        if (ev.kind == SIM_REPLY) {
            buf_fini(ev.data);
            free(ev.data);
        } else if (ev.data != NULL) {
            sim_node_event(s, &s->nodes[ev.node], &ev);
        }
    }
    for (uint32_t i = 0; i < sim_processes(s); i++) {
        sim_node_unmake(&s->nodes[sim_process(s, i)]);
    }
    unwell_close(s);
    old_data_close(s);
    clients_fini(s);
    operators_close(s);
    queue_sim_close(s);
    cache_sim_close(s);
    keyspace_close(s);
    agreement_check_fini(s);
    heap_fini(&s->heap);
    free(s->sessions);
    free(s->links);
}

static void dispatch(struct sim *s, const struct sim_event *ev)
{
    struct sim_node *n = &s->nodes[ev->node];
    switch (ev->kind) {
    case SIM_START: (n->opt.is_gateway ? sim_gateway_boot : sim_node_start)(s, n); break;
    case SIM_DIAL: net_dial_arrives(s, n, ev); break;
    case SIM_FAULT:
    case SIM_FAULT_END: faults_event(s, ev); break;
    case SIM_CLIENT: client_step(s, ev); break;
    case SIM_REPLY:
    case SIM_HANGUP: sim_conn_to_client(s, ev); break;
    default: sim_node_event(s, n, ev); break;
    }
}

void sim_run_until(struct sim *s, uint64_t until_us)
{
    struct sim_event ev;
    uint64_t slept_us = s->slept_us;
    while (!s->failed && s->heap.count > 0 && s->heap.items[0].at_us <= until_us + (s->slept_us - slept_us)) {
        heap_pop(&s->heap, &ev);
        syn_assert(ev.at_us >= s->now_us);
        s->now_us = ev.at_us;
        sim_mix(s, ev.at_us << 8 ^ ev.kind);
        watchdog_begin_event();
        dispatch(s, &ev);
        watchdog_end_event();
        if (++s->r->events % SWEEP_EVENTS == 0) {
            net_sweep(s);
        }
    }
    s->now_us = s->failed ? s->now_us : until_us + (s->slept_us - slept_us);
}

void sim_heal(struct sim *s)
{
    if (!s->healed) {
        long_apply_check(s);
        faults_heal(s);
    }
}

/* R16 and "every request has an end": within LIVENESS_US of the heal, of the last message that was done, or of the
 * last file that was emptied on a nearly full disk. */
static void phase_two(struct sim *s)
{
    char why[500] = "", left[200];
    uint64_t deadline = s->now_us + LIVENESS_US, fewest = UINT64_MAX, fewest_files = UINT64_MAX;
    sim_heal(s);
    while (!s->failed && s->now_us < deadline) {
        sim_run_until(s, s->now_us + SETTLE_EVERY_US);
        gateways_update_lists(s);
        uint32_t pending = clients_pending(s);
        char settled[200] = "settled";
        uint64_t messages = pending > 0 && s->queue->on ? model_left(s, left, sizeof left) : 0;
        if (messages > 0) {
            if (messages < fewest) { /* a long backlog may take its time, as long as it gets shorter */
                fewest = messages;
                deadline = s->now_us + LIVENESS_US;
            }
            agreement_settled(s, settled, sizeof settled);
            snprintf(why, sizeof why, "%s; %s", left, settled);
            continue;
        }
        if (pending > 0) {
            snprintf(why, sizeof why, "%u requests have no answer", pending);
        } else if (agreement_settled(s, why, sizeof why) && operators_settled(s, why, sizeof why) && sessions_settled(s, why, sizeof why) && cache_settled(s, why, sizeof why) &&
                   keyspace_settled(s, why, sizeof why) && placement_settled(s, why, sizeof why) && gateways_settled(s, why, sizeof why)) {
            if (queue_disk_settled(s, why, sizeof why)) {
                return;
            }
            uint64_t files = queue_files_on_full_disks(s);
            if (files < fewest_files) { /* The first count is no progress. */
                deadline = fewest_files != UINT64_MAX ? s->now_us + LIVENESS_US : deadline;
                fewest_files = files;
            }
        }
    }
    if (!s->failed) {
        s->r->liveness = true;
        agreement_trace(s);
        cache_trace(s);
        sim_fail(s, "R16 liveness: %u s after the heal: %s", LIVENESS_US / 1000000, why);
    }
}

void sim_run(const struct sim_options *o, struct sim_result *out)
{
    struct sim *s = calloc(1, sizeof *s);
    syn_assert(s != NULL);
    sim_open(s, o, out);
    while (!s->failed && unwell_advance(s)) {
        sim_run_until(s, s->now_us + UNWELL_TICK_US);
    }
    if (replies_on(s)) {
        replies_run(s);
    } else if (s->old_data != NULL) {
        old_data_run(s, s->o.seconds * 1000000ull);
    } else if (!s->o.costs && s->unwell == NULL) {
        sim_run_until(s, s->o.seconds * 1000000ull);
    }
    while (s->o.costs && !s->failed && costs_advance(s)) {
        sim_run_until(s, s->now_us + STAGE_EVERY_US);
    }
    if (!s->failed && s->o.failover != FAILOVER_NONE) {
        sim_run_until(s, failover_begin(s));
        failover_end(s);
    }
    if (!s->failed) {
        phase_two(s);
    }
    if (!s->failed) {
        old_data_check_end(s);
    }
    divergence_check_end(s);
    if (!s->failed) {
        history_check(s);
    }
    if (!s->failed) {
        cache_history_check(s);
    }
    if (!s->failed) {
        streams_history_check(s);
    }
    if (!s->failed && s->queue->on) {
        queue_check_end(s);
    }
    out->trace_hash = s->hash;
    out->virtual_ms = s->now_us / 1000;
    out->ops = s->n_ops;
    sim_close(s);
    free(s);
}
