/* Connects the command engine to the node (service.h): applies batches exactly once, and serves those that only read.
 * batch_admission.c admits them at the leader.
 *
 * The engine's own state is the replies that it remembers for resent requests. Keys are in the cache's store. Under
 * PBFT the protocol drops duplicates, so nothing is remembered, and each node replies to its own clients. */
#include "nodes/keyspace/engine_service.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/reads.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/replicated/engine/admission_rule.h"
#include "nodes/replicated/engine/apply_batch.h"
#include "nodes/state_machine/request_origin.h"
#include "nodes/cache_node/command_writes.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/keyspace/batch_admission.h"
#include "nodes/replicated/commands/blocking/attached_pops.h"
#include "nodes/keyspace/blocking/blocking.h"
#include "nodes/keyspace/disk_sharing.h"
#include "nodes/replicated/engine/ceiling.h"
#include "nodes/replicated/engine/disk_admission.h"
#include "nodes/keyspace/host/message_backlog.h"
#include "nodes/keyspace/host/no_op_flags.h"
#include "nodes/keyspace/pubsub/census.h"
#include "nodes/keyspace/pubsub/pubsub.h"
#include "nodes/replicated/engine/received_batch.h"
#include "nodes/replicated/engine/receiver_counts.h"
#include "nodes/keyspace/routing/client_queue.h"
#include "nodes/keyspace/survey/key_survey.h"
#include "nodes/keyspace/survey/survey_views.h"
#include "nodes/legacy/replay/transactions.h"
#include "nodes/service_calls.h"
#include "utils/mutant.h"

/* --- The operations of other services */

bool engine_register_sessions(struct node *n, struct request *r)
{
    struct batch b;
    struct buf payload = {0}, uploaded = {0};
    bool valid = batch_decode_head(batch_operation(buf_slice(&r->payload)), &b), any = false;
    if (valid && b.flags & BATCH_UPLOADED) {
        buf_put_bytes(&uploaded, unit_upload_current(n, r->group));
        b.units = buf_slice(&uploaded);
    }
    services_each (s) {
        if (valid && !any && batch_service_request(&b, (*s)->id, &payload) && (*s)->txn_ops->register_missing != NULL) {
            any = (*s)->txn_ops->register_missing(n, r, batch_operation(buf_slice(&payload)));
        }
    }
    buf_fini(&payload);
    buf_fini(&uploaded);
    return any;
}

static bool authorize(const struct node_group *g, const struct applied_op *e)
{
    struct received_batch in;
    struct buf payload = {0};
    if (e->id != SERVICE_ENGINE) {
        return legacy_transaction_authorize(g, e);
    }
    if (is_subscriber_update(g->cluster_version, e->op)) {
        return true; /* A member can change only its own view. */
    }
    bool allowed = batch_receive(engine_machine(g), g->cluster_version, e->op, &in) && !(in.b.flags & BATCH_POPS) &&
                   (origin_is(in.b.req.origin, e->origin) || MUTANT("ENGINE_ORIGIN"));
    services_each (s) {
        if (allowed && batch_service_request(&in.b, (*s)->id, &payload)) {
            struct applied_op part = *e;
            part.id = (*s)->id;
            part.op = batch_operation(buf_slice(&payload));
            allowed = (*s)->txn_ops->authorize(g, &part);
        }
    }
    buf_fini(&payload);
    return allowed;
}

/* --- Applying */

/* Executes a batch that has not been applied before, and appends its reply. Returns false as execute_batch() does. */
static bool execute_entry(struct node *n, struct node_group *g, struct execution *x, const struct batch *b,
                          struct buf *reply)
{
    const struct applied_op *e = entry_of(x);
    uint64_t work;
    buf_put_u64(reply, e->index);
    buf_put_u32(reply, 0);
    size_t start = reply->len;
    cache_commands_begin(g, e);
    bool executed = execute_batch(x, b, reply, &work);
    cache_commands_end(n, g);
    le32_put(reply->ptr + start - sizeof(uint32_t), (uint32_t)(reply->len - start));
    costly_add_work(n, work + (reply->len > UNIT_REPLY_BYTES ? reply->len : 0));
    work += 4 * (b->units.len + reply->len); /* These bytes are copied and hashed outside the meter. */
    if (work >= BUSY_LONG_WORK) {
        group_clock_on_long_entry(g, e, work);
        space_on_long_entry(g, work);
    }
    if (x->uses_cached_state && x->changed_services) {
        settled_raise_barrier(g, e->index);
    }
    if (executed && n->observer.on_output != NULL) {
        struct engine_output out = {b->units,
                                    slice_of(reply->ptr + start, reply->len - start),
                                    buf_slice(&x->line_writes),
                                    buf_slice(&x->other_writes),
                                    x->cleared,
                                    attached_pops_executed(x->attached)};
        n->observer.on_output(n->observer.arg, g->id, e, &out, 0);
    }
    return executed;
}

/* Appends the keys that this leader declared when it proposed the entry (engine_group.proposed_uploads). */
static void take_proposed_keys(struct buf *proposed, const struct applied_op *e, struct buf *declared)
{
    while (proposed->len > 0) {
        struct reader r = reader_of(buf_slice(proposed));
        uint64_t index = reader_u64(&r), term = reader_u64(&r);
        if (term > e->term || (term == e->term && index > e->index)) {
            return;
        }
        slice_t keys = reader_bytes(&r);
        buf_append_slice(declared, term == e->term && index == e->index ? keys : SLICE_NONE);
        buf_consume(proposed, proposed->len - reader_left(&r));
    }
    buf_fini(proposed);
}

static uint64_t key_bytes(const struct node_group *g)
{
    return service_by_id(SERVICE_CACHE)->machine->snapshot_bytes(g->machine[SERVICE_CACHE]);
}

static void apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct received_batch in;
    if (e->id != SERVICE_ENGINE) {
        legacy_transaction_apply(n, g, e);
        return;
    }
    if (is_subscriber_update(g->cluster_version, e->op)) {
        struct node_execution update;
        subscriber_update_apply(node_execution_open_entry(&update, n, g, e));
        node_execution_close(&update);
        return;
    }
    if (g->cluster_version < FEATURE_ENGINE || !batch_receive(engine_machine(g), g->cluster_version, e->op, &in)) {
        metrics_refused(&n->metrics, REFUSED_ENTRY);
        return;
    }
    const struct batch b = in.b;
    if (b.flags & BATCH_PART) {
        uint8_t stored[sizeof(uint64_t)];
        le64_put(stored, batch_store_part(engine_machine(g), e, &in));
        group_send_result(n, g, b.req, slice_of(stored, sizeof stored));
        return;
    }
    uint64_t counted = key_bytes(g) + e->op.len;
    struct node_execution run;
    struct execution *x = node_execution_open_entry(&run, n, g, e);
    struct buf reply = {0}, declared = {0};
    struct level_machine *levels = g->machine[SERVICE_LEVELS];
    run.writer.growth = levels->limit;
    run.writer.built_bytes = &levels->built_bytes;
    x->env.wall_ms = e->wall_ms != 0 ? e->wall_ms : b.wall_ms;
    run.report.has_client = n->doors != NULL && origin_is(b.req.origin, n->origin);
    run.report.reports_no_ops = no_op_flags_are_wanted(&run.report, &b);
    bool is_new = batch_begin(x, &in, &reply), unregistered = is_new && !execute_entry(n, g, x, &b, &reply);
    size_t recorded = unregistered ? 0 : reply.len;
    if (unregistered) {
        buf_clear(&reply); /* The same request comes again when the session is registered, and must be applied then. */
    } else {
        no_op_flags_put(&run.report, &b, &reply); /* This reads the units, which batch_end frees after an upload. */
    }
    batch_end(x, &in, is_new ? slice_of(reply.ptr, recorded) : SLICE_NONE, unregistered);
    uint64_t stored = key_bytes(g); /* A short command such as COPY can store much more than its entry's size. */
    n->tenants.unmeasured_bytes += stored > counted ? stored - counted : 0;
    n->tenants.unmeasured_bytes += disk_pauses_growth(x) ? LEVELS_STEP_BYTES_MAX : 0;
    if (x->attached != NULL) {
        waiters_pops_executed(n, attached_pops_executed(x->attached));
        attached_pops_free(x->attached);
    }
    if (b.flags & BATCH_UPLOADED) {
        take_proposed_keys(&engine_group(n, g->id)->proposed_uploads, e, &declared);
    } else if (group_cache(g)->home != NULL) {
        batch_put_declared_keys(&b, n->opt.cache_back ? 0 : UNIT_LINE, &declared);
    }
    struct command_writes writes = {.index = e->index,
                                    .req = b.req,
                                    .repeated = !is_new,
                                    .cleared = x->cleared,
                                    .declared = &declared,
                                    .line_writes = buf_slice(&x->line_writes),
                                    .other_writes = buf_slice(&x->other_writes),
                                    .causes = buf_slice(&run.report.causes),
                                    .clear_cause = x->clear_cause,
                                    .reply = &reply};
    waiters_keys_changed(n, writes.other_writes, x->env.wall_ms);
    cache_commands_applied(n, g, &writes);
    if (unregistered) {
        group_send_unregistered(n, g, b.req);
    }
    buf_fini(&reply);
    buf_fini(&declared);
    node_execution_close(&run);
}

static enum query_result query(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply,
                               enum reply_kind *kind)
{
    struct batch b;
    uint64_t work;
    (void)kind;
    if (rd->query.ptr[0] != SERVICE_ENGINE) {
        return QUERY_UNKNOWN;
    }
    struct request_id waiter;
    bool client_gone;
    if (end_request_decode(buf_slice(&rd->query), &waiter, &client_gone)) {
        waiters_end(n, waiter, client_gone);
        resp_simple(reply, "OK");
        return QUERY_DONE;
    }
    if (!batch_decode_head(batch_operation(buf_slice(&rd->query)), &b) ||
        !batch_units_are_valid(&b, cluster_version_of(n, g))) {
        return QUERY_UNKNOWN;
    }
    /* Reads that are over this turn's budget wait, like entries. */
    if (bound_reached(n->opt.bounds, BOUND_COSTLY_WORK, n->costly.done) || streams_await_adoption(g)) {
        reads_retry_later(n, rd);
        return QUERY_LATER;
    }
    bool is_bft = consensus_is_bft(n->opt.protocol);
    struct node_execution run;
    struct execution *x = node_execution_open(&run, n, g, is_bft ? g->applied_time : reads_time_ms(n, g, rd));
    x->requester_is_full = !reply_transfers_have_room(n, rd->from);
    if (is_bft) {
        x->must_be_short = ceiling_of(engine_machine(g)).work > LIMIT_UNIT_WORK;
        x->env.wall_ms = g->clock.anchored ? group_clock_applied_wall_ms(g) : n->wall_ms;
    } else {
        x->env.wall_ms = n->wall_ms - (group_clock_read_ms(n, g) - x->env.now_ms);
        x->is_repeated_read = rd->time_ms != 0;
        x->tentative_wall_ms = wall_clock_limit(n, b.wall_ms);
        x->checks_expiry = cache_sm_next_due_ms(cache_machine(g)) <= x->env.now_ms && reads_may_repeat(g, rd);
    }
    buf_put_u64(reply, g->applied);
    buf_put_u32(reply, 0);
    size_t start = reply->len;
    execute_batch(x, &b, reply, &work);
    le32_put(reply->ptr + start - sizeof(uint32_t), (uint32_t)(reply->len - start));
    buf_append_slice(reply, buf_slice(&run.report.script_calls));
    costly_add_work(n, work + reply->len / 4);
    node_execution_close(&run);
    return x->saw_topic && rd->by_lease ? QUERY_NEEDS_ROUND : x->saw_expiry ? QUERY_REPEAT : QUERY_DONE;
}

/* --- The node */

static void open_engine(struct node *n)
{
    struct engine_node *e = engine_node(n);
    client_queues_open(n);
    e->blocked = blocked_clients_new(n);
    e->waiters = waiters_new();
    e->receipts = receipts_new();
    e->backlogs = message_backlogs_new(n);
    e->pubsub = pubsub_new(n);
}

static void close_engine(struct node *n)
{
    struct engine_node *e = engine_node(n);
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        buf_fini(&engine_group(n, i)->subscriber_updates.counts);
    }
    client_queues_close(n);
    blocked_clients_free(e->blocked);
    waiters_free(e->waiters);
    receipts_free(e->receipts);
    message_backlogs_free(n);
    pubsub_free(n);
    key_survey_free(n);
    jobs_view_free(n);
}

bool engine_flush(struct node *n)
{
    waiters_send_results(n);
    blocked_clients_turn(n);
    waiters_turn(n);
    receipts_turn(n);
    pubsub_report_subscribers(n); /* A script must count the subscriptions that preceded it at this node. */
    bool sent = client_queues_flush(n);
    if (sent || list_empty(&engine_node(n)->ready)) {
        censuses_send(n);
    }
    return sent;
}

/* --- Timers. The leases of handovers run on log time. */

static uint64_t next_timer_ms(const struct node *n)
{
    uint64_t at_ms = client_queues_deadline(n);
    if (at_ms == n->now_ms || waiters_have_work(n)) {
        return n->now_ms;
    }
    uint64_t clients_ms = blocked_clients_deadline(n), receipts_ms = receipts_deadline(n);
    at_ms = clients_ms < at_ms ? clients_ms : at_ms;
    return receipts_ms < at_ms ? receipts_ms : at_ms;
}

static void cron(struct node *n, struct node_group *g)
{
    waiters_cron(n);
    receipts_expire(n, g);
    key_survey_cron(n);
    if (n->views.watched == 0) {
        jobs_view_free(n);
    }
}

static uint64_t idle_limit_ms(const struct node_group *g)
{
    return list_empty(&engine_machine(g)->handovers.all) ? UINT64_MAX : 0;
}

/* Any bytes are accepted here, because the receiver validates the reply while it parses it. */
static struct reply_format reply_format(bool query, slice_t request)
{
    (void)query, (void)request;
    return (struct reply_format){.text = "b*"};
}

static void *create(struct node *n, uint32_t group)
{
    (void)group;
    return engine_machine_new(n->opt.bounds, n->hash_key, consensus_is_bft(n->opt.protocol));
}

static void set_levels(struct node *n, struct node_group *g, const struct tenant_levels *levels)
{
    (void)n;
    if (g->cluster_version >= FEATURE_TENANTS && g->cluster_version < FEATURE_OVERDRAFT) {
        allowances_follow_levels(cache_machine(g), levels);
    }
}

static const struct machine_ops ENGINE_MACHINE = {
    .create = create,
    .free = engine_machine_free,
    .digest = engine_machine_digest,
    .state_hash = engine_machine_state_hash,
    .snapshot_bytes = engine_machine_snapshot_bytes,
    .reset_digest = engine_machine_reset_digest,
    .snapshot_begin = engine_machine_snapshot_begin,
    .snapshot_step = engine_machine_snapshot_step,
    .snapshot_abort = engine_machine_snapshot_abort,
    .restore_piece = engine_machine_restore_piece,
    .restore_end = engine_machine_restore_end,
    .is_ahead = engine_machine_is_ahead,
};

const struct service ENGINE_SERVICE = {
    .name = "engine",
    .id = SERVICE_ENGINE,
    .extra_ids = {SERVICE_OLD_TRANSACTION},
    .machine = &ENGINE_MACHINE,
    .split = engine_split,
    .views = {&DATABASES_VIEW, &JOBS_VIEW},
    .holds_settings = true,
    .node_bytes = sizeof(struct engine_node),
    .group_bytes = sizeof(struct engine_group),
    .open = open_engine,
    .close = close_engine,
    .next_timer_ms = next_timer_ms,
    .leader_changed = waiters_leader_changed,
    .cron = cron,
    .measure_tenants = disk_sharing_measure,
    .set_levels = set_levels,
    .idle_limit_ms = idle_limit_ms,
    .authorize = authorize,
    .apply = apply,
    .send_results = pubsub_entries_applied,
    .space_needed = batch_admission_space_needed,
    .intercept_write = batch_admission_intercept_write,
    .write_proposed = batch_admission_write_proposed,
    .query = query,
    .reply_format = reply_format,
};
