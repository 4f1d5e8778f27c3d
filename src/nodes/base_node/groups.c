/* One group's replica inside a node: what it takes from its consensus object in a turn.
 *
 * Responsible for: log time, proposals, sending results to whoever asked, noticing changes of leadership. Not for: how entries are
 * applied (base_node/replica/apply.c), where requests come from (base_node/requests.c), nor how agreement is reached (consensus.h).
 *
 * Invariants: G1 entries are applied in index order, each once. G2 log time never falls within a group, across leaders
 * (a new leader goes on from the newest time in its log). G3 a result is sent to a remote asker only by the leader, to a local
 * one by every replica that applies it: the second answer to a request finds it gone and is dropped. */
#include "nodes/base_node/replica/apply.h"
#include "nodes/base_node/replica/apply_delay.h"
#include "nodes/base_node/replica/entries_in_memory.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/base_node/snapshots/snapshot_receiver.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/version_reports.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

#include "utils/alloc.h"
#include "utils/hash.h"

enum { QUIESCE_FAR_MS = 2000, CLOCK_SAY_MS = 60000 };

uint64_t node_origin(uint64_t uuid, uint64_t incarnation)
{
    uint64_t h = hash_u64(uuid ^ hash_u64(incarnation)) & ~(uint64_t)1;
    return h != 0 ? h : 2;
}

void group_init(struct node *n, uint32_t id)
{
    struct node_group *g = &n->groups[id];
    void *kept[SERVICE_IDS];
    memcpy(kept, g->priv, sizeof kept);
    *g = (struct node_group){.id = id, .cluster_version = n->faults->first_version};
    memcpy(g->priv, kept, sizeof kept);
    list_init(&g->pending[0]);
    list_init(&g->pending[1]);
    list_init(&g->chained);
    list_init(&g->reads);
    settled_init(&g->settled, n->faults->first_settled_index);
}

void group_host_machines(struct node *n, struct node_group *g)
{
    checkpoint_init(n, g);
    services_each(s) {
        if (g->machine[(*s)->id] == NULL) {
            g->machine[(*s)->id] = (*s)->machine->create(n, g->id);
            /* The first version is set too, because a machine that is restored from a snapshot is always told its version. */
            if ((*s)->machine->set_version != NULL) {
                (*s)->machine->set_version(g->machine[(*s)->id], g->cluster_version, g->applied_time);
            }
            if ((*s)->open_replica != NULL) {
                (*s)->open_replica(n, g);
            }
        }
    }
}

/* Where replicas may lie, requests bear what the protocol can prove. */
static void group_take_origin(struct node *n, const struct node_group *g)
{
    uint64_t origin = consensus_origin(g->consensus);
    n->origin = origin != 0 ? origin << 1 : n->origin;
}

void group_host(struct node *n, struct node_group *g, const struct consensus_recovered *r)
{
    syn_assert(g->consensus == NULL);
    struct consensus_options o = {
        .protocol = n->opt.protocol,
        .group = g->id,
        .self = n->opt.self,
        .seed = prng_u64(&n->prng),
        .election_ms_min = n->opt.election_ms_min,
        .election_ms_max = n->opt.election_ms_max,
        .heartbeat_ms = n->opt.heartbeat_ms,
        .append_bytes_max = (uint32_t)bound_of(n->opt.bounds, BOUND_APPEND_BYTES),
        .inflight_bytes_max = 1024 * 1024,
        .inflight_msgs_max = 128,
        .uncommitted_bytes_max = UNCOMMITTED_BYTES_MAX,
        .hold_ms = SNAPSHOT_HOLD_MS,
        .first_term = n->opt.first_term,
        .crypto = n->opt.crypto,
        /* Under PBFT only a restored cluster has an ID. It keeps the old cluster's signatures from being replayed. */
        .cluster = n->opt.cluster_key ^ n->cluster_id,
        .first_index = n->meta.first_index,
        .wall_ms = n->wall_ms,
        .slack_ms = n->opt.clock_slack_ms,
        .lost = g->disk_lost,
    };
    g->consensus = consensus_new(&o, r, n->now_ms);
    g->may = consensus_capabilities(g->consensus);
    group_take_origin(n, g);
    g->hosted = true;
    group_host_machines(n, g);
    bool replayed = r->applied_index > r->snapshot_index;
    g->applied = replayed ? r->applied_index : r->snapshot_index;
    g->applied_term = replayed ? r->applied_term : r->snapshot_term;
    g->term = r->term;
    settled_raise_barrier(g, r->snapshot_index); /* a snapshot does not say which entries it contains */
}

void group_unhost(struct node *n, struct node_group *g)
{
    group_update_counts(n, g, false);
    if (g->consensus != NULL) {
        consensus_free(g->consensus);
    }
    services_each(s) {
        if (g->machine[(*s)->id] != NULL) {
            if ((*s)->close_replica != NULL) {
                (*s)->close_replica(n, g);
            }
            node_discard(n, (*s)->machine->free, g->machine[(*s)->id]);
            g->machine[(*s)->id] = NULL;
        }
    }
    buf_fini(&g->snap.head);
    buf_fini(&g->snap.files);
    buf_fini(&g->snap.part);
    snapshot_receiver_free(g);
    snapshot_holds_fini(&g->holds);
    snapshot_install_reset(n, g);
    checkpoint_free(g);
    settled_fini(&g->settled);
    buf_fini(&g->deletions.encoded);
    free(g->digests);
    g->digests = NULL;
    list_each_safe(it, &g->reads) {
        struct pending_read *rd = CONTAINER_OF(it, struct pending_read, link);
        buf_fini(&rd->query);
        free(rd);
    }
}

void group_touch(struct node *n, struct node_group *g)
{
    schedule_mark(n, g->id);
    if (!g->dirty) {
        g->dirty = true;
        syn_assert(n->n_dirty < n->opt.groups);
        n->dirty[n->n_dirty++] = g->id;
    }
}

bool group_leads(const struct node_group *g)
{
    return g->hosted && g->leads;
}

bool group_accepts_reads(const struct node_group *g)
{
    return g->hosted && g->may.read && (g->ready || !g->leads);
}

bool group_takes_part(const struct node *n, const struct node_group *g)
{
    bool led = g->leader != 0 && g->heard_term <= g->term;
    return g->hosted && (led || config_find(&g->placement, n->opt.self) >= 0);
}

node_id_t group_leader_hint(const struct node *n, const struct node_group *g)
{
    return !g->hosted || group_takes_part(n, g) ? g->leader : g->heard_leader;
}

node_id_t group_reachable_leader(struct node *n, const struct node_group *g)
{
    node_id_t id = group_leader_hint(n, g);
    const struct node_peer *p = node_peer_of(n, id);
    return id == n->opt.self || (p != NULL && peer_linked(p)) ? id : 0;
}

void group_set_version(void *const *machines, uint32_t cluster_version, uint64_t log_ms)
{
    services_each(s) {
        if ((*s)->machine->set_version != NULL) {
            (*s)->machine->set_version(machines[(*s)->id], cluster_version, log_ms);
        }
    }
}

bool group_machines_are_ahead(void *const *machines, uint64_t index, uint64_t log_ms, uint64_t downtime_ms)
{
    services_each(s) {
        const struct machine_ops *ops = (*s)->machine;
        if (ops->is_ahead != NULL && ops->is_ahead(machines[(*s)->id], index, log_ms, downtime_ms)) {
            return true;
        }
    }
    return false;
}

/* Log time stands still until a new leader can be asked: nobody's time to live runs while nobody can renew. */
uint64_t group_log_now(const struct node *n, const struct node_group *g)
{
    if (g->may.keeps_proposals) { /* nobody keeps it alone: about what the next entry will have */
        return g->applied_time + (n->now_ms - g->applied_at_ms);
    }
    if (!(g->ready || g->clock_duty.resumed) || !g->may.keep_time) {
        return g->last_time;
    }
    uint64_t t = g->lead_time + (n->now_ms - g->lead_at_ms);
    return t > g->last_time ? t : g->last_time;
}

uint64_t group_duty_now(const struct node *n, const struct node_group *g)
{
    uint64_t now = group_log_now(n, g), wait = (uint64_t)g->may.turn * DUTY_TURN_MS;
    return now > wait ? now - wait : 0;
}

/* Returns true if a PBFT replica is below the floor version. It then orders only the members' reports and votes. */
static bool waits_for_reports(const struct node *n, const struct node_group *g)
{
    return g->checkpoints != NULL && !(floor_is_reached(n) && floor_covers_replica(g));
}

enum propose_result group_propose(struct node *n, struct node_group *g, slice_t payload, uint64_t *index)
{
    return group_propose_versioned(n, g, cluster_version_of(n, g), payload, index);
}

enum propose_result group_propose_versioned(struct node *n, struct node_group *g, uint32_t cluster_version, slice_t payload, uint64_t *index)
{
    if (switch_group_refuses(g, false, payload)) {
        return PROPOSE_BUSY; /* The leader's own entries, such as expiries, wait until the group reopens. */
    }
    if (waits_for_reports(n, g) && (payload.ptr[0] != SERVICE_META || payload.ptr[1] == META_CLOCK)) {
        return PROPOSE_CONFIG_PENDING;
    }
    enum propose_result r = g->clock_duty.unproposed_ms != 0 ? group_clock_propose_pause(n, g) : PROPOSE_OK;
    if (r != PROPOSE_OK) {
        return r;
    }
    uint64_t time = group_log_now(n, g);
    buf_clear(&n->scratch);
    buf_put_u8(&n->scratch, (uint8_t)cluster_version);
    buf_put_u64(&n->scratch, time);
    buf_append_slice(&n->scratch, payload);
    r = consensus_propose(g->consensus, ENTRY_VERSIONED, buf_slice(&n->scratch), n->now_ms, index);
    if (r == PROPOSE_OK) {
        g->ticket_proposed = *index;
        g->last_time = time;
        group_touch(n, g);
        if (n->batch_entries++ == 0) {
            n->batch_began_ms = n->now_ms;
        }
        metrics_add(&n->metrics, METRIC_CONSENSUS_PROPOSALS_TOTAL, 1);
    }
    return r;
}

bool group_transfer(struct node *n, struct node_group *g, node_id_t to)
{
    group_clock_tick(n, g);
    return consensus_transfer(g->consensus, to, n->now_ms);
}

static void group_became_leader(struct node *n, struct node_group *g, const struct consensus_status *st)
{
    g->last_time = g->may.keep_time ? group_newest_time(g, st) : g->last_time;
    g->led_since_ms = n->now_ms;
    node_log(n, LOG_INFO, ABOUT_GROUP(LEADING, g->id), "group %u: leading in term %llu", g->id, (unsigned long long)st->term);
    if (n->observer.became_leader != NULL) {
        n->observer.became_leader(n->observer.arg, g->id, st->term);
    }
}

/* Its votes are missing then, and nobody else can tell why. */
static void notice_clock(struct node *n, struct node_group *g, int64_t off_ms)
{
    if (off_ms == 0 || n->now_ms < g->clock_warned_ms) {
        return;
    }
    g->clock_warned_ms = n->now_ms + CLOCK_SAY_MS;
    node_log(n, LOG_ERROR, ABOUT(CLOCK), "this node's clock is %lld ms %s of what the other nodes agree on, and CLOCK_SLACK allows %u: it cannot vote; set the clock, by NTP say%s",
             (long long)(off_ms < 0 ? -off_ms : off_ms), off_ms < 0 ? "behind" : "ahead", n->opt.clock_slack_ms,
             off_ms < 0 ? "" : "; if it is right, batches keep reaching this node that late: check its load, disk and network");
}

static void trace_election(struct node *n, const struct node_group *g, uint64_t term, const char *what)
{
    struct buf *b = n->trace.on ? trace_begin(n, "election", NULL) : NULL;
    if (b != NULL) {
        buf_printf(b, ",\"group\":%u,\"term\":%llu,\"what\":\"%s\"", g->id, (unsigned long long)term, what);
        trace_end(n);
    }
}

/* Compares with what the last turn saw; the only place that reacts to a change of role, term or leader. */
static void group_notice(struct node *n, struct node_group *g)
{
    struct consensus_status st;
    replaced_disk_check_own(n, g);
    if (g->checkpoints != NULL) {
        version_reports_enable_formats(n, g);
    }
    consensus_status(g->consensus, &st);
    bool leads = st.leads, led = g->leads;
    g->may = consensus_capabilities(g->consensus);
    bool reigns = leads && st.leader == n->opt.self, new_reign = reigns && (!g->is_primary || st.term != g->term);
    bool changed = leads != led || (!g->may.keeps_proposals && (st.leader != g->leader || (leads && st.term != g->term)));
    bool new_term = !g->may.keeps_proposals && st.term != g->term;
    if (st.elections != g->elections) {
        g->elections = st.elections;
        trace_election(n, g, st.term, n->faults->election_event);
    }
    if (new_reign || (g->is_primary && !reigns)) {
        trace_election(n, g, st.term, new_reign ? "leader" : "stepped_down");
    }
    g->leads = leads;
    g->is_primary = reigns;
    g->led_term = reigns ? st.term : g->led_term;
    g->leader = st.leader;
    g->term = st.term;
    group_take_origin(n, g);
    notice_clock(n, g, st.clock_off_ms);
    if (new_reign) {
        group_became_leader(n, g, &st);
    }
    if (changed) {
        g->ready = false;
        g->clock_duty = (struct clock_duty){0};
        reads_drop(n, g);
        services_call(leader_changed, n, g);
        route_leader_changed(n, g);
        metrics_add(&n->metrics, METRIC_CONSENSUS_LEADER_CHANGES_TOTAL, 1);
        if (!leads && led) {
            node_log(n, LOG_INFO, ABOUT_GROUP_PEER(NOT_LEADING, g->id, st.leader), "group %u: no longer leading (term %llu, leader %s)", g->id,
                     (unsigned long long)st.term, st.leader ? node_name_of(n, st.leader) : "unknown");
        }
    } else if (new_term) {
        /* The same node leads again. It has stepped down in between, and has forgotten the requests that waited there. */
        route_leader_changed(n, g);
    }
    if (leads && !g->ready && st.ready && g->applied == st.commit && group_clock_resume(n, g) && floor_admits_leader(n, g)) {
        g->ready = true;
        services_call(leader_ready, n, g);
        members_tell_of(n, g);
        if (g->id == 0) {
            n->housekeeping_ms = n->now_ms; /* A new cluster gets its ID before its first clients come. */
        }
    }
}

/* Who asked, if that is another node that can be answered from here (G3). */
static struct node_peer *asker(struct node *n, const struct node_group *g, struct request_id req)
{
    struct node_peer *p = g->may.reply ? requester_by_origin(n, req.origin & ~(uint64_t)1) : NULL;
    return p != NULL && peer_linked(p) ? p : NULL;
}

static bool is_ours(const struct node *n, struct request_id req)
{
    return (req.origin & ~(uint64_t)1) == n->origin;
}

void group_send_reply(struct node *n, struct node_group *g, struct request_id req, struct reply a)
{
    settled_reply(n, g, g->settled.barrier, req, a);
}

void group_send_result(struct node *n, struct node_group *g, struct request_id req, slice_t result)
{
    group_send_reply(n, g, req, reply_result(result));
}

void group_send_status(struct node *n, struct node_group *g, struct request_id req, enum forward_status status)
{
    struct node_peer *p = is_ours(n, req) ? NULL : asker(n, g, req);
    if (is_ours(n, req) && status == FORWARD_WAITING) {
        request_is_waiting(n, req.seq);
    } else if (is_ours(n, req)) {
        request_refused(n, req.seq, status, 0, n->opt.self);
    } else if (p != NULL) {
        struct peer_msg m = {.kind = PEER_FORWARD_REPLY};
        m.u.forward_reply.req = req.seq;
        m.u.forward_reply.status = (uint8_t)status;
        links_send(n, p, &m);
    }
}

void group_send_unregistered(struct node *n, struct node_group *g, struct request_id req)
{
    group_send_status(n, g, req, FORWARD_NEED_ATTACH);
}

uint64_t group_digest(const struct node_group *g)
{
    uint64_t digest = 0;
    services_each(s) {
        digest ^= (*s)->machine->digest(g->machine[(*s)->id]);
    }
    return digest;
}

void group_deliver(struct node *n, struct node_group *g)
{
    schedule_mark(n, g->id); /* It may have been touched in an earlier turn, whose output was held. */
    group_notice(n, g);
    if (!apply_is_delayed(n, g)) {
        group_apply_committed(n, g);
    }
    group_notice(n, g);
    settled_advance(n, g);
    reads_confirmed(g);
    reads_serve(n, g);
    if (waits_for_reports(n, g)) {
        return;
    }
    services_each(s) {
        if (g->leads && (*s)->propose_due != NULL) {
            (*s)->propose_due(n, g);
        }
    }
    group_clock_duty(n, g);
}

static void group_wait_persist(struct node *n, struct node_group *g, uint64_t persist_no)
{
    if (n->waits_count == n->waits_cap) {
        uint32_t cap = n->waits_cap ? n->waits_cap * 2 : 64;
        struct persist_wait *w = xcalloc(cap, sizeof *w);
        for (uint32_t i = 0; i < n->waits_count; i++) {
            w[i] = n->waits[(n->waits_head + i) % n->waits_cap];
        }
        free(n->waits);
        n->waits = w;
        n->waits_cap = cap;
        n->waits_head = 0;
    }
    n->waits[(n->waits_head + n->waits_count++) % n->waits_cap] =
        (struct persist_wait){.seq = n->log_seq, .group = g->id, .persist_no = persist_no};
}

void node_open_log_write(struct node *n)
{
    if (n->log_buf.len == 0) {
        n->log_seq++;
    }
}

static void group_take_persist(struct node *n, struct node_group *g)
{
    struct consensus_persist p;
    while (consensus_take_persist(g->consensus, &p)) {
        node_open_log_write(n);
        if (entries_commit_record_due(n, g, p.entries.len) || p.hard_state || p.n_entries == 0) {
            log_put_hard_state(&n->log_buf, g->id, p.term, g->amnesiac ? GROUP_AMNESIAC : p.vote, p.commit);
        }
        if (p.n_entries > 0) {
            log_put_entries(&n->log_buf, g->id, p.first_index, p.n_entries, p.entries);
        }
        if (p.notes.len > 0 || p.notes_replace) {
            log_put_notes(&n->log_buf, g->id, p.notes_replace, p.notes);
        }
        group_wait_persist(n, g, p.persist_no);
    }
}

/* Log time. */
uint64_t group_next_due_ms(const struct node_group *g)
{
    uint64_t at = UINT64_MAX;
    services_each(s) {
        uint64_t due = (*s)->next_due_ms != NULL ? (*s)->next_due_ms(g) : UINT64_MAX;
        at = due < at ? due : at;
    }
    return at;
}

void group_weigh(struct node *n, struct node_group *g)
{
    uint64_t now = g->consensus != NULL ? consensus_log_bytes(g->consensus) : 0;
    now += queue_unwritten_bytes(g);
    n->held_bytes += now - g->held_bytes;
    g->held_bytes = now;
}

bool node_memory_above(const struct node *n, uint32_t quarters)
{
    return n->opt.held_bytes_max > 0 && n->held_bytes > n->opt.held_bytes_max / 4 * quarters;
}

void group_turn(struct node *n, struct node_group *g)
{
    if (!list_empty(&g->reads) && reads_ask(n, g)) {
        group_touch(n, g); /* alone in its group it has its answer already */
    }
    if (g->leads) {
        uint64_t due = g->ready ? group_next_due_ms(g) : 0;
        uint64_t now = group_log_now(n, g);
        bool far = due > now && due - now > QUIESCE_FAR_MS;
        consensus_allow_quiesce(g->consensus, far && list_empty(&g->reads) && !g->snap.making && n->now_ms >= g->awake_until_ms, n->now_ms);
    }
    group_take_persist(n, g);
    struct consensus_msg m;
    while (consensus_take_msg(g->consensus, &m)) {
        struct node_peer *p = node_peer_of(n, m.to);
        if (p != NULL && peer_linked(p)) {
            struct peer_msg pm = {.kind = PEER_CONSENSUS, .u.consensus = m};
            links_send(n, p, &pm);
        }
    }
    snapshot_serve(n, g);
    entries_request_reads(n, g);
    snapshot_finish(n, g);
    snapshot_receiver_turn(n, g);
    n->faults->snapshot_turn(n, g);
    entries_evict(n, g);
    group_weigh(n, g);
}

uint64_t group_deadline(const struct node *n, const struct node_group *g)
{
    if (reads_are_due(g)) {
        return n->now_ms;
    }
    uint64_t at = g->consensus != NULL ? consensus_deadline_ms(g->consensus) : UINT64_MAX;
    at = costly_deadline(n, g) < at ? costly_deadline(n, g) : at;
    at = apply_delay_deadline_ms(n, g) < at ? apply_delay_deadline_ms(n, g) : at;
    if (snapshot_has_step(g) && g->snap.next_step_ms < at) {
        at = g->snap.next_step_ms;
    }
    services_each(s) {
        uint64_t wake = g->leads && g->ready && (*s)->leader_wake_ms != NULL ? (*s)->leader_wake_ms(n, g) : UINT64_MAX;
        at = wake < at ? wake : at;
        wake = g->hosted && !g->state_released && (*s)->replica_wake_ms != NULL ? (*s)->replica_wake_ms(g) : UINT64_MAX;
        at = wake < at ? wake : at;
    }
    uint64_t tick = g->leads && g->ready ? group_clock_wake_ms(n, g) : UINT64_MAX;
    return tick < at ? tick : at;
}
