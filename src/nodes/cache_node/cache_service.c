/* Plugs the cache into the node as a service (service.h). This file wires up the state machine, opens and closes the
 * per-replica state, and dispatches writes and queries. */
#include "nodes/cache_node/group_cache.h"

#include "nodes/base_node/links.h"
#include "nodes/base_node/reads.h"
#include "nodes/cache_node/machine/cache_authorize.h"
#include "nodes/cache_node/cache_reply_format.h"
#include "nodes/cache_node/cache_service.h"
#include "nodes/cache_node/change_log.h"
#include "nodes/cache_node/command_writes.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/machine/directory_cost.h"
#include "nodes/cache_node/script_budget.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/keyspace/host/stream_links.h"
#include "nodes/legacy/replay/cache_txn_ops.h"
#include "nodes/legacy/replay/script_entries.h"
#include "nodes/legacy/replay/other_types.h"
#include "nodes/legacy/replay/script_calls.h"
#include "lua/scripts.h"
#include "nodes/service_calls.h"
#include "nodes/services.h"

enum { CHECK_TURNS = 97, FLUSH_MS_MIN = 300 };
/* The memory limit of all groups together, until a log entry sets another. This constant must never change, because
 * replaying an existing log with another limit would accept or refuse different writes. */
static const uint64_t INITIAL_MEMORY_BYTES = 8ull << 30;

/* --- State machine */

struct scripts *cache_scripts(struct node *n)
{
    if (cache_here(n)->scripts == NULL) {
        cache_here(n)->scripts = scripts_new(n->opt.script_memory);
    }
    return cache_here(n)->scripts;
}

static const char *other_type(void *group, slice_t key)
{
    return streams_await_adoption(group) ? cache_other_type(group, key, false) : NULL;
}

static const struct policy_table *group_policies(void *group)
{
    return &engine_machine(group)->policies;
}

static void *create(struct node *n, uint32_t group)
{
    uint32_t members = consensus_is_bft(n->opt.protocol) ? n->opt.n_members : 0;
    uint32_t groups = n->layout.has_keys ? node_groups_of(n, SERVICE_CACHE).count : n->opt.groups;
    struct cache_sm_options o = {.members = members,
                                 .group = group,
                                 .hash_key = n->opt.cluster_key,
                                 .own_key = n->hash_key,
                                 .scripts = cache_scripts(n),
                                 .memory_bytes = INITIAL_MEMORY_BYTES / groups,
                                 .dedup_ms = bound_of(n->opt.bounds, BOUND_IDEM_MS),
                                 .dedup_count = (uint32_t)bound_of(n->opt.bounds, BOUND_IDEM_ENTRIES),
                                 .bounds = n->opt.bounds,
                                 .other = cache_call_other,
                                 .other_type = other_type,
                                 .release = group_release_stream,
                                 .release_all = group_release_streams,
                                 .external_bytes = group_stream_bytes,
                                 .stream_bytes = group_database_stream_bytes,
                                 .policies = group_policies,
                                 .refused = memory_sharing_refused,
                                 .expired = key_events_expired,
                                 .has_unlisted = group_has_streams_without_keys,
                                 .other_arg = &n->groups[group]};
    /* Under PBFT (members > 0) no node caches keys, so there is no directory of cached copies. */
    o.directory_keys = members == 0 ? DIRECTORY_KEYS / groups : 0;
    return cache_sm_new(&o);
}

static void destroy(void *sm)
{
    cache_sm_free(sm);
}

static void set_version(void *sm, uint32_t cluster_version, uint64_t log_ms)
{
    (void)log_ms;
    cache_sm_set_version(sm, cluster_version);
}

static void set_downtime(void *sm, uint64_t downtime_ms)
{
    cache_sm_set_downtime(sm, downtime_ms);
}

static uint64_t digest(const void *sm)
{
    return cache_sm_digest(sm);
}

static void reset_digest(void *sm)
{
    cache_sm_reset_digest(sm);
}

static uint64_t snapshot_bytes(const void *sm)
{
    struct cache_sm_stats s;
    cache_sm_stats(sm, &s);
    return s.bytes + s.fill_bytes;
}

static void begin_snapshot(void *sm, struct buf *head, struct buf *files)
{
    (void)head, (void)files;
    cache_sm_snapshot_begin(sm);
}

static bool step_snapshot(void *sm, size_t bytes, struct buf *out, uint8_t *id)
{
    *id = SERVICE_CACHE;
    return cache_sm_snapshot_step(sm, bytes, out);
}

static void abort_snapshot(void *sm)
{
    cache_sm_snapshot_abort(sm);
}

static bool restore_piece(void *sm, uint8_t id, slice_t bytes)
{
    (void)id;
    return cache_sm_restore_piece(sm, bytes);
}

static bool restore_end(void *sm)
{
    return cache_sm_restore_end(sm);
}

static bool is_ahead(const void *sm, uint64_t index, uint64_t log_ms, uint64_t downtime_ms)
{
    return cache_sm_is_ahead(sm, index, log_ms + downtime_ms);
}

static const struct machine_ops MACHINE = {
    .create = create,
    .free = destroy,
    .set_version = set_version,
    .set_downtime = set_downtime,
    .digest = digest,
    .snapshot_bytes = snapshot_bytes,
    .reset_digest = reset_digest,
    .snapshot_begin = begin_snapshot,
    .snapshot_step = step_snapshot,
    .snapshot_abort = abort_snapshot,
    .restore_piece = restore_piece,
    .restore_end = restore_end,
    .is_ahead = is_ahead,
};

/* --- Node */

void cache_update_clock(struct node *n)
{
    cacher_clock(cache_here(n)->cacher, n->now_ms, n->wall_ms);
}

void cache_flush_output(struct node *n)
{
    track_flush(n);
    change_logs_serve(n);
    cache_flush_links(n);
}

/* With write-back, changed copies must be flushed before their groups' leaders stop too. The node stays up for at least
 * FLUSH_MS_MIN, so that it can accept the flushes of other nodes that stop at the same time. A leader also waits for
 * the leases that it has lent to gateways, or its successor would have to wait for its own. */
bool cache_delays_shutdown(struct node *n, uint64_t since_ms)
{
    return n->opt.cache_back ? !cacher_flush_all(cache_here(n)->cacher) || since_ms < FLUSH_MS_MIN
                             : lending_has_leases(n);
}

void cache_on_peer_frame(struct node *n, struct node_peer *p, const struct peer_msg *m)
{
    node_stay_awake(n);
    cache_on_peer(n, p->member.id, m->u.cache.messages);
}

void cache_set_tracing(struct node *n, bool on)
{
    cacher_set_trace(cache_here(n)->cacher, on);
}

void cache_check_invariants(const struct node *n, const struct node_group *g)
{
    if ((n->turn_no + g->id) % CHECK_TURNS == 0) {
        cache_sm_check(cache_machine(g));
    }
    if ((n->turn_no + n->opt.groups) % CHECK_TURNS == 0 && g->id == 0) {
        cacher_check(cache_here(n)->cacher);
    }
}

/* --- Replica */

static void open_replica(struct node *n, struct node_group *g)
{
    struct group_cache *q = group_cache(g);
    q->n = n;
    q->group = g->id;
    list_init(&q->held);
}

static void close_replica(struct node *n, struct node_group *g)
{
    struct group_cache *q = group_cache(g);
    cache_end_home(q);
    cache_drop_held(q);
    cache_end_memory(n, g);
    buf_fini(&q->proposed);
    buf_fini(&q->written);
    buf_fini(&q->rights_asked);
    *q = (struct group_cache){0};
}

void cache_home_moved(struct node *n, struct node_group *g)
{
    cacher_home_changed(cache_here(n)->cacher, g->id);
}

void cache_peer_restarted(struct node *n, node_id_t peer)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct group_cache *q = group_cache(&n->groups[i]);
        if (q != NULL && q->home != NULL) {
            home_holder_restarted(q->home, peer);
        }
    }
}

static void propose_due(struct node *n, struct node_group *g)
{
    struct home *h = group_cache(g)->home;
    if (h != NULL) {
        /* A read of an expired key may wait for an entry of any service (home_io.expiry_awaits). */
        home_clock(h, n->now_ms);
        home_entry_applied(h, g->applied);
    }
    script_budget_refill(n, g);
    cache_propose_due(n, g);
}

/* script_budget_refill() may postpone a refill, so it is retried here in case nothing else happens in the group. */
static void housekeeping(struct node *n, struct node_group *g)
{
    script_budget_refill(n, g);
    cache_housekeeping(n, g);
    cache_discard_released(n, g); /* A snapshot may have released data since the last entry. */
}

/* --- Requests */

static slice_t operation(slice_t payload)
{
    return slice_of(payload.ptr + 1, payload.len - 1);
}

static enum space_need space_needed(slice_t payload)
{
    slice_t op = operation(payload);
    uint8_t kind = op.len > 0 ? op.ptr[0] : 0;
    return kind == CACHE_ENTRY_DUE || kind == CACHE_ENTRY_UNHOLD || kind == CACHE_ENTRY_UNFILL ? SPACE_FREES
                                                                                               : SPACE_CONSUMES;
}

static void apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    if (!cache_entry_is_legacy(e->op) || !legacy_skips_script(g, e->op)) {
        cache_apply(n, g, e);
    }
}

/* Runs on the leader before a write is proposed. Returns true, with the status in *st, if the write must not be
 * proposed now. Under Raft the write may have to wait until another node gives up its cached copy of a key. Under PBFT
 * there are no such copies. */
static bool intercept_write(struct node *n, struct node_group *g, const struct leader_request *a,
                            enum forward_status *st)
{
    bool is_part = a->payload.len > 1 && a->payload.ptr[1] == CACHE_ENTRY_PART;
    if (is_part && group_cache(g)->eviction.holds_writes) {
        *st = FORWARD_NOT_READY;
        return true;
    }
    if (cache_here(n)->is_bft) {
        cache_propose_scan_order(n, g);
        return false;
    }
    *st = cache_take(n, g, a->payload);
    return *st != FORWARD_OK;
}

static void write_proposed(struct node *n, struct node_group *g, const struct leader_request *a)
{
    if (!cache_here(n)->is_bft) {
        cache_proposed(n, g, a->payload);
    }
}

/* Returns true if `query` is a WATCH that has to wait. With write-back, a node that owns the key must give it up first,
 * or it could change its cached copy without WATCH noticing. All stale copies must be gone too (one may survive while a
 * link is down): the client reads the key next, and would mistake a stale copy for the value that it watches. */
static bool must_settle(const struct node *n, const struct node_group *g, slice_t query)
{
    struct reader r = reader_of(query);
    if (reader_u8(&r) != CACHE_QUERY_WATCH || cache_here(n)->is_bft) {
        return false;
    }
    struct home *h = group_cache(g)->home;
    slice_t key = reader_bytes(&r);
    return h == NULL || (n->opt.cache_back && !home_settle(h, key)) || !home_has_no_stale_copy(h, key);
}

/* Returns true if `query` announces a flush whose cached copies are still being recalled. */
static bool must_recall(const struct node *n, const struct node_group *g, slice_t query)
{
    struct reader r = reader_of(query);
    struct home *h = group_cache(g)->home;
    if (reader_u8(&r) != CACHE_QUERY_RECALL || h == NULL) {
        return false;
    }
    home_clock(h, n->now_ms);
    return !home_prepare_flush(h, reader_u32(&r), bound_of(n->opt.bounds, BOUND_PORTION_KEYS),
                               n->opt.request_timeout_ms / 2);
}

static enum query_result query(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply,
                               enum reply_kind *kind)
{
    if (rd->query.len > 1 && rd->query.ptr[1] == CACHE_QUERY_CHANGES) {
        return change_log_poll(n, g, rd);
    }
    bool lists_keys =
        rd->query.len > 1 && (rd->query.ptr[1] == CACHE_QUERY_SCAN || rd->query.ptr[1] == CACHE_QUERY_COUNT);
    if (must_settle(n, g, operation(buf_slice(&rd->query))) || must_recall(n, g, operation(buf_slice(&rd->query))) ||
        (lists_keys && streams_await_adoption(g))) {
        reads_retry_later(n, rd);
        return QUERY_LATER;
    }
    uint64_t now = reads_time_ms(n, g, rd);
    bool shows_expiry = rd->query.len > 1 && rd->query.ptr[1] == CACHE_QUERY_SCAN;
    if (shows_expiry && cache_sm_next_due_ms(cache_machine(g)) <= now && reads_may_repeat(g, rd)) {
        return QUERY_REPEAT;
    }
    return cache_query_execute(n, g, now, operation(buf_slice(&rd->query)), reply, kind) ? QUERY_DONE : QUERY_LATER;
}

uint64_t cache_settled_index(const struct node_group *g)
{
    const struct home *h = group_cache(g)->home;
    return h != NULL ? home_settled_index(h) : 0;
}

/* Two queries return 0, so that their replies never wait for invalidations. CACHE.STATE exists to show the protocol at
 * work. CACHE_QUERY_PART reads a part of a large value whose reference the reader has already received. */
uint64_t cache_query_reveals(const struct node_group *g, slice_t query)
{
    return query.ptr[1] == CACHE_QUERY_STATE || query.ptr[1] == CACHE_QUERY_PART ? 0 : g->applied;
}

bool cache_query_may_use_lease(slice_t query)
{
    uint8_t kind = query.len > 1 ? query.ptr[1] : 0;
    return kind == CACHE_QUERY_WATCH || kind == CACHE_QUERY_CHANGES || kind == CACHE_QUERY_SCAN ||
           kind == CACHE_QUERY_COUNT;
}

static struct reply_format reply_format(bool query, slice_t request)
{
    return cache_reply_format(query, operation(request));
}

static bool authorize(const struct node_group *g, const struct applied_op *e)
{
    bool too_new = e->op.len > 0 && e->op.ptr[0] == CACHE_ENTRY_REFILL && g->cluster_version < FEATURE_SCRIPT_BUDGET;
    bool is_part_of_transaction = cache_entry_is_legacy(e->op) && cache_op_is_transaction(e->op);
    return !too_new && !is_part_of_transaction && cache_authorize(e->op, e->origin);
}

const struct service CACHE_SERVICE = {
    .name = "cache",
    .node_type = "cache_node",
    .id = SERVICE_CACHE,
    .machine = &MACHINE,
    .api = &cache_api,
    .views = {&CACHE_VIEW},
    .txn_ops = &CACHE_TXN_OPS,
    .node_bytes = sizeof(struct node_cache),
    .group_bytes = sizeof(struct group_cache),
    .open = cacher_open,
    .close = cacher_close,
    .run_timers = cache_timers,
    .next_timer_ms = cache_deadline,
    .open_replica = open_replica,
    .close_replica = close_replica,
    .collect_stats = cache_count,
    .leader_changed = cache_leader_changed,
    .leader_ready = cache_lead,
    .cron = housekeeping,
    .authorize = authorize,
    .apply = apply,
    .discard_results = replaced_values_turn, /* There are no turns while the log is replayed. */
    .propose_due = propose_due,
    .next_due_ms = cache_next_due_ms,
    .leader_wake_ms = cache_wake_ms,
    .space_needed = space_needed,
    .intercept_write = intercept_write,
    .write_proposed = write_proposed,
    .query = query,
    .reply_format = reply_format,
    .inspect = cache_inspect,
    .reseed = cache_reseed,
    .split = cache_split,
};
