/* Connects the command engine to the node (service.h): admits batches at the leader, applies them exactly once, and
 * serves those that only read.
 *
 * The engine's own state is the replies that it remembers for resent requests. Keys are in the cache's store. Under
 * PBFT the protocol drops duplicates, so nothing is remembered, and each node replies to its own clients. */
#include "nodes/keyspace/engine_service.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/routing/request_origin.h"
#include "nodes/cache_node/command_writes.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/keyspace/blocking/attached_pops.h"
#include "nodes/keyspace/blocking/blocking.h"
#include "nodes/keyspace/engine/ceiling.h"
#include "nodes/keyspace/engine/execution.h"
#include "nodes/keyspace/engine/message_backlog.h"
#include "nodes/keyspace/machine/engine_machine.h"
#include "nodes/keyspace/pubsub/census.h"
#include "nodes/keyspace/pubsub/pubsub.h"
#include "nodes/keyspace/routing/client_queue.h"
#include "nodes/legacy/replay/transactions.h"
#include "nodes/legacy_handlers.h"
#include "nodes/queue_node/directory_streams.h"
#include "nodes/queue_node/group_queue.h"
#include "utils/alloc.h"
#include "utils/hash.h"
#include "utils/mutant.h"

#include <stdlib.h>

static slice_t operation(slice_t payload)
{
    return slice_of(payload.ptr + 1, payload.len - 1);
}

/* --- Decoding */

/* A batch in a request or an entry. */
struct received_batch {
    struct batch b;          /* It has no units if it is a BATCH_PART, or if its upload is missing. */
    struct upload_part part; /* of a BATCH_PART or BATCH_UPLOADED */
    struct upload *upload;   /* the owner of the units of a BATCH_UPLOADED, or NULL */
    slice_t pops;            /* of a batch with BATCH_POPS */
};

/* Finds the units of a batch under a cluster version, without checking them. Returns false if its head is malformed. */
static inline bool locate_units(const struct node_group *g, uint32_t version, slice_t op, struct received_batch *in)
{
    struct batch *b = &in->b;
    in->upload = NULL;
    if (!batch_decode_head(op, b)) {
        return false;
    }
    if (version < FEATURE_LONG_COMMANDS) {
        b->flags &= (uint8_t) ~(BATCH_PART | BATCH_UPLOADED);
    }
    if (version < FEATURE_ATTACHED_POPS) {
        b->flags &= (uint8_t)~BATCH_POPS;
    } else if (b->flags & BATCH_POPS) {
        struct reader r = reader_of(b->units);
        in->pops = reader_bytes(&r);
        b->units = r.ok ? slice_of(r.p, reader_left(&r)) : SLICE_NONE;
    }
    if (b->flags & (BATCH_PART | BATCH_UPLOADED)) {
        if (!upload_part_decode(b->units, &in->part)) {
            return false;
        }
        struct upload *u =
            upload_table_find(&engine_machine(g)->uploads, (struct request_id){b->req.origin, in->part.number});
        if (b->flags & BATCH_PART || u == NULL || u->bytes.len != in->part.offset) {
            b->units = SLICE_NONE;
            return true;
        }
        in->upload = u;
        b->units = buf_slice(&u->bytes);
    }
    return true;
}

/* Decodes a batch under a cluster version. Returns false if it is malformed. */
static bool receive_batch(const struct node_group *g, uint32_t version, slice_t op, struct received_batch *in)
{
    return locate_units(g, version, op, in) && ((in->b.flags & (BATCH_PART | BATCH_UPLOADED) && in->upload == NULL) ||
                                                batch_units_are_valid(&in->b, version_limits(version)));
}

/* --- The parts of a batch that other services look at */

/* Appends the declared keys of the units that have all of `flags`, in the format of command_writes.h. */
static void put_declared_keys(const struct batch *b, uint8_t flags, struct buf *out)
{
    for (struct reader units = reader_of(b->units); reader_left(&units) > 0;) {
        slice_t bytes = reader_bytes(&units);
        struct unit u;
        if ((bytes.ptr[0] & flags) != flags || !unit_decode(bytes, &u)) {
            continue;
        }
        for (struct reader r = reader_of(u.keys); reader_left(&r) > 0;) {
            buf_put_u8(out, (u.flags & UNIT_LINE) != 0);
            buf_put_bytes(out, reader_bytes(&r));
        }
    }
}

/* Puts the batch's operations for a service into `payload`, as if they were a request of their own. Returns false if it
 * has none, or if they are malformed, in which case the batch is refused when it is applied. */
static bool service_request(const struct node *n, const struct batch *b, const struct service *s, struct buf *payload)
{
    struct reader units = reader_of(b->units);
    struct buf part = {0};
    struct unit u;
    bool any = b->flags & BATCH_SERVICE_OPS && step_service(&(struct step){.service = s->id}) != NULL &&
               batch_next_unit(&units, &u) && unit_service_part(n, &u, s, &part) && part.len > 0;
    buf_clear(payload);
    if (any) {
        buf_put_u8(payload, s->id);
        buf_append_slice(payload, buf_slice(&part));
    }
    buf_fini(&part);
    return any;
}

bool engine_register_sessions(struct node *n, struct request *r)
{
    struct batch b;
    struct buf payload = {0}, uploaded = {0};
    bool valid = batch_decode_head(operation(buf_slice(&r->payload)), &b), any = false;
    if (valid && b.flags & BATCH_UPLOADED) {
        buf_put_bytes(&uploaded, unit_upload_current(n, r->group));
        b.units = buf_slice(&uploaded);
    }
    services_each (s) {
        if (valid && !any && service_request(n, &b, *s, &payload) && (*s)->txn_ops->register_missing != NULL) {
            any = (*s)->txn_ops->register_missing(n, r, operation(buf_slice(&payload)));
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
    bool allowed = receive_batch(g, g->cluster_version, e->op, &in) && !(in.b.flags & BATCH_POPS) &&
                   (origin_is(in.b.req.origin, e->origin) || MUTANT("ENGINE_ORIGIN"));
    services_each (s) {
        if (allowed && service_request(group_cache(g)->n, &in.b, *s, &payload)) {
            struct applied_op part = *e;
            part.id = (*s)->id;
            part.op = operation(buf_slice(&payload));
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
        group_clock_on_long_entry(x->g, e);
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

/* Returns true if every replica is holding so many replies for the node that it must take them before it gets more. */
static bool remembers_too_much(struct dedup *d, uint64_t origin)
{
    uint64_t bytes = 0;
    if (d->reply_bytes >= LIMIT_UNIT_BYTES) {
        list_each (it, &dedup_origin_find(d, origin)->records) {
            bytes += CONTAINER_OF(it, struct record, in_origin)->len;
        }
    }
    return bytes >= LIMIT_UNIT_BYTES;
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
    if (g->cluster_version < FEATURE_ENGINE || !receive_batch(g, g->cluster_version, e->op, &in)) {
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
        dedup_advance(&m->dedup, b.req, b.low, e->time_ms);
        remembered = dedup_find(&m->dedup, b.req);
        x.requester_is_full = remembers_too_much(&m->dedup, b.req.origin) &&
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
        put_declared_keys(&b, n->opt.cache_back ? 0 : UNIT_LINE, &declared);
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
    waiters_keys_changed(n, writes.other_writes);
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
        bool known = n->legacy != NULL && n->legacy->long_reply_query(n, operation(buf_slice(&rd->query)), reply);
        return known ? QUERY_DONE : QUERY_UNKNOWN;
    }
    struct request_id waiter;
    bool client_gone;
    if (end_request_decode(buf_slice(&rd->query), &waiter, &client_gone)) {
        waiters_end(n, waiter, client_gone);
        resp_simple(reply, "OK");
        return QUERY_DONE;
    }
    if (!batch_decode_head(operation(buf_slice(&rd->query)), &b) ||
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

/* --- Admission at the leader */

static uint8_t batch_flags(slice_t op)
{
    enum { FLAGS_AT = 4 * sizeof(uint64_t) };
    return op.len > FLAGS_AT ? op.ptr[FLAGS_AT] : 0;
}

bool engine_query_may_use_lease(slice_t query)
{
    return !is_wait_or_end_request(query) && batch_flags(operation(query)) & BATCH_MAY_USE_LEASE;
}

bool engine_batch_is_costly(const struct node_group *g, slice_t op)
{
    const struct node *n = group_cache(g)->n;
    return (batch_flags(op) & BATCH_SCRIPTS && !cache_sm_scripts_must_wait(cache_machine(g))) ||
           n->costly.done >= bound_of(n->opt.bounds, BOUND_COSTLY_WORK);
}

bool engine_batch_is_retryable(slice_t op)
{
    struct batch b;
    struct unit u;
    if (!batch_decode_head(op, &b) || b.flags & BATCH_PART) {
        return false;
    }
    struct reader units = reader_of(b.units);
    return b.flags & (BATCH_AWAITS_BUDGET | BATCH_UPLOADED) ||
           (batch_next_unit(&units, &u) && u.flags & UNIT_DECLARED_ONLY);
}

static enum space_need space_needed(slice_t payload)
{
    if (is_wait_or_end_request(payload)) {
        return SPACE_NONE;
    }
    return payload.ptr[0] == SERVICE_ENGINE && batch_flags(operation(payload)) & BATCH_FREES ? SPACE_FREES
                                                                                             : SPACE_CONSUMES;
}

/* Returns true if the batch has an XADD. With `follow`, the consumers that wait for its stream get their messages in
 * entries right behind the batch. */
static bool find_appends(struct node *n, struct node_group *g, const struct batch *b, bool follow)
{
    struct reader units = reader_of(b->units);
    bool found = false;
    for (struct unit u; batch_next_unit(&units, &u);) {
        struct reader steps = reader_of(u.steps);
        for (struct step s; step_next(&steps, &s);) {
            struct reader arguments = reader_of(s.bytes);
            bool appends = s.kind == STEP_COMMAND && slice_ieq(reader_bytes(&arguments), "XADD");
            const struct topic *t =
                appends && follow ? queue_topic_named(queue_machine(g)->sm, reader_bytes(&arguments)) : NULL;
            if (t != NULL) {
                queue_claims_follow(n, g, queue_topic_id(t), 0, !found);
            }
            found |= follow ? t != NULL : appends;
        }
    }
    return found;
}

static bool was_applied(const struct node_group *g, struct request_id req)
{
    struct dedup *dedup = &engine_machine(g)->dedup;
    return dedup_find(dedup, req) != NULL || dedup_too_old(dedup, req);
}

static bool has_scripts(const struct batch *b)
{
    struct reader units = reader_of(b->units);
    bool found = false;
    for (struct unit u; !found && batch_next_unit(&units, &u);) {
        found = u.flags & UNIT_SCRIPTS;
    }
    return found;
}

static bool intercept_write(struct node *n, struct node_group *g, const struct leader_request *a,
                            enum forward_status *st)
{
    struct received_batch in;
    struct buf scratch = {0};
    if (a->payload.ptr[0] != SERVICE_ENGINE) {
        return legacy_transaction_intercept(n, g, a, st);
    }
    uint32_t version = cluster_version_of(n, g);
    *st = FORWARD_NOT_READY;
    if (version < engine_first_version(n)) {
        return true;
    }
    if (is_wait_or_end_request(a->payload)) {
        *st = waiters_admit(n, g, a);
        return true;
    }
    if (!receive_batch(g, version, operation(a->payload), &in) || in.b.flags & BATCH_POPS) {
        return true;
    }
    const struct batch b = in.b;
    if (b.flags & BATCH_PART) {
        return false;
    }
    /* The leader must see a unit to admit it, and the sender's replica may have applied the last part first. */
    bool lacks_upload = b.flags & BATCH_UPLOADED && in.upload == NULL && !was_applied(g, b.req);
    bool waits = lacks_upload || !reply_transfers_have_room(n, a->from) ||
                 (b.flags & BATCH_SCRIPTS && ceiling_vote_is_due(n, g)) ||
                 (b.flags & BATCH_AWAITS_BUDGET && cache_sm_scripts_must_wait(cache_machine(g)));
    if (!waits && node_memory_above(n, 4) && find_appends(n, g, &b, false)) {
        *st = FORWARD_BUSY;
        return true;
    }
    /* A script may append messages too, so it must not outrun the disk either. */
    waits = waits || (node_memory_above(n, 4) && has_scripts(&b));
    waits = waits || streams_await_adoption(g) || (group_cache(g)->eviction.holds_writes && !(b.flags & BATCH_FREES));
    if (!waits && n->opt.cache_back) {
        put_declared_keys(&b, 0, &scratch);
    }
    waits = waits || !cache_commands_admit(n, g, buf_slice(&scratch));
    services_each (s) {
        if (!waits && (*s)->intercept_write != NULL && service_request(n, &b, *s, &scratch)) {
            waits = (*s)->intercept_write(n, g, &(struct leader_request){a->from, a->seq, buf_slice(&scratch)}, st);
        }
    }
    buf_fini(&scratch);
    return waits;
}

slice_t engine_attach_pops(struct node *n, const struct node_group *g, slice_t payload)
{
    struct received_batch in;
    uint32_t version = cluster_version_of(n, g);
    bool may_attach = version >= FEATURE_ATTACHED_POPS && !consensus_is_bft(n->opt.protocol) &&
                      locate_units(g, version, operation(payload), &in);
    return may_attach ? waiters_attach(n, g, payload, &in.b) : payload;
}

static void write_proposed(struct node *n, struct node_group *g, const struct leader_request *a)
{
    struct received_batch in;
    struct buf scratch = {0};
    if (a->payload.ptr[0] != SERVICE_ENGINE) {
        legacy_transaction_proposed(n, g, a);
        return;
    }
    bool valid = locate_units(g, cluster_version_of(n, g), operation(a->payload), &in);
    syn_assert(valid);
    const struct batch b = in.b;
    if (in.upload != NULL && n->opt.cache_back) {
        struct buf *proposed = &engine_group(n, g->id)->proposed_uploads;
        put_declared_keys(&b, 0, &scratch);
        buf_put_u64(proposed, g->ticket_proposed);
        buf_put_u64(proposed, g->term);
        buf_put_bytes(proposed, buf_slice(&scratch));
    }
    waiters_attached(n, g);
    bool again = was_applied(g, b.req);
    struct reader units = reader_of(b.units);
    uint32_t client = 0;
    for (struct unit u; batch_next_unit(&units, &u);) {
        client += u.flags & UNIT_NEW_CLIENT;
        cache_commands_proposed(n, g, a->from, u.keys, u.flags & UNIT_LINE, again, write_cause(b.req, client));
    }
    if (group_queue(g)->n_parked > 0 && g->ready) {
        find_appends(n, g, &b, true);
    }
    services_each (s) {
        if ((*s)->write_proposed != NULL && service_request(n, &b, *s, &scratch)) {
            (*s)->write_proposed(n, g, &(struct leader_request){a->from, a->seq, buf_slice(&scratch)});
        }
    }
    buf_fini(&scratch);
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
    .holds_settings = true,
    .node_bytes = sizeof(struct engine_node),
    .group_bytes = sizeof(struct engine_group),
    .open = open_engine,
    .close = close_engine,
    .next_timer_ms = next_timer_ms,
    .leader_changed = waiters_leader_changed,
    .cron = cron,
    .idle_limit_ms = idle_limit_ms,
    .authorize = authorize,
    .apply = apply,
    .send_results = pubsub_entries_applied,
    .space_needed = space_needed,
    .intercept_write = intercept_write,
    .write_proposed = write_proposed,
    .query = query,
    .reply_format = reply_format,
};
