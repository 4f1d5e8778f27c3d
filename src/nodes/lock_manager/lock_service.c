/* Connects the lock state machine to the node by implementing the hooks of struct service (service.h). */
#include "nodes/lock_manager/group_locks.h"

#include "nodes/base_node/reads.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/lock_manager/doors/lock_door.h"
#include "nodes/lock_manager/fencing.h"
#include "nodes/lock_manager/lock_activity.h"
#include "nodes/lock_manager/lock_service.h"
#include "nodes/lock_manager/lock_sim_probes.h"
#include "nodes/lock_manager/machine/lock_authorize.h"
#include "nodes/lock_manager/machine/lock_batch.h"
#include "nodes/lock_manager/machine/lock_budget.h"
#include "nodes/lock_manager/machine/lock_contention.h"
#include "nodes/lock_manager/orphaned_grant.h"
#include "nodes/services.h"
#include "nodes/state_machine/counts.h"
#include "nodes/service_calls.h"

enum { IN_USE_MS = 1000 };

/* --- machine */

static void *create(struct node *n, uint32_t group)
{
    struct lock_sm_options o = {
        .group = group,
        .hash_key = n->hash_key,
        .default_ttl_ms = n->opt.lock_ttl_ms,
        .dedup_ms = bound_of(n->opt.bounds, BOUND_IDEM_MS),
        .dedup_count = (uint32_t)bound_of(n->opt.bounds, BOUND_IDEM_ENTRIES),
        .retained_count = (uint32_t)bound_of(n->opt.bounds, BOUND_FREE_LOCKS),
        .loose_count = n->opt.loose_locks,
        .usage = n->tenants.of[RESOURCE_LOCKS],
        .bounds = n->opt.bounds,
        .is_bft = consensus_is_bft(n->opt.protocol),
    };
    return lock_sm_new(&o);
}

static void destroy(void *sm)
{
    lock_sm_free(sm);
}

static void set_version(void *sm, uint32_t cluster_version, uint64_t log_ms)
{
    lock_sm_set_version(sm, cluster_version, log_ms);
}

static uint64_t digest(const void *sm)
{
    return lock_sm_digest(sm);
}

static void reset_digest(void *sm)
{
    lock_sm_reset_digest(sm);
}

static uint64_t state_hash(const void *sm)
{
    return lock_sm_state_hash(sm);
}

static uint64_t snapshot_bytes(const void *sm)
{
    struct lock_sm_stats s;
    lock_sm_stats(sm, &s);
    return s.bytes;
}

static void begin_snapshot(void *sm, struct buf *head, struct buf *files)
{
    (void)head, (void)files;
    lock_sm_snapshot_begin(sm);
}

static bool step_snapshot(void *sm, size_t bytes, struct buf *out, uint8_t *id)
{
    *id = SERVICE_LOCKS;
    return lock_sm_snapshot_step(sm, bytes, out);
}

static void abort_snapshot(void *sm)
{
    lock_sm_snapshot_abort(sm);
}

static bool restore_piece(void *sm, uint8_t id, slice_t bytes)
{
    (void)id;
    return lock_sm_restore_piece(sm, bytes);
}

static bool restore_end(void *sm)
{
    return lock_sm_restore_end(sm);
}

static bool is_ahead(const void *sm, uint64_t index, uint64_t log_ms, uint64_t downtime_ms)
{
    (void)downtime_ms;
    return lock_sm_is_ahead(sm, index, log_ms);
}

static const struct machine_ops MACHINE = {
    .create = create,
    .free = destroy,
    .set_version = set_version,
    .digest = digest,
    .state_hash = state_hash,
    .snapshot_bytes = snapshot_bytes,
    .reset_digest = reset_digest,
    .snapshot_begin = begin_snapshot,
    .snapshot_step = step_snapshot,
    .snapshot_abort = abort_snapshot,
    .restore_piece = restore_piece,
    .restore_end = restore_end,
    .is_ahead = is_ahead,
};

/* --- counts */

/* Zeroes the gauges, which describe a replica's current contents, and keeps the cumulative counters. */
static void clear_gauges(struct lock_sm_stats *s)
{
    s->held_shared = s->held_exclusive = s->resources = s->waiters = s->sessions = s->bytes = 0;
}

void lock_group_stats(const struct node *n, const struct node_group *g, struct lock_sm_stats *out)
{
    *out = (struct lock_sm_stats){0};
    if (lock_machine(g) != NULL) {
        lock_sm_stats(lock_machine(g), out);
    }
    if (!group_takes_part(n, g)) {
        clear_gauges(out);
    }
    counts_merge_max(out, &group_locks(g)->past, sizeof *out);
}

void locks_collect_stats(struct node *n, struct node_group *g, bool ours)
{
    struct lock_sm_stats now;
    lock_group_stats(n, g, &now);
    clear_gauges(&now);
    counts_add_delta(&locks_of_node(n)->counted, &group_locks(g)->seen, &now, sizeof now, ours);
}

const struct lock_sm *node_locks(const struct node *n, uint32_t group)
{
    return n->groups[group].hosted ? lock_machine(&n->groups[group]) : NULL;
}

static void measure_tenants(struct node *n)
{
    uint64_t used[DATABASES] = {0};
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        struct lock_budget *budget = lock_machine(g) != NULL ? lock_sm_budget(lock_machine(g)) : NULL;
        for (uint32_t db = 0; budget != NULL && db < DATABASES; db++) {
            used[db] += budget->bytes[db];
            n->tenants.of[RESOURCE_LOCKS][db].refusals += g->counts_metrics ? budget->refusals[db] : 0;
            budget->refusals[db] = 0;
        }
    }
    tenants_update(&n->tenants, RESOURCE_LOCKS, tenant_memory_budget(levels_memory_limit(n, RESOURCE_LOCKS), used),
                   used);
}

static void set_levels(struct node *n, struct node_group *g, const struct tenant_levels *levels)
{
    (void)n;
    memcpy(lock_sm_budget(lock_machine(g))->levels, levels->locks, sizeof levels->locks);
}

/* --- replica */

static void close_locks(struct node *n)
{
    lock_out_fini(&locks_of_node(n)->out);
    buf_fini(&locks_of_node(n)->owner);
    batcher_close(n);
}

static void close_replica(struct node *n, struct node_group *g)
{
    struct lock_sm_stats past;
    lock_group_stats(n, g, &past);
    clear_gauges(&past);
    *group_locks(g) = (struct group_locks){.past = past, .seen = past};
}

static void leader_changed(struct node *n, struct node_group *g)
{
    (void)n;
    group_locks(g)->due = (struct leader_entry){0};
}

/* Under PBFT the flag stays clear, because locks_view_changed() restarts the TTLs on every replica. */
void locks_restart_ttls(struct node *n, struct node_group *g)
{
    group_locks(g)->restart_ttls = !consensus_is_bft(n->opt.protocol);
}

void locks_view_changed(struct node_group *g)
{
    lock_sm_lead(lock_machine(g), g->applied_time);
}

static void cron(struct node *n, struct node_group *g)
{
    locks_session_duty(n, g);
    locks_waiting_duty(n, g);
}

static bool authorize(const struct node_group *g, const struct applied_op *e)
{
    return locks_authorize(e->op, e->origin, g->cluster_version);
}

struct lock_out *locks_out(struct node *n)
{
    struct lock_out *out = &locks_of_node(n)->out;
    out->want_events = n->trace.on || doors_want_events(n) || n->observer.on_output != NULL;
    return out;
}

static void apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    lock_sm_apply(lock_machine(g), e->index, e->term, e->time_ms, e->op, locks_out(n));
    leader_entry_applied(g, &group_locks(g)->due);
    locks_of_node(n)->in_use_until_ms = n->now_ms + IN_USE_MS;
}

bool locks_are_in_use(const struct node *n)
{
    return n->now_ms < locks_of_node(n)->in_use_until_ms;
}

void locks_report_events(struct node *n, struct node_group *g, uint64_t index)
{
    struct node_locks *l = locks_of_node(n);
    if (l->out.n_events > l->observed_events) {
        n->observer.on_output(n->observer.arg, g->id, &(struct applied_op){.index = index, .id = SERVICE_LOCKS},
                              &l->out, l->observed_events);
        l->observed_events = l->out.n_events;
    }
}

static void discard_results(struct node *n)
{
    n->tenants.unmeasured_bytes += locks_of_node(n)->out.added_bytes;
    lock_out_clear(&locks_of_node(n)->out);
    locks_of_node(n)->observed_events = 0;
}

static void send_results(struct node *n, struct node_group *g)
{
    struct lock_out *out = &locks_of_node(n)->out;
    for (uint32_t i = 0; i < out->n_results; i++) {
        const struct lock_result *r = &out->results[i];
        if (r->code == LOCK_NEED_ATTACH) {
            group_send_unregistered(n, g, r->req);
        } else {
            group_send_reply(
                n, g, r->req,
                (struct reply){r->code == LOCK_ERROR ? REPLY_REFUSED : REPLY_RESULT, lock_out_reply(out, r)});
        }
    }
    for (uint32_t i = 0; i < out->n_queued; i++) {
        group_send_status(n, g, out->queued[i], FORWARD_WAITING);
    }
    if (out->n_events > 0 && n->trace.on) {
        locks_trace(n, g, out);
    }
    if (out->n_events > 0 && doors_want_events(n)) {
        doors_lock_events(n, g, out);
    }
    discard_results(n);
}

static uint64_t next_due_ms(const struct node_group *g)
{
    return lock_sm_next_due_ms(lock_machine(g));
}

/* Returns how much of a period without log entries a new leader may count as elapsed time. It could measure that period
 * only by wall clocks, and a wrong one must not shorten a TTL or MAXHOLD. So none of it counts while there are
 * deadlines. */
static uint64_t idle_limit_ms(const struct node_group *g)
{
    return lock_sm_has_deadlines(lock_machine(g)) ? 0 : UINT64_MAX;
}

static uint64_t leader_wake_ms(const struct node *n, const struct node_group *g)
{
    return leader_entry_wake_ms(n, g, &group_locks(g)->due, locks_due_ms(n, g));
}

bool locks_token_is_fenced(const struct node_group *g, slice_t resource, uint64_t token, uint64_t *newest)
{
    return lock_sm_fenced(lock_machine(g), resource, token, newest);
}

/* --- requests */

/* Returns the kind of the operation in a write request, or 0 if there is none. */
static uint8_t kind_of(slice_t payload)
{
    return payload.len > 1 ? payload.ptr[1] : 0;
}

/* Returns the items of a write request if it is a valid batch, and otherwise SLICE_NONE. */
static slice_t batch_items(slice_t payload)
{
    struct lock_op op;
    bool is_batch =
        kind_of(payload) == LOCK_OP_BATCH && lock_op_decode(slice_of(payload.ptr + 1, payload.len - 1), &op, NULL, 0);
    return is_batch ? op.items : SLICE_NONE;
}

/* Returns the kind of a batch's first operation. A batch has either only releases or none (batcher.c). */
static uint8_t first_kind_of(slice_t items)
{
    struct reader r = lock_batch_reader(items);
    struct lock_op op;
    slice_t resource;
    return lock_batch_next(&r, &op, &resource) ? (uint8_t)op.kind : 0;
}

enum write_chain locks_write_chain(slice_t payload)
{
    slice_t names[LIMIT_ACQUIREALL_NAMES];
    struct lock_op op;
    if (!lock_op_decode(slice_of(payload.ptr + 1, payload.len - 1), &op, names, LIMIT_ACQUIREALL_NAMES)) {
        return CHAIN_NONE;
    }
    uint8_t kind = op.kind == LOCK_OP_BATCH ? first_kind_of(op.items) : (uint8_t)op.kind;
    if (kind == LOCK_OP_RENEW || kind == LOCK_OP_RELEASE) {
        return kind == LOCK_OP_RENEW ? CHAIN_RENEW : CHAIN_RELEASE;
    }
    return kind == LOCK_OP_ACQUIRE || op.kind == LOCK_OP_BATCH ? CHAIN_ACQUIRE : CHAIN_NONE;
}

/* A lock's last holder often asks for it again just before the next one releases it, and that release would wait for
 * two flushes. A request that only joins a queue therefore lingers for a second entry, until the end of the next
 * millisecond (node_holds in node.c). */
static void write_proposed(struct node *n, struct node_group *g, const struct leader_request *a)
{
    struct lock_op op;
    slice_t resource;
    if (n->batch_entries == 1 && kind_of(a->payload) == LOCK_OP_ACQUIRE && !node_disk_is_quick(n) &&
        !consensus_is_bft(n->opt.protocol) &&
        lock_op_decode(slice_of(a->payload.ptr + 1, a->payload.len - 1), &op, &resource, 1) && op.wait_ms != 0 &&
        lock_sm_has_waiters(lock_machine(g), resource)) {
        n->batch_expected = 2;
        n->batch_began_ms = n->now_ms + 1;
    }
}

static struct reply_format reply_format(bool is_query, slice_t payload)
{
    uint32_t count = is_query ? 0 : lock_batch_count(batch_items(payload));
    return (struct reply_format){count > 0 ? "[=r]" : NULL, count};
}

/* Classifies an operation for a nearly full disk. A heartbeat frees no space but counts as if it did: it takes only a
 * few bytes, and without it the sending node's clients would lose their places in the wait queues. */
static enum space_need op_space_needed(const struct lock_op *op)
{
    switch (op->kind) {
    case LOCK_OP_RELEASE:
    case LOCK_OP_FORCE:
    case LOCK_OP_CANCEL:
    case LOCK_OP_ORIGIN_GONE:
    case LOCK_OP_VICTIM:
    case LOCK_OP_SESSION_END:
    case LOCK_OP_SESSION_DROP:
    case LOCK_OP_SESSION_DETACHED:
    case LOCK_OP_HEARTBEAT:
        return SPACE_FREES;
    case LOCK_OP_RENEW:
    case LOCK_OP_SESSION_KEEPALIVE:
        return SPACE_RENEWS;
    /* LOCK.ACQUIREALL stores its META once for each resource, which can be far more than its entry. */
    case LOCK_OP_ACQUIRE:
        return op->n * op->meta.len <= LIMIT_META_BYTES ? SPACE_LITTLE : SPACE_CONSUMES;
    case LOCK_OP_CONVERT:
    case LOCK_OP_SESSION_CREATE:
    case LOCK_OP_SESSION_ATTACH:
    case LOCK_OP_SESSION_ADOPT:
        return SPACE_LITTLE;
    default:
        return SPACE_CONSUMES;
    }
}

/* A batch has the greatest need among its operations. */
static enum space_need space_needed(slice_t payload)
{
    slice_t names[LIMIT_ACQUIREALL_NAMES];
    struct lock_op op;
    if (!lock_op_decode(slice_of(payload.ptr + 1, payload.len - 1), &op, names, LIMIT_ACQUIREALL_NAMES)) {
        return SPACE_CONSUMES;
    }
    if (op.kind != LOCK_OP_BATCH) {
        return op_space_needed(&op);
    }
    enum space_need need = SPACE_FREES;
    for (struct reader r = lock_batch_reader(op.items); need != SPACE_CONSUMES && reader_left(&r) > 0;) {
        enum space_need next = lock_batch_next(&r, &op, names) ? op_space_needed(&op) : SPACE_CONSUMES;
        need = next < need ? next : need;
    }
    return need;
}

/* Returns the log time from which a query measures the remaining TTLs. */
static uint64_t query_time_ms(const struct node *n, const struct node_group *g, const struct lock_query *q)
{
    if (g->clock.expects_pause) { /* Only a later entry takes the pause out of log time. */
        return g->applied_time + busy_waited_ms(n, g->applied_at_ms);
    }
    uint64_t now_ms = group_log_now(n, g);
    if (q->kind == LOCK_Q_VERIFY && g->may.keeps_proposals && g->clock.anchored) {
        /* After a pause the newest entry may have been old when it was applied, and the next one will catch up. */
        uint64_t latest_ms = group_clock_applied_wall_ms(g) + (now_ms - g->applied_time) + n->opt.clock_slack_ms;
        now_ms += n->wall_ms > latest_ms ? n->wall_ms - latest_ms : 0;
    }
    return now_ms;
}

static enum query_result query(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply,
                               enum reply_kind *kind)
{
    struct lock_query q;
    if (!lock_query_decode(slice_of(rd->query.ptr + 1, rd->query.len - 1), &q)) {
        return QUERY_UNKNOWN;
    }
    lock_sm_query(lock_machine(g), query_time_ms(n, g, &q), &q, reply);
    *kind = reply_from_resp(buf_slice(reply)).kind;
    return QUERY_DONE;
}

void locks_request_failed(struct node *n, const struct request *r)
{
    if (r->waits) {
        route_cancel_waiter(n, r, request_done_ignore);
    }
}

void locks_request_is_late(struct request *r)
{
    slice_t names[LIMIT_ACQUIREALL_NAMES];
    struct lock_op op;
    if (lock_op_decode(slice_of(r->payload.ptr + 1, r->payload.len - 1), &op, names, LIMIT_ACQUIREALL_NAMES) &&
        op.wait_ms != 0 && !op.late) {
        buf_put_u8(&r->payload, LOCK_LATE_MARK);
    }
}

void locks_request_abandoned(struct node *n, struct request *r)
{
    if (!orphaned_grant_release(n, r) && r->waits) {
        route_cancel_waiter(n, r, request_done_ignore);
        request_drop(n, r->seq);
    }
}

const struct service LOCK_SERVICE = {
    .name = "locks",
    .node_type = "lock_manager",
    .spread = SPREAD_TAGGED, /* Deadlocks among untagged locks are then found within one group. */
    .id = SERVICE_LOCKS,
    .machine = &MACHINE,
    .api = &lock_api,
    .views = {&LOCK_VIEW},
    .txn_ops = &LOCK_TXN_OPS,
    .node_bytes = sizeof(struct node_locks),
    .group_bytes = sizeof(struct group_locks),
    .open = batcher_open,
    .close = close_locks,
    .close_replica = close_replica,
    .collect_stats = locks_collect_stats,
    .leader_changed = leader_changed,
    .leader_ready = locks_restart_ttls,
    .cron = cron,
    .measure_tenants = measure_tenants,
    .set_levels = set_levels,
    .inspect = locks_inspect,
    .reseed = locks_reseed,
    .split = locks_split,
    .authorize = authorize,
    .apply = apply,
    .send_results = send_results,
    .discard_results = discard_results,
    .next_timer_ms = batcher_deadline_ms,
    .propose_due = locks_propose_due,
    .next_due_ms = next_due_ms,
    .leader_wake_ms = leader_wake_ms,
    .idle_limit_ms = idle_limit_ms,
    .space_needed = space_needed,
    .write_proposed = write_proposed,
    .reply_format = reply_format,
    .query = query,
};
