/* Connects the command engine to the node (service.h): applies batches exactly once, and serves those that only read.
 * batch_admission.c admits them at the leader.
 *
 * The engine's own state is the replies that it remembers for resent requests. Keys are in the cache's store. Under
 * PBFT the protocol drops duplicates, so nothing is remembered, and each node replies to its own clients. */
#include "nodes/keyspace/engine_service.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/reads.h"
#include "nodes/state_machine/request_origin.h"
#include "nodes/cache_node/command_writes.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/keyspace/batch_admission.h"
#include "nodes/replicated/commands/blocking/attached_pops.h"
#include "nodes/keyspace/blocking/blocking.h"
#include "nodes/keyspace/disk_sharing.h"
#include "nodes/replicated/engine/ceiling.h"
#include "nodes/replicated/engine/disk_admission.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/keyspace/host/message_backlog.h"
#include "nodes/replicated/machine/engine_machine.h"
#include "nodes/keyspace/pubsub/census.h"
#include "nodes/keyspace/pubsub/pubsub.h"
#include "nodes/replicated/engine/received_batch.h"
#include "nodes/keyspace/routing/client_queue.h"
#include "nodes/keyspace/survey/key_survey.h"
#include "nodes/keyspace/survey/survey_views.h"
#include "nodes/legacy/replay/transactions.h"
#include "nodes/legacy_handlers.h"
#include "nodes/service_calls.h"
#include "utils/hash.h"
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
        if (valid && !any && batch_service_request(n, &b, *s, &payload) && (*s)->txn_ops->register_missing != NULL) {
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
    bool allowed = batch_receive(g, g->cluster_version, e->op, &in) && !(in.b.flags & BATCH_POPS) &&
                   (origin_is(in.b.req.origin, e->origin) || MUTANT("ENGINE_ORIGIN"));
    services_each (s) {
        if (allowed && batch_service_request(group_cache(g)->n, &in.b, *s, &payload)) {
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
static bool execute_entry(struct execution *x, const struct batch *b, struct buf *reply)
{
    const struct applied_op *e = x->entry;
    uint64_t work;
    buf_put_u64(reply, e->index);
    buf_put_u32(reply, 0);
    size_t start = reply->len;
    cache_commands_begin(x->g, e);
    bool executed = execute_batch(x, b, reply, &work);
    cache_commands_end(x->n, x->g);
    le32_put(reply->ptr + start - sizeof(uint32_t), (uint32_t)(reply->len - start));
    costly_add_work(x->n, work + (reply->len > UNIT_REPLY_BYTES ? reply->len : 0));
    work += 4 * (b->units.len + reply->len); /* These bytes are copied and hashed outside the meter. */
    if (work >= BUSY_LONG_WORK) {
        group_clock_on_long_entry(x->g, e, work);
        space_on_long_entry(x->g, work);
    }
    if (x->uses_cached_state && x->changed_services) {
        settled_raise_barrier(x->g, e->index);
    }
    if (executed && x->n->observer.on_output != NULL) {
        struct engine_output out = {b->units,
                                    slice_of(reply->ptr + start, reply->len - start),
                                    buf_slice(&x->line_writes),
                                    buf_slice(&x->other_writes),
                                    x->cleared,
                                    attached_pops_executed(x->attached)};
        x->n->observer.on_output(x->n->observer.arg, x->g->id, e, &out, 0);
    }
    return executed;
}

static void apply_part(struct node *n, struct node_group *g, const struct applied_op *e,
                       const struct received_batch *in)
{
    struct engine_machine *m = engine_machine(g);
    uint64_t origin = in->b.req.origin;
    uint8_t reply[sizeof(uint64_t)];
    upload_table_expire(&m->uploads, e->time_ms);
    uint64_t stored =
        upload_table_add(&m->uploads, e->requester != 0 ? e->requester : origin, origin, &in->part, e->time_ms);
    m->digest = hash_u64(m->digest ^ hash_u64(e->index) ^ stored);
    le64_put(reply, stored);
    group_send_result(n, g, in->b.req, slice_of(reply, sizeof reply));
}

/* Returns true if every replica is holding so many replies for the node that it must take them before it gets more.
 * There may be a thousand gateways, so the share of each node shrinks once all together hold much. */
static bool remembers_too_much(struct dedup *d, uint64_t origin, uint32_t version)
{
    bool is_scarce = version >= FEATURE_GATEWAYS && d->reply_bytes >= 2 * (uint64_t)LIMIT_UNIT_BYTES;
    uint64_t bytes = 0;
    if (d->reply_bytes >= LIMIT_UNIT_BYTES) {
        list_each (it, &dedup_origin_find(d, origin)->records) {
            bytes += CONTAINER_OF(it, struct record, in_origin)->len;
        }
    }
    return bytes >= (is_scarce ? LIMIT_VALUE_BYTES : LIMIT_UNIT_BYTES);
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

static void finish_attached_pops(struct execution *x)
{
    struct engine_machine *m = engine_machine(x->g);
    if (x->attached != NULL) {
        m->digest = hash_bytes(m->digest, attached_pops_executed(x->attached));
        waiters_pops_executed(x->n, attached_pops_executed(x->attached));
        attached_pops_free(x->attached);
        x->attached = NULL;
    }
}

static void apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct engine_machine *m = engine_machine(g);
    struct received_batch in;
    if (e->id != SERVICE_ENGINE) {
        legacy_transaction_apply(n, g, e);
        return;
    }
    if (g->cluster_version < FEATURE_ENGINE || !batch_receive(g, g->cluster_version, e->op, &in)) {
        metrics_refused(&n->metrics, REFUSED_ENTRY);
        return;
    }
    const struct batch b = in.b;
    if (b.flags & BATCH_PART) {
        apply_part(n, g, e, &in);
        return;
    }
    uint64_t wall_ms = e->wall_ms != 0 ? e->wall_ms : b.wall_ms;
    struct execution x = {.n = n, .g = g, .entry = e, .now_ms = e->time_ms, .wall_ms = wall_ms};
    execution_choose_version(&x);
    x.attached = b.flags & BATCH_POPS ? attached_pops_new(n, in.pops) : NULL;
    struct buf reply = {0}, declared = {0};
    const struct record *remembered = NULL;
    m->now_ms = e->time_ms;
    if (!m->no_dedup) {
        m->dedup.spares_quiet_origins = g->cluster_version >= FEATURE_GATEWAYS;
        dedup_advance(&m->dedup, b.req, b.low, e->time_ms);
        remembered = dedup_find(&m->dedup, b.req);
        x.requester_is_full = remembers_too_much(&m->dedup, b.req.origin, g->cluster_version) &&
                              g->cluster_version >= FEATURE_LONG_COMMANDS && in.upload == NULL;
    }
    bool is_new = m->no_dedup || (remembered == NULL && !dedup_too_old(&m->dedup, b.req));
    bool unregistered = is_new && !execute_entry(&x, &b, &reply);
    if (unregistered) {
        buf_clear(&reply); /* The same request comes again when the session is registered, and must be applied then. */
    } else if (is_new && !m->no_dedup && !MUTANT("ENGINE_RESENT")) {
        dedup_add(&m->dedup, b.req, e->time_ms, 0, buf_slice(&reply));
    }
    m->digest = hash_u64(m->digest ^ hash_bytes(e->index, buf_slice(&reply)));
    finish_attached_pops(&x);
    if (b.flags & BATCH_UPLOADED) {
        take_proposed_keys(&engine_group(n, g->id)->proposed_uploads, e, &declared);
    } else if (group_cache(g)->home != NULL) {
        batch_put_declared_keys(&b, n->opt.cache_back ? 0 : UNIT_LINE, &declared);
    }
    if (in.upload != NULL && !unregistered) {
        upload_table_remove(&m->uploads, in.upload);
    }
    upload_table_expire(&m->uploads, e->time_ms);
    struct command_writes writes = {.index = e->index,
                                    .req = b.req,
                                    .repeated = !is_new,
                                    .cleared = x.cleared,
                                    .declared = &declared,
                                    .line_writes = buf_slice(&x.line_writes),
                                    .other_writes = buf_slice(&x.other_writes),
                                    .causes = buf_slice(&x.causes),
                                    .clear_cause = x.clear_cause,
                                    .reply = &reply};
    if (remembered != NULL) {
        buf_append(&reply, remembered->reply, remembered->len);
    }
    waiters_keys_changed(n, writes.other_writes, wall_ms);
    cache_commands_applied(n, g, &writes);
    if (unregistered) {
        group_send_unregistered(n, g, b.req);
    }
    buf_fini(&reply);
    buf_fini(&declared);
    execution_fini(&x);
}

static enum query_result query(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply,
                               enum reply_kind *kind)
{
    struct batch b;
    uint64_t work;
    (void)kind;
    if (rd->query.ptr[0] == SERVICE_OLD_TRANSACTION) {
        bool known = n->legacy != NULL && n->legacy->long_reply_query(n, batch_operation(buf_slice(&rd->query)), reply);
        return known ? QUERY_DONE : QUERY_UNKNOWN;
    }
    struct request_id waiter;
    bool client_gone;
    if (end_request_decode(buf_slice(&rd->query), &waiter, &client_gone)) {
        waiters_end(n, waiter, client_gone);
        resp_simple(reply, "OK");
        return QUERY_DONE;
    }
    if (!batch_decode_head(batch_operation(buf_slice(&rd->query)), &b) ||
        !batch_units_are_valid(&b, version_limits(cluster_version_of(n, g)))) {
        return QUERY_UNKNOWN;
    }
    /* Reads that are over this turn's budget wait, like entries. */
    if (bound_reached(n->opt.bounds, BOUND_COSTLY_WORK, n->costly.done) || streams_await_adoption(g)) {
        reads_retry_later(n, rd);
        return QUERY_LATER;
    }
    bool is_bft = consensus_is_bft(n->opt.protocol);
    struct execution x = {.n = n, .g = g, .requester_is_full = !reply_transfers_have_room(n, rd->from)};
    execution_choose_version(&x);
    if (is_bft) {
        x.must_be_short = g->cluster_version >= FEATURE_LONG_COMMANDS && group_ceiling(g).work > LIMIT_UNIT_WORK;
        x.now_ms = g->applied_time;
        x.wall_ms = g->clock.anchored ? group_clock_applied_wall_ms(g) : n->wall_ms;
    } else {
        x.now_ms = reads_time_ms(n, g, rd);
        x.wall_ms = n->wall_ms - (group_clock_read_ms(n, g) - x.now_ms);
        x.tentative_wall_ms = wall_clock_limit(n, b.wall_ms);
        x.checks_expiry = cache_sm_next_due_ms(cache_machine(g)) <= x.now_ms && reads_may_repeat(g, rd);
    }
    buf_put_u64(reply, g->applied);
    buf_put_u32(reply, 0);
    size_t start = reply->len;
    const struct long_reply *newest_long_reply = engine_node(n)->long_replies;
    execute_batch(&x, &b, reply, &work);
    if (x.saw_expiry && engine_node(n)->long_replies != newest_long_reply) {
        n->legacy->long_replies_drop_after(n, newest_long_reply); /* Their placeholders are discarded with the reply. */
    }
    le32_put(reply->ptr + start - sizeof(uint32_t), (uint32_t)(reply->len - start));
    buf_append_slice(reply, buf_slice(&x.script_calls));
    costly_add_work(n, work + reply->len / 4);
    execution_fini(&x);
    return x.saw_topic && rd->by_lease ? QUERY_NEEDS_ROUND : x.saw_expiry ? QUERY_REPEAT : QUERY_DONE;
}

/* --- Admission at the leader, which also receives the transactions of older cluster versions */

static bool intercept_write(struct node *n, struct node_group *g, const struct leader_request *a,
                            enum forward_status *st)
{
    return (a->payload.ptr[0] == SERVICE_ENGINE ? batch_admission_intercept_write
                                                : legacy_transaction_intercept)(n, g, a, st);
}

static void write_proposed(struct node *n, struct node_group *g, const struct leader_request *a)
{
    (a->payload.ptr[0] == SERVICE_ENGINE ? batch_admission_write_proposed : legacy_transaction_proposed)(n, g, a);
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
    if (engine_node(n)->long_replies != NULL) {
        n->legacy->long_replies_expire(n);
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
    .set_levels = disk_set_levels,
    .idle_limit_ms = idle_limit_ms,
    .authorize = authorize,
    .apply = apply,
    .send_results = pubsub_entries_applied,
    .space_needed = batch_admission_space_needed,
    .intercept_write = intercept_write,
    .write_proposed = write_proposed,
    .query = query,
    .reply_format = reply_format,
};
