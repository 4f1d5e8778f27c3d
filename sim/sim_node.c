/* One process of the cluster: start, events, effects in list order, death.
 *
 * Responsible for: a node's clocks, its turns (what comes within a few microseconds shares one, as one poll does in src/io), its
 * inbox while it stands still, carrying effects out. Not for: disks (sim_disk.c), links (network.c), client connections (client.c).
 *
 * Invariants: N1 no event reaches a node that is down, nor one of another life. N2 events to one node keep their order while it is
 * busy. N3 effects are carried out in list order, and what follows a death in the list never happens. */
#include "checks/check_lent_leases.h"
#include "checks/check_succession.h"
#include "faults/operators.h"
#include "replies/copies_scenarios.h"
#include "replies/greedy_forms.h"
#include "scenarios/gateways_scenario.h"
#include "scenarios/old_data_scenario.h"
#include "sim_cache.h"
#include "sim_queue.h"
#include "unwell/unwell.h"

#include "nodes/node_state.h"
#include "nodes/base_node/recovery/node_restore.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/cache_sim_probes.h"
#include "nodes/lock_manager/lock_sim_probes.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "nodes/queue_node/queue_sim_probes.h"
#include "storage/store_job.h"
#include "nodes/service.h"
#include "utils/hash.h"

#include <stdio.h>
#include <stdlib.h>

enum { TURN_US_MIN = 5, TURN_US_MAX = 60, START_RETRY_US = 300000, SLACK_MS = 1000 };

uint64_t sim_node_mono_ms(const struct sim *s, const struct sim_node *n)
{
    uint64_t us = s->now_us - n->boot_us, rate = (uint64_t)(1000000 + n->rate_ppm);
    return n->mono_base_ms + (us / 1000000 * rate + us % 1000000 * rate / 1000000) / 1000; /* a life may have years */
}

/* The earliest time at which the node's clock shows ms. */
static uint64_t mono_to_us(const struct sim_node *n, uint64_t ms)
{
    uint64_t mono_us = (ms - n->mono_base_ms) * 1000, rate = (uint64_t)(1000000 + n->rate_ppm);
    return n->boot_us + mono_us / rate * 1000000 + mono_us % rate * 1000000 / rate + 2;
}

/* What nobody compares between nodes: replicas must come to one state all the same. */
void sim_node_settings(struct prng *g, struct node_options *o)
{
    o->lock_ttl_ms = prng_range(g, 3000, 6000);
    o->num_partitions = (uint32_t)prng_range(g, 1, 4);
    o->max_deliver = (uint32_t)prng_range(g, 2, 5);
    o->ack_timeout_ms = prng_range(g, 500, 3000);
    o->cache_memory_bytes = prng_chance(g, 500000) ? prng_range(g, 1, 8) : 0;
    o->cache_memory_bytes <<= o->cache_memory_bytes != 0 && prng_chance(g, 500000) ? 20 : 10;
    o->loose_locks = (uint32_t)prng_range(g, 0, 5);
    o->work_ceiling_ms = o->loose_locks == 5 ? (uint32_t)o->lock_ttl_ms : 0; /* Some leaders change their groups' ceiling. */
}

/* Half of the seeds leave KEYSPACE unset on most nodes, so that they negotiate the single layout and learn it again after losing
 * a disk. */
static enum keyspace_setting keyspace_of(const struct sim *s, const struct sim_node *n)
{
    uint64_t drawn = hash_u64(s->o.seed);
    bool single = s->o.keyspace == SIM_KEYSPACE_DRAWN ? drawn % 2 == 0 : s->o.keyspace == SIM_KEYSPACE_SINGLE;
    if (!single) {
        return KEYSPACE_SHARDED;
    }
    return drawn / 2 % 16 == n->index ? KEYSPACE_SINGLE : KEYSPACE_UNSET;
}

static void options_fill(struct sim *s, struct sim_node *n)
{
    struct node_options *o = &n->opt;
    memset(o, 0, sizeof *o);
    o->protocol = s->o.protocol;
    o->self = n->index + 1;
    o->groups = s->n_groups;
    o->keyspace = keyspace_of(s, n);
    o->virtual_nodes = 16;
    o->heartbeat_ms = 50;
    o->first_term = s->first_term;
    struct prng g;
    prng_init(&g, s->o.seed ^ (uint64_t)o->self << 32);
    sim_node_settings(&g, o);
    snprintf(o->client_host, sizeof o->client_host, "h%u", n->index + 1);
    o->resp_port = 7379;
    o->http_port = 8000;
    o->log_bytes_least = s->on[FAULT_OP_SNAPSHOT] ? prng_range(&s->prng, 3000, 20000) : 1 << 24;
    o->sim_checks = true;
    o->bounds = &s->bounds;
    queue_options(s, o);
    cache_options(s, o);
    costs_options(s, o);
    gateways_options(s, o);
    copies_options(s, o);
    if (consensus_is_bft(s->o.protocol) && n->index > 0) { /* they say when all make a snapshot, and what is in it */
        o->log_bytes_least = s->nodes[0].opt.log_bytes_least;
        o->queue_chunk_bytes = s->nodes[0].opt.queue_chunk_bytes;
    }
    o->cluster_key = 7;
    o->crypto = sim_fake_crypto(n->index);
    o->clock_slack_ms = SLACK_MS;
    node_types_options(s, n);
}

void sim_node_make(struct sim *s, uint32_t index)
{
    struct sim_node *n = &s->nodes[index];
    *n = (struct sim_node){.sim = s, .index = index, .crash_after_effects = -1, .member = true};
    n->settings = s->operators->now;
    n->disk = sim_storage_new();
    n->fx = (struct effects){0};
    options_fill(s, n);
}

static void event_free(struct sim_event *ev)
{
    if (ev->kind == SIM_FRAME && ev->data != NULL) {
        struct packet *p = ev->data;
        buf_fini(&p->bytes);
        free(p);
    } else if ((ev->kind == SIM_CONN_DATA || ev->kind == SIM_REPLY) && ev->data != NULL) {
        buf_fini(ev->data);
        free(ev->data);
    } else if (ev->kind == SIM_JOB_DONE && ev->data != NULL) {
        job_free(ev->data);
    }
}

void sim_node_unmake(struct sim_node *n)
{
    for (uint32_t i = n->inbox_at; i < n->inbox_count; i++) {
        event_free(&n->inbox[i]);
    }
    free(n->inbox);
    buf_fini(&n->description);
    effects_fini(&n->fx);
    sim_storage_free(n->disk);
    for (uint32_t g = 0; g < SIM_GROUPS_MAX; g++) {
        free(n->durable[g].hashes);
        free(n->durable[g].terms);
        free(n->tail[g].hashes);
        free(n->tail[g].terms);
    }
    for (uint32_t i = 0; i < n->queue_cap; i++) {
        buf_fini(&n->queue[i].records);
    }
    free(n->queue);
}

static void arm_timer(struct sim *s, struct sim_node *n)
{
    uint64_t ms = node_deadline_ms(n->node);
    if (ms == UINT64_MAX) {
        return;
    }
    uint64_t at = ms <= n->last_now_ms ? s->now_us + 1000 : mono_to_us(n, ms);
    at = at <= s->now_us ? s->now_us + 1 : at;
    if (chance(s, FAULT_LATE_TIMER)) {
        fire(s, FAULT_LATE_TIMER);
        at += prng_below(&s->prng, s->mean_us[FAULT_LATE_TIMER]);
    }
    if (n->timer_at_us <= s->now_us || at < n->timer_at_us) {
        n->timer_at_us = at;
        sim_at(s, at, SIM_TIMER, n->index, at, 0, NULL);
    }
}

static void on_logline(struct sim *s, struct sim_node *n, struct effect *e)
{
    TRACE(s, "n%u log %.*s", n->index + 1, (int)(e->data.len < 180 ? e->data.len : 180), (const char *)e->data.ptr);
}

/* A bit that flipped in a backlog file is noticed only when its chunk is read, which may be many starts later. */
static void replace_unreadable_disk(struct sim *s, struct sim_node *n)
{
    n->flips += !n->has_failed_read && s->r->fired[FAULT_DISK_FLIP] > 0 && s->wiped_node == n->index + 1;
    sim_node_die(s, n, DEATH_PROCESS);
    sim_disk_corrupt(s, n, "a log entry needs messages that cannot be read");
}

static void effect_carry(struct sim *s, struct sim_node *n, struct effect *e)
{
    switch (e->type) {
    case EF_LOG:
    case EF_SNAP_WRITE:
    case EF_SNAP_READ_RAW:
    case EF_SNAP_READ:
    case EF_SNAP_HOLD:
    case EF_SNAP_ATTACH:
    case EF_LOG_READ:
    case EF_BACKLOG_WRITE:
    case EF_BACKLOG_READ:
    case EF_BACKLOG_KEEP:
    case EF_DROP:
    case EF_CLUSTER_META:
    case EF_TRIM: sim_disk_effect(s, n, e); break;
    case EF_REPLY: sim_conn_reply(s, n, e->conn, buf_slice(&e->data)); break;
    case EF_CLOSE_CONN: sim_conn_hangup(s, n, e->conn); break;
    case EF_PAUSE_CONN: sim_conn_paused(s, n, e->conn, true); break;
    case EF_RESUME_CONN: sim_conn_paused(s, n, e->conn, false); break;
    case EF_LINK_SEND: net_send(s, n, e->link, buf_slice(&e->data)); break;
    case EF_LINK_CLOSE: net_close(s, n, e->link); break;
    case EF_DIAL: net_dial(s, n, e->peer); break;
    case EF_LOGLINE: on_logline(s, n, e); break;
    case EF_STOP:
        n->stopping = true;
        if (e->value == NODE_EXIT_UNREADABLE) {
            replace_unreadable_disk(s, n);
        }
        break;
    case EF_DISCARD: break;
    default: SYN_UNREACHABLE();
    }
}

/* N3. A death between two effects is drawn beforehand (faults.c). */
static void effects_carry(struct sim *s, struct sim_node *n)
{
    uint64_t life = n->life;
    for (uint32_t i = 0; i < n->fx.count && !s->failed; i++) {
        struct effect *e = &n->fx.items[i];
        if (e->type != EF_LOGLINE) {
            sim_mix(s, (uint64_t)e->type << 32 ^ n->index ^ e->data.len << 8);
        }
        if (n->crash_after_effects >= 0 && e->type != EF_LOGLINE && n->crash_after_effects-- == 0) {
            fire(s, FAULT_CRASH_EFFECT);
            sim_node_die(s, n, prng_chance(&s->prng, 500000) ? DEATH_POWER : DEATH_PROCESS);
            return;
        }
        if (n->opt.is_gateway) {
            sim_gateway_on_effect(s, n, e);
        }
        effect_carry(s, n, e);
        if (!n->up || n->life != life) {
            return;
        }
    }
    effects_clear(&n->fx);
    if (n->stopping) {
        TRACE(s, "n%u stopped by request", n->index + 1);
        sim_node_die(s, n, DEATH_PROCESS);
    }
}

static bool is_behind(const struct sim *s, const struct sim_node *n)
{
    return n->busy_until_us > s->now_us || n->inbox_at < n->inbox_count;
}

static uint64_t unread_ms(const struct sim *s, const struct sim_node *n)
{
    return is_behind(s, n) ? (s->now_us - n->read_us) / 1000 : 0;
}

/* Returns the time on the node's clock up to which it may consider its links read. unread_ms counts virtual time, so
 * the difference below falls during a pause if the node's clock is slow. What was read before the pause stays read. */
static uint64_t read_until_ms(const struct sim *s, const struct sim_node *n)
{
    uint64_t now = sim_node_mono_ms(s, n), unread = unread_ms(s, n);
    return now > unread + n->reported_read_ms ? now - unread : n->reported_read_ms;
}

void sim_node_give(struct sim *s, struct sim_node *n, struct event *ev)
{
    syn_assert(n->up);
    ev->now_ms = sim_node_mono_ms(s, n);
    ev->wall_ms = (uint64_t)((int64_t)(WALL_BASE_S * 1000ull + s->now_us / 1000) + n->wall_offset_ms);
    ev->unread_ms = unread_ms(s, n);
    n->reported_read_ms = read_until_ms(s, n);
    n->last_now_ms = ev->now_ms;
    s->r->steps++;
    s->applying = n;
    sim_mix(s, (uint64_t)ev->type << 40 ^ (uint64_t)n->index << 32 ^ ev->data.len);
    effects_clear(&n->fx);
    struct succession_mark before = succession_mark(n);
    node_step(n->node, ev, &n->fx);
    succession_check_step(s, n, before);
    s->applying = NULL;
    cache_check_step(s, n);
    lent_leases_check_step(s, n);
    old_data_on_step(s, n);
    if (ev->type != EV_TURN_END && !n->turn_pending) {
        n->turn_pending = true;
        sim_at(s, s->now_us + prng_range(&s->prng, TURN_US_MIN, TURN_US_MAX), SIM_TURN, n->index, 0, 0, NULL);
    }
    if (!long_apply_holds(s, n)) {
        effects_carry(s, n);
    }
}

static void turn_end(struct sim *s, struct sim_node *n)
{
    uint64_t life = n->life;
    n->turn_pending = false;
    struct event ev = {.type = EV_TURN_END};
    sim_node_give(s, n, &ev);
    if (!n->up || n->life != life) {
        return;
    }
    n->turns++;
    n->last_turn_ms = n->last_now_ms;
    succession_check_holders(s, n);
    agreement_check_turn(s, n);
    clock_check_turn(s, n);
    divergence_check_turn(s, n);
    if (!n->up) {
        return;
    }
    arm_timer(s, n);
    if (n->slow_cpu_us > 0 && !s->healed) {
        sim_node_pause(s, n, prng_below(&s->prng, n->slow_cpu_us));
    }
}

static void node_now(struct sim *s, struct sim_node *n, const struct sim_event *ev)
{
    switch (ev->kind) {
    case SIM_TIMER:
        if (ev->a == n->timer_at_us) {
            n->timer_at_us = 0;
            turn_end(s, n);
        }
        break;
    case SIM_TURN:
        if (n->turn_pending) {
            turn_end(s, n);
        }
        break;
    case SIM_FRAME:
    case SIM_LINK_UP:
    case SIM_LINK_DOWN: net_event(s, n, ev); break;
    case SIM_LOG_DONE:
    case SIM_LOG_RETRY:
    case SIM_SPACE:
    case SIM_JOB_DONE: sim_disk_event(s, n, ev); break;
    case SIM_CONN_OPEN:
    case SIM_CONN_DATA:
    case SIM_CONN_CLOSE:
    case SIM_DRAINED: sim_conn_event(s, n, ev); break;
    case SIM_SHUTDOWN: {
        struct event e = {.type = EV_SHUTDOWN};
        sim_node_give(s, n, &e);
        break;
    }
    default: SYN_UNREACHABLE();
    }
}

static void inbox_add(struct sim *s, struct sim_node *n, const struct sim_event *ev)
{
    if (n->inbox_count == n->inbox_cap) {
        n->inbox_cap = n->inbox_cap ? n->inbox_cap * 2 : 64;
        n->inbox = realloc(n->inbox, n->inbox_cap * sizeof *n->inbox);
        syn_assert(n->inbox != NULL);
    }
    n->inbox[n->inbox_count++] = *ev;
    if (!n->resume_pending) {
        n->resume_pending = true;
        sim_at(s, n->busy_until_us, SIM_RESUME, n->index, 0, 0, NULL);
    }
}

static void inbox_clear(struct sim_node *n)
{
    for (uint32_t i = n->inbox_at; i < n->inbox_count; i++) {
        event_free(&n->inbox[i]);
    }
    n->inbox_at = n->inbox_count = 0;
    n->resume_pending = false;
}

static struct consensus_status status_of(const struct sim_node *n, uint32_t g)
{
    struct consensus_status st = {0};
    if (node_consensus(n->node, g) != NULL) {
        consensus_status(node_consensus(n->node, g), &st);
    }
    return st;
}

/* A process that stood still in the middle of a turn looks at its timers before it reads what waits on its links. Returns false when it died. */
static bool timers_first(struct sim *s, struct sim_node *n)
{
    uint64_t life = n->life;
    uint64_t read_ms = read_until_ms(s, n);
    bool waits[SIM_GROUPS_MAX]; /* for a leader that it may still hear */
    for (uint32_t g = 0; g < s->n_groups; g++) {
        waits[g] = status_of(n, g).leader != 0 && consensus_deadline_ms(node_consensus(n->node, g)) > read_ms;
    }
    turn_end(s, n);
    if (!n->up || n->life != life) {
        return false;
    }
    for (uint32_t g = 0; g < s->n_groups; g++) {
        if (waits[g] && status_of(n, g).stands) {
            sim_fail(s, "R17: n%u stands for election in group %u before it has read its links", n->index + 1, g);
        }
    }
    return true;
}

static void resume(struct sim *s, struct sim_node *n)
{
    uint64_t life = n->life;
    n->resume_pending = false;
    if (n->inbox_at == 0 && n->busy_until_us <= s->now_us && prng_chance(&s->prng, 500000) && !timers_first(s, n)) {
        return;
    }
    while (n->inbox_at < n->inbox_count) {
        if (n->busy_until_us > s->now_us) {
            n->resume_pending = true;
            sim_at(s, n->busy_until_us, SIM_RESUME, n->index, 0, 0, NULL);
            return;
        }
        struct sim_event ev = n->inbox[n->inbox_at++];
        n->read_us = ev.at_us;
        node_now(s, n, &ev);
        event_free(&ev);
        if (!n->up || n->life != life || s->failed) {
            return;
        }
    }
    n->inbox_at = n->inbox_count = 0;
}

void sim_node_event(struct sim *s, struct sim_node *n, const struct sim_event *ev)
{
    struct sim_event e = *ev;
    if (!n->up || ev->life != n->life) {
        event_free(&e);
        return;
    }
    if (ev->kind == SIM_BUSY) {
        if (long_apply_tick(s, n)) {
            effects_carry(s, n);
        }
        return;
    }
    if (ev->kind == SIM_RESUME) {
        if (n->resume_pending) {
            resume(s, n);
        }
        return;
    }
    if (n->busy_until_us > s->now_us || n->inbox_at < n->inbox_count) {
        inbox_add(s, n, ev);
        return;
    }
    node_now(s, n, ev);
    event_free(&e);
}

void sim_node_pause(struct sim *s, struct sim_node *n, uint64_t us)
{
    uint64_t until = s->now_us + us;
    n->read_us = is_behind(s, n) ? n->read_us : s->now_us;
    n->busy_until_us = until > n->busy_until_us ? until : n->busy_until_us;
}

static void read_now(void *arg, struct store_job *job)
{
    struct sim_node *n = arg;
    store_job_run(n->store, job);
    n->has_failed_read |= n->has_read_fault && job->status == STORE_FAILED;
}

static enum store_status restore_groups(struct sim *s, struct sim_node *n)
{
    struct buf error = {0};
    s->applying = n;
    enum store_status st = node_restore(n->node, n->store, &n->recovered, &error);
    s->applying = NULL;
    n->has_failed_read = n->has_read_fault && st == STORE_FAILED;
    node_set_blocking_disk(n->node, (struct blocking_disk){read_now, n});
    buf_fini(&error);
    return st;
}

void start_clocks(struct sim *s, struct sim_node *n)
{
    n->boot_us = s->now_us;
    n->mono_base_ms = 1 + prng_below(&s->prng, 1000000);
    n->rate_ppm = 0;
    if (s->on[FAULT_CLOCK_DRIFT]) {
        fire(s, FAULT_CLOCK_DRIFT);
        n->rate_ppm = (int64_t)prng_range(&s->prng, 0, 20000) - 10000;
    }
    copies_drift(s, n);
}

static void start_wiped(struct sim *s, struct sim_node *n)
{
    n->wipes++;
    n->partial_at_death = true;
    sim_storage_free(n->disk);
    n->disk = sim_storage_new();
    agreement_check_forget(n);
    TRACE(s, "n%u its disk is replaced by an empty one", n->index + 1);
}

/* Which program is started: the older one at first, and each start may change it. */
static void choose_program(struct sim *s, struct sim_node *n)
{
    if (!s->on[FAULT_OP_UPGRADE]) {
        return;
    }
    bool newest = n->opt.version_max == CLUSTER_VERSION_NEWEST || s->healed || s->upgrading || (n->life == 1 && s->upgraded) || (n->life > 1 && prng_chance(&s->prng, 500000));
    bool back = !s->upgraded && !s->upgrading && !s->healed && prng_chance(&s->prng, 200000);
    n->opt.version_max = newest && !back ? CLUSTER_VERSION_NEWEST : CLUSTER_VERSION_FLOOR;
    bool all = true; /* the first leader of a new cluster may raise it then */
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        all = all && (s->nodes[i].off || s->nodes[i].opt.version_max == CLUSTER_VERSION_NEWEST);
    }
    s->upgraded |= all;
}

static void check_locks_put_out(struct sim_node *n, uint32_t group, uint64_t index, const struct lock_out *out, uint32_t first)
{
    for (uint32_t i = first; i < out->n_events; i++) {
        const struct lock_event *ev = &out->events[i];
        lock_check_event(n, group, index, (int)ev->kind, slice_of(out->names.ptr + ev->resource_off, ev->resource_len), ev->token,
                         slice_of(out->names.ptr + ev->owner_off, ev->owner_len));
    }
}

static void check_put_out(void *arg, uint32_t group, const struct applied_op *e, const void *out, uint32_t first)
{
    switch (e->id) {
    case SERVICE_LOCKS: check_locks_put_out(arg, group, e->index, out, first); break;
    case SERVICE_QUEUE: queue_check_applied(arg, group, e->index, e->time_ms, e->op, out, first); break;
    case SERVICE_TOPICS: topics_check_applied(arg, e->index, e->op, out, first); break;
    case SERVICE_CACHE: cache_check_applied(arg, group, e->index, e->op, out); break;
    default: engine_check_applied(arg, group, e, out); break;
    }
}

static void on_applied(void *arg, uint32_t group, uint64_t index, uint64_t term, slice_t payload, uint64_t digest)
{
    agreement_check_applied(arg, group, index, term, payload, digest);
    long_apply_entry(arg, group, index);
    unwell_on_applied(arg, group, payload);
}

void sim_node_start(struct sim *s, struct sim_node *n)
{
    if (n->up || n->dead_for_good || n->off) {
        return;
    }
    n->starting = false;
    operators_options(s, n);
    if (consensus_is_bft(s->o.protocol)) {
        n->opt.replication_factor = n->opt.n_members;
    }
    if (!sim_disk_open(s, n)) {
        n->starting = true;
        sim_at(s, s->now_us + START_RETRY_US, SIM_START, n->index, 0, 0, NULL);
        return;
    }
    start_clocks(s, n);
    n->life++;
    choose_program(s, n);
    keyspace_options(s, &n->opt);
    zones_options(s, n);
    greedy_options(s, n);
    n->opt.seed = prng_u64(&s->prng);
    n->opt.node_uuid = n->recovered.node_uuid;
    n->opt.incarnation = n->recovered.incarnation;
    n->opt.log_blocks = n->recovered.blocks;
    n->opt.fresh = n->recovered.fresh;
    n->opt.sim_checks = prng_chance(&s->prng, 300000) && !s->o.costs;
    n->last_now_ms = n->mono_base_ms;
    n->reported_read_ms = 0;
    n->node = node_new(&n->opt, &n->recovered, n->mono_base_ms, WALL_BASE_S * 1000ull);
    n->up = true;
    n->space_low = 0;
    n->stopping = n->turn_pending = n->syncing = n->retrying = n->preparing = false;
    n->queue_count = n->in_flight = 0;
    n->timer_at_us = n->busy_until_us = n->slow_cpu_us = n->slow_sync_us = 0;
    memset(n->commit_seen, 0, sizeof n->commit_seen);
    struct node_observer o = {.arg = n, .applied = on_applied, .on_output = check_put_out, .installed = agreement_check_installed,
                              .became_leader = agreement_check_leader};
    node_observe(n->node, &o);
    enum store_status st = restore_groups(s, n);
    if (st == STORE_MISMATCH && n->opt.version_max < CLUSTER_VERSION_NEWEST) {
        TRACE(s, "n%u does not start: its program is too old for its directory", n->index + 1);
        sim_node_die(s, n, DEATH_PROCESS);
        return;
    }
    if (n->node->unreadable != NULL) {
        replace_unreadable_disk(s, n);
        return;
    }
    if (st != STORE_OK) { /* a snapshot is read in full only now */
        sim_node_die(s, n, DEATH_PROCESS);
        sim_disk_corrupt(s, n, "a snapshot cannot be restored");
        return;
    }
    long_apply_reset(n);
    n->flips = 0; /* it hit nothing that matters, or the checks have said so */
    for (uint32_t g = 0; g < s->n_groups; g++) {
        if (n->recovered.groups[g].snapshot_index != 0) {
            agreement_check_restored(s, n, g);
        }
    }
    TRACE(s, "n%u starts, life %llu, incarnation %llu%s", n->index + 1, (unsigned long long)n->life,
          (unsigned long long)n->opt.incarnation, n->opt.fresh ? ", fresh" : "");
    s->r->restarts++;
    n->turn_pending = true;
    sim_at(s, s->now_us + TURN_US_MAX, SIM_TURN, n->index, 0, 0, NULL);
    if (n->crash_loop > 0 && !s->healed) {
        n->crash_loop--;
        fire(s, FAULT_CRASH_LOOP);
        n->crash_after_effects = (int64_t)prng_below(&s->prng, 60);
    }
}

bool sim_node_may_lose_disk(const struct sim *s, const struct sim_node *n)
{
    if (s->byzantine_node != 0) {
        return false; /* it is all that such a cluster bears */
    }
    bool redundant = operators_shrinking(s) || (operators_members(s) >= 3 && s->operators->now.factor >= 3 && !operators_busy(s));
    return redundant && (s->wiped_node == 0 || s->wiped_node == n->index + 1) && sim_others_whole(s, n);
}

static void maybe_wipe(struct sim *s, struct sim_node *n, bool must)
{
    if (must || (sim_node_may_lose_disk(s, n) && chance(s, FAULT_WIPE))) {
        s->wiped_node = n->index + 1;
        fire(s, FAULT_WIPE);
        start_wiped(s, n);
    }
}

void sim_node_replace_disk(struct sim *s, struct sim_node *n)
{
    maybe_wipe(s, n, true);
}

void sim_node_die(struct sim *s, struct sim_node *n, enum death how)
{
    if (!n->up) {
        return;
    }
    TRACE(s, "n%u dies (%s)", n->index + 1, how == DEATH_POWER ? "power" : "process");
    n->up = false;
    n->life++;
    n->crash_after_effects = -1;
    inbox_clear(n);
    long_apply_reset(n);
    net_node_gone(s, n, how);
    sim_conns_node_gone(s, n);
    if (n->opt.is_gateway) {
        sim_gateway_died(s, n);
        return;
    }
    n->partial_at_death = !sim_node_is_whole(s, n);
    cache_check_died(s, n, n->stopping);
    node_free(n->node);
    n->node = NULL;
    sim_disk_drop(n);
    if (how == DEATH_POWER) {
        sim_storage_crash(n->disk, &s->prng);
    } else {
        sim_storage_kill(n->disk);
    }
    effects_clear(&n->fx);
    if (!s->healed) {
        maybe_wipe(s, n, false);
    }
    if (!n->starting) {
        n->starting = true;
        uint64_t down = prng_chance(&s->prng, 500000) ? prng_range(&s->prng, 1000, 300000) : draw_exp(&s->prng, 2000000);
        sim_at(s, s->now_us + down, SIM_START, n->index, 0, 0, NULL);
    }
}
