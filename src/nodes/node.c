/* The dispatch of a node's events (docs/internals/architecture.md, "One LOCK.ACQUIRE"); node_lifecycle.c makes and frees it.
 *
 * Responsible for: handing each event to the room it belongs to, and the end of a turn, where batched effects leave in the
 * order that durability demands. Not for: what any of those rooms does.
 *
 * Invariants: effects of one step leave in list order; nothing in them depends on bytes that are not durable (R6: the
 * consensus keeps such messages back until EV_LOG_DONE); log time and clocks never fall inside a node. */
#include "nodes/base_node/members.h"
#include "nodes/base_node/recovery/archive_source.h"
#include "nodes/base_node/recovery/old_copy.h"
#include "nodes/base_node/peers/link_flow.h"
#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/base_node/replica/successor.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

#include "storage/store.h"
#include "utils/mutant.h"

#include <stdarg.h>
#include <stdio.h>

enum { HOUSEKEEPING_MS = 100, AWAKE_MS = 3, HOLD_MS = 2, QUICK_FLUSH_US = 1000, STOOD_STILL_MS = 5000, DAMAGED_RETRY_MS = 5000 };

void node_discard(struct node *n, void (*discard)(void *what), void *take_what)
{
    if (take_what != NULL && n->fx != NULL && !MUTANT("SNAPSHOT_FREE")) {
        struct effect *e = effects_add(n->fx, EF_DISCARD);
        e->discard = discard;
        e->what = take_what;
    } else if (take_what != NULL) {
        discard(take_what);
    }
}

void node_stay_awake(struct node *n)
{
    n->awake_until_ms = n->now_ms + AWAKE_MS;
}

bool node_disk_is_quick(const struct node *n)
{
    return n->usual_flush_us <= QUICK_FLUSH_US;
}

void node_log_text(struct node *n, enum log_level level, struct log_about about, slice_t text)
{
    if (n->fx == NULL) {
        return;
    }
    struct effect *e = effects_add(n->fx, EF_LOGLINE);
    e->value = level;
    e->index = about.event;
    e->group = about.group;
    e->peer = about.peer;
    buf_append_slice(&e->data, text);
}

void node_log(struct node *n, enum log_level level, struct log_about about, const char *fmt, ...)
{
    char line[512];
    va_list ap;
    va_start(ap, fmt);
    int len = vsnprintf(line, sizeof line, fmt, ap);
    va_end(ap);
    syn_assert(len >= 0);
    node_log_text(n, level, about, slice_of(line, (size_t)len < sizeof line ? (size_t)len : sizeof line - 1));
}

/* The consensus objects are made at the first event: recovery may have restored snapshots in between. */
static void node_begin(struct node *n)
{
    n->begun = true;
    if (n->opt.is_gateway) {
        gateway_begin(n);
    }
    if (n->version_too_old) {
        cluster_version_halt(n, "this directory was written by a newer program: start that one");
        for (uint32_t i = 0; i < n->opt.groups; i++) {
            n->groups[i].hosted = n->groups[i].dirty = false; /* the log may have said so only now */
        }
        n->n_dirty = 0;
        return;
    }
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct node_group *g = &n->groups[i];
        if (!g->hosted) {
            continue;
        }
        const struct store_group *sg = g->recover_run;
        group_host(n, g, &g->recover);
        if (sg->n_entries > 0) {
            consensus_restore_entries(g->consensus, sg->first_index, buf_slice(&sg->run), sg->n_entries);
        }
        g->recover_run = NULL;
        if (g->checkpoints != NULL) {
            checkpoint_publish(g);
        }
        rejoin_update_vote(n, g);
        rejoin_config_seen(n, g);
        group_touch(n, g);
    }
}

static void node_log_done(struct node *n, uint64_t seq, uint64_t flush_us)
{
    syn_assert(seq <= n->log_seq);
    metrics_set(&n->metrics, METRIC_WAL_SIZE_BYTES, n->disk.log);
    n->log_done = seq > n->log_done ? seq : n->log_done;
    uint64_t counted_us = flush_us < 2 * QUICK_FLUSH_US ? flush_us : 2 * QUICK_FLUSH_US; /* One stall does not make a disk slow. */
    n->usual_flush_us = (n->usual_flush_us * 7 + counted_us) / 8;
    disk_health_on_written(n, flush_us / 1000);
    metrics_observe_us(&n->metrics, METRIC_WAL_FSYNC_SECONDS, flush_us);
    while (n->waits_count > 0) {
        struct persist_wait *w = &n->waits[n->waits_head];
        if (w->seq > n->log_done) {
            break;
        }
        struct node_group *g = &n->groups[w->group];
        if (g->hosted) { /* else its replica has ended since */
            consensus_persisted(g->consensus, w->persist_no);
            group_touch(n, g);
        }
        n->waits_head = (n->waits_head + 1) % n->waits_cap;
        n->waits_count--;
    }
    rejoin_persisted(n);
}

static void group_tick(struct node *n, struct node_group *g)
{
    const struct node_peer *p = node_peer_of(n, g->leader);
    consensus_read_until(g->consensus, n->read_ms);
    if (p != NULL && peer_linked(p)) {
        consensus_on_node_contact(g->consensus, g->leader, p->heard_ms);
    }
    consensus_tick(g->consensus, n->now_ms);
    group_touch(n, g);
}

/* This disk does not give back what it was given: whoever has it whole shall lead. */
static void damaged_duty(struct node *n, struct node_group *g)
{
    if (!g->damaged || n->now_ms < g->damaged_retry_ms) {
        return;
    }
    g->damaged = false;
    g->damaged_retry_ms = n->now_ms + DAMAGED_RETRY_MS;
    node_log(n, LOG_ERROR, ABOUT_GROUP(DAMAGED, g->id), "group %u: messages on this node's disk cannot be read or are damaged; if this goes on, move the data directory away and let "
             "the node rejoin", g->id);
    if (group_leads(g)) {
        successor_hand_over(n, g, HANDOVER_DISK_DAMAGED, 0);
    }
}

static void node_timers(struct node *n)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (schedule_is_due(n, i)) {
            group_tick(n, &n->groups[i]);
        }
    }
    links_timers(n);
    route_timers(n);
    doors_timers(n);
    services_call(run_timers, n);
    if (n->now_ms >= n->housekeeping_ms && n->opt.is_gateway) {
        n->housekeeping_ms = n->now_ms + HOUSEKEEPING_MS;
        gateway_duty(n);
    } else if (n->now_ms >= n->housekeeping_ms && floor_is_dormant(n) && !n->fresh) {
        n->housekeeping_ms = n->now_ms + HOUSEKEEPING_MS;
        wall_clock_update(n);
        floor_duty(n);
    } else if (n->now_ms >= n->housekeeping_ms) {
        n->housekeeping_ms = n->now_ms + HOUSEKEEPING_MS;
        schedule_mark_all(n); /* The duties below may change any group. */
        floor_duty(n);
        peers_duty(n);
        gateways_duty(n);
        wall_clock_update(n);
        busy_duty(n); /* The ranking below needs its finding now, because a starved node's next turn comes late. */
        link_health_duty(n, HOUSEKEEPING_MS);
        for (uint32_t i = 0; i < n->opt.groups; i++) {
            struct node_group *g = &n->groups[i];
            bool fixed = consensus_is_bft(n->opt.protocol); /* members */
            if (!fixed) {
                retire_duty(n, g);
            }
            if (g->hosted && fixed) {
                services_call(cron, n, g);
                space_duty(n, g);
            } else if (g->hosted) {
                members_duty(n, g);
                old_copy_duty(n, g);
                replaced_disk_duty(n, g);
                rejoin_ask(n, g);
                settled_duty(n, g);
                services_call(cron, n, g);
                damaged_duty(n, g);
                space_duty(n, g);
            }
        }
        services_node_cron(n);
        switch_duty(n);
        restored_duty(n);
        divergence_duty(n);
        archive_duty(n);
        processors_duty(n);
        views_duty(n);
        doors_update_watchers(n);
        doors_failover(n);
        disk_health_duty(n);
        peer_condition_announce(n);
    }
    shutdown_timers(n);
}

static uint64_t node_next_deadline(struct node *n)
{
    uint64_t at = n->housekeeping_ms;
    uint64_t others[] = {schedule_update(n), links_deadline(n), wheel_next_ms(&n->wheel), doors_deadline(n), route_deadline(n),
                         cluster_meta_deadline(n), bootstrap_deadline(n), shutdown_deadline_ms(n)};
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        at = others[i] < at ? others[i] : at;
    }
    services_each(s) {
        uint64_t due = (*s)->next_timer_ms != NULL ? (*s)->next_timer_ms(n) : UINT64_MAX;
        at = due < at ? due : at;
    }
    return at;
}

/* Returns true if a log write is in progress and should end so soon that waiting for it costs less than the frames and wake-ups that it saves. */
static bool flush_ends_soon(const struct node *n)
{
    return n->log_done < n->log_seq && node_disk_is_quick(n) && n->now_ms - n->log_began_ms < HOLD_MS;
}

/* Returns true if the groups' records and messages should wait for a later turn (docs/internals/event-loop.md, "Batching"). Nothing waits for a slow disk:
 * entries and acknowledgements leave at once, so several batches are in flight, and each node's log thread combines what arrives during its own sync. */
static bool node_holds(const struct node *n)
{
    if (n->log_done < n->log_seq) {
        return flush_ends_soon(n);
    }
    /* Linger: those who were answered by the last batches are about to ask again; a batch of a few now would make them all wait for
     * two flushes. Never with one client, never longer than a clock tick. A service may postdate the batch by another tick, which counts only if no
     * other group and no read would wait. */
    bool is_postdated = n->now_ms < n->batch_began_ms && n->n_dirty == 1 && list_empty(&n->groups[n->dirty[0]].reads);
    return n->batch_entries > 0 && n->batch_entries * 4 < n->batch_expected * 3 && (n->now_ms == n->batch_began_ms || is_postdated);
}

/* A batch leaves: what to expect of the next one follows it up at once, and down slowly. */
static void node_batch_left(struct node *n)
{
    uint32_t slower = n->batch_expected - (n->batch_expected + 3) / 4; /* to nothing: one client that is left must not wait for others */
    n->batch_expected = n->batch_entries > slower ? n->batch_entries : slower;
    n->batch_entries = 0;
}

/* Groups that are touched meanwhile have their turn in the next one, which comes at once. */
static void node_turn_groups(struct node *n)
{
    uint32_t *turn = n->dirty;
    uint32_t count = n->n_dirty;
    n->dirty = n->dirty_next;
    n->dirty_next = turn;
    n->n_dirty = 0;
    for (uint32_t i = 0; i < count; i++) {
        n->groups[turn[i]].dirty = false;
    }
    for (uint32_t i = 0; i < count; i++) {
        group_turn(n, &n->groups[turn[i]]);
    }
}

/* Two passes, so that what applying proposes (session hand-overs, due expiries) still rides in this turn's write. */
static void node_turn_end(struct node *n)
{
    costly_begin_turn(n);
    if (n->now_ms >= n->deadline_ms) {
        node_timers(n);
    }
    n->turn_no++;
    old_copy_turn(n);
    if (!n->opt.is_gateway) {
        bootstrap_duty(n);
    }
    doors_turn(n);
    services_turn(n);
    for (uint32_t i = 0; i < n->n_dirty; i++) {
        struct node_group *g = &n->groups[n->dirty[i]];
        group_deliver(n, g);
    }
    services_turn(n);
    bool hold = node_holds(n);
    if (!hold) {
        node_turn_groups(n);
        node_batch_left(n);
    }
    if (n->log_buf.len > 0) {
        n->log_began_ms = n->now_ms;
        struct effect *e = effects_add(n->fx, EF_LOG);
        e->seq = n->log_seq;
        metrics_add(&n->metrics, METRIC_WAL_BYTES_TOTAL, n->log_buf.len);
        space_logged(n, n->log_buf.len);
        disk_health_on_write(n, n->log_buf.len);
        buf_swap(&e->data, &n->log_buf);
        buf_clear(&n->log_buf);
    }
    cluster_meta_turn(n);
    services_flush(n);
    if (!doors_are_crowded(n)) {
        link_flow_send_echoes(n);
    }
    links_flush(n);
    doors_flush(n);
    doors_resume_throttled(n);
    n->deadline_ms = node_next_deadline(n);
    if (!hold && n->n_dirty > 0) {
        n->deadline_ms = n->now_ms;
    } else if (n->n_dirty > 0) {
        uint64_t at = n->log_done < n->log_seq ? n->log_began_ms + HOLD_MS : n->batch_began_ms + 1;
        n->deadline_ms = at < n->deadline_ms ? at : n->deadline_ms;
    }
}

static bool is_for_replica(const struct event *ev)
{
    return ev->type >= EV_SNAP_WRITTEN && ev->type <= EV_SNAP_READ;
}

static void node_disk_status(struct node *n, const struct event *ev)
{
    space_on_disk_status(n, ev->offset, ev->index);
    n->disk.usable = ev->usable_bytes;
    n->disk.segment = ev->segment_bytes;
}

static void node_space(struct node *n, uint64_t level)
{
    bool low = level > 0;
    n->space_full = level > 1;
    n->disk.low = low;
    if (n->space_low != low) {
        n->space_low = low;
        peer_condition_announce(n);
        node_log(n, low ? LOG_ERROR : LOG_INFO, ABOUT(DISK_SPACE),
                 low ? "disk is full: new writes are refused until there is room" : "disk has room again: writes go on");
    }
}

/* A node whose Redis stays away disconnects from its peers, which go on as if it were down. */
static void node_store_reach(struct node *n, enum store_reach reach, const char *why)
{
    n->store_reach = reach;
    if (reach == REACH_OK) {
        node_log(n, LOG_INFO, ABOUT(STORE_WAIT), "Redis answers again");
    } else if (reach == REACH_STALLED) {
        node_log(n, LOG_WARN, ABOUT(STORE_WAIT), "waiting for Redis, and not ready until it answers: %s", why);
    } else {
        node_log(n, LOG_ERROR, ABOUT(STORE_WAIT), "still waiting for Redis, disconnected from the cluster: %s", why);
        links_drop_all(n, "this node is waiting for its Redis");
    }
}

static void node_dispatch(struct node *n, struct event *ev)
{
    struct node_group *g = ev->group < n->opt.groups ? &n->groups[ev->group] : NULL;
    if (is_for_replica(ev)) {
        if (!g->hosted) {
            return; /* The replica was removed while the disk worked for it. */
        }
        schedule_mark(n, g->id);
    }
    switch (ev->type) {
    case EV_TURN_END:
        doors_turn_begins(n, ev->value);
        node_turn_end(n);
        break;
    case EV_TIMER: break; /* the turn's end looks at the clock */
    case EV_CONN_OPENED: doors_opened(n, ev->conn, ev->door, (unsigned)ev->value, ev->text, ev->data); break;
    case EV_CONN_DATA: ev->consumed = doors_data(n, ev->conn, ev->data); break;
    case EV_CONN_CLOSED: doors_closed(n, ev->conn); break;
    case EV_CONN_ENDED:
        if (ev->value == 1) {
            blocked_on_half_close(n, ev->conn);
        } else {
            ev->ok = doors_input_ended(n, ev->conn);
        }
        break;
    case EV_CONN_DRAINED:
        ev->ok = doors_drained(n, ev->conn);
        for (size_t at = 0; at < ev->data.len; at += sizeof(conn_id_t)) {
            ev->ok |= doors_drained(n, le64_get(ev->data.ptr + at));
        }
        break;
    case EV_CONN_STUCK:
        for (size_t at = 0; at < ev->data.len; at += sizeof(conn_id_t)) {
            doors_client_stalled(n, le64_get(ev->data.ptr + at));
        }
        break;
    case EV_CONN_CROWDED: ev->ok = doors_evict_unauthenticated(n); break;
    case EV_CONN_NO_SPARE: doors_evict_spare(n, ev->door); break;
    case EV_CONN_REFUSED: metrics_refused(&n->metrics, (enum refused_reason)ev->value); break;
    case EV_LINK_UP: links_up(n, ev->link, ev->peer, ev->text); break;
    case EV_LINK_FRAME: ev->ok = links_frame(n, ev->link, ev->data); break;
    case EV_LINK_DOWN: links_down(n, ev->link); break;
    case EV_LINK_PART: links_partial_frame(n, ev->link); break;
    case EV_LINK_BAD: links_no_frame(n, ev->link, ev->text); break;
    case EV_DIAL_FAILED: links_dial_failed(n, ev->peer); break;
    case EV_LOG_DONE:
        node_disk_status(n, ev);
        n->log_blocks = ev->blocks > n->log_blocks ? ev->blocks : n->log_blocks;
        node_log_done(n, ev->seq, ev->value);
        break;
    case EV_LOG_SPACE:
        node_disk_status(n, ev);
        n->log_ends = ev->last && ev->value > 0;
        node_space(n, ev->value);
        break;
    case EV_STORE_REACH: node_store_reach(n, (enum store_reach)ev->value, ev->text); break;
    case EV_SNAP_WRITTEN:
        g->space.stored_bytes_next = ev->value;
        n->faults->snapshot_written(n, g, ev);
        break;
    case EV_SNAP_RAW: snapshot_raw(n, g, ev); break;
    case EV_LOG_READ:
    case EV_SNAP_READ: n->faults->catch_up_read(n, g, ev); break;
    case EV_BACKLOG_WRITTEN:
    case EV_BACKLOG_LOADED: queue_on_disk(n, g, ev); break;
    case EV_DROPPED: retire_on_dropped(g); break;
    case EV_CLUSTER_META_WRITTEN: cluster_meta_on_written(n, ev->index, ev->ok); break;
    case EV_SHUTDOWN: (n->opt.is_gateway ? gateway_leave : node_shutdown)(n); break;
    case EV_WORKED: ev->worked(n, ev->what); break;
    default: SYN_UNREACHABLE();
    }
}

void node_set_blocking_disk(struct node *n, struct blocking_disk disk)
{
    n->blocking_disk = disk;
}

/* Discards the effects of this step, as if the process had crashed before it, and ends the process. */
static void stop_unreadable(struct node *n)
{
    effects_clear(n->fx);
    node_log(n, LOG_ERROR, ABOUT_GROUP(DAMAGED, n->unreadable->id),
             "group %u: stopping, because a log entry needs messages or stream entries that cannot be read from this node's disk; if this "
             "happens again, move the data directory away and let the node rejoin", n->unreadable->id);
    effects_add(n->fx, EF_STOP)->value = NODE_EXIT_UNREADABLE;
}

void node_step(struct node *n, struct event *ev, struct effects *fx)
{
    if (n->unreadable != NULL) {
        return;
    }
    syn_assert(ev->now_ms >= n->now_ms);
    uint64_t previous_ms = n->now_ms;
    n->now_ms = ev->now_ms;
    uint64_t read_ms = ev->now_ms > ev->unread_ms ? ev->now_ms - ev->unread_ms : 0; /* the clock may have begun just now */
    n->read_ms = read_ms > n->read_ms ? read_ms : n->read_ms;
    if (n->busy.active) {
        busy_advance(n, previous_ms);
    }
    /* Housekeeping runs several times a second, so a long gap that no command explains means that the process was stopped. */
    bool woke = n->now_ms - previous_ms > STOOD_STILL_MS && busy_waited_ms(n, previous_ms) > STOOD_STILL_MS;
    wall_clock_set(n, ev->wall_ms);
    n->fx = fx;
    cache_update_clock(n);
    if (!n->begun) {
        for (uint32_t i = 0; i < n->startup_effects.count; i++) {
            effects_move(fx, &n->startup_effects.items[i]);
        }
        effects_fini(&n->startup_effects);
        node_begin(n);
    }
    if (n->groups[0].consensus != NULL) {
        consensus_set_wall_clock(n->groups[0].consensus, n->wall_ms);
    }
    for (uint32_t i = 0; woke && i < n->opt.groups; i++) {
        locks_restart_ttls(n, &n->groups[i]);
    }
    node_dispatch(n, ev);
    if (n->unreadable != NULL) {
        stop_unreadable(n);
    } else if (n->opt.sim_checks) {
        node_check(n);
    }
    n->fx = NULL;
}

void node_measured(struct node *n, const struct metrics_process *p)
{
    uint64_t peak = n->metrics.process.peak_resident_bytes;
    n->metrics.process = *p;
    n->metrics.process.peak_resident_bytes = p->resident_bytes > peak ? p->resident_bytes : peak;
    n->metrics.process.started_wall_ms = n->started_wall_ms;
    metrics_set(&n->metrics, METRIC_TLS_CERTIFICATE_EXPIRY, p->certificate_until_s);
    const struct { const char *name; uint64_t until_s; } parts[] = {
        {"leaf", p->certificate_until_s}, {"intermediate", p->intermediate_until_s}, {"ca", p->ca_until_s}};
    metrics_forget_named(&n->metrics, METRIC_TLS_CHAIN_EXPIRY);
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++) {
        if (parts[i].until_s != 0) {
            metrics_set_named(&n->metrics, METRIC_TLS_CHAIN_EXPIRY, slice_str(parts[i].name), SLICE_NONE, parts[i].until_s);
        }
    }
}

void node_link_measured(struct node *n, link_id_t link, uint64_t round_trip_us)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (n->peers[i].link == link) {
            n->peers[i].round_trip_us = round_trip_us;
        }
    }
}

uint64_t node_deadline_ms(const struct node *n)
{
    return n->deadline_ms;
}

uint64_t node_held_for(const struct node *n)
{
    return flush_ends_soon(n) && n->now_ms >= n->awake_until_ms ? n->log_seq : 0;
}

void node_check(const struct node *n)
{
    doors_check(n);
    syn_assert(n->log_done <= n->log_seq);
    syn_assert(n->n_dirty <= n->opt.groups);
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct node_group *g = &n->groups[i];
        if (g->hosted && g->consensus != NULL) {
            consensus_check(g->consensus);
            services_check_invariants(n, g);
        }
    }
}

const struct consensus *node_consensus(const struct node *n, uint32_t group)
{
    return n->groups[group].hosted ? n->groups[group].consensus : NULL;
}

uint64_t node_digest(const struct node *n, uint32_t group)
{
    return group_digest(&n->groups[group]);
}

uint64_t node_state_hash(const struct node *n, uint32_t group)
{
    uint64_t hash = 0;
    services_each(s) {
        hash ^= (*s)->machine->state_hash != NULL ? (*s)->machine->state_hash(n->groups[group].machine[(*s)->id]) : 0;
    }
    return hash;
}

uint32_t node_group_version(const struct node *n, uint32_t group)
{
    return n->groups[group].cluster_version;
}

uint64_t node_applied(const struct node *n, uint32_t group)
{
    return n->groups[group].applied;
}

bool node_has_diverged(const struct node *n)
{
    return n->divergence.found;
}

uint32_t node_cluster_version(const struct node *n)
{
    return n->cluster_version;
}

void node_observe(struct node *n, const struct node_observer *o)
{
    n->observer = o != NULL ? *o : (struct node_observer){0};
}
