/* Decides which messages a member accepts from a gateway (docs/internals/gateway.md, "Admission").
 *
 * This file lists what may proceed, so an operation that is added elsewhere is refused until it is added here. A write
 * must carry the gateway's own origin, and pass the checks that PBFT applies to a member's. */
#include "nodes/base_node/gateways/gateway_metrics.h"
#include "nodes/base_node/gateways/gateway_report.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/gateways/relay.h"
#include "nodes/base_node/peers/link_flow.h"
#include "nodes/base_node/replica/durable_copies.h"
#include "nodes/base_node/routing/leader_admission.h"
#include "nodes/base_node/routing/write_order.h"
#include "nodes/keyspace/host/choose_receiver_counts.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/state_machine/request_origin.h"
#include "nodes/cache_node/change_log.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/replicated/commands/blocking/handover.h"
#include "nodes/keyspace/blocking/wait_request.h"
#include "nodes/keyspace/pubsub/pubsub_state.h"
#include "nodes/replicated/engine/received_batch.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/service_calls.h"
#include "nodes/base_node/reads.h"

#define BIT(kind) (UINT64_C(1) << (kind))

/* For each service, the kinds of operation that a gateway may submit if the service's `authorize` hook agrees. */
static const uint64_t CLIENT_OPERATIONS[SERVICE_IDS] = {
    [SERVICE_LOCKS] = BIT(LOCK_OP_ACQUIRE) | BIT(LOCK_OP_RELEASE) | BIT(LOCK_OP_RENEW) | BIT(LOCK_OP_CONVERT) |
                      BIT(LOCK_OP_FORCE) | BIT(LOCK_OP_CANCEL) | BIT(LOCK_OP_SESSION_CREATE) |
                      BIT(LOCK_OP_SESSION_KEEPALIVE) | BIT(LOCK_OP_SESSION_END) | BIT(LOCK_OP_BATCH),
    [SERVICE_QUEUE] = BIT(QUEUE_OP_PUBLISH) | BIT(QUEUE_OP_CLAIM) | BIT(QUEUE_OP_SETTLE) | BIT(QUEUE_OP_RELEASE) |
                      BIT(QUEUE_OP_GROUP) | BIT(QUEUE_OP_SEEK) | BIT(QUEUE_OP_REDRIVE) | BIT(QUEUE_OP_RESET_FENCE) |
                      BIT(QUEUE_OP_MANAGE_STREAM) | BIT(QUEUE_OP_PURGE) | BIT(QUEUE_OP_CONTROL) |
                      BIT(QUEUE_OP_RAISE_FENCE),
    [SERVICE_TOPICS] = BIT(TOPIC_OP_CREATE) | BIT(TOPIC_OP_ALTER) | BIT(TOPIC_OP_DELETE) | BIT(TOPIC_OP_JOIN) |
                       BIT(TOPIC_OP_RENEW) | BIT(TOPIC_OP_LEAVE) | BIT(TOPIC_OP_FORGET),
    [SERVICE_CACHE] = BIT(CACHE_ENTRY_LEASE) | BIT(CACHE_ENTRY_UNFILL) | BIT(CACHE_ENTRY_PART),
};

static bool is_among(uint64_t kinds, uint8_t kind)
{
    return kind < 64 && kinds & BIT(kind);
}

static bool is_authorized(const struct node_group *g, const struct node_peer *from, uint8_t service, slice_t op)
{
    struct applied_op e = {.id = service, .op = op, .requester = from->member.id, .origin = from->origin};
    return service_by_id(service)->authorize(g, &e);
}

static bool is_client_operation(const struct node_group *g, const struct node_peer *from, uint8_t service, slice_t op)
{
    return op.len > 0 && service < SERVICE_IDS && is_among(CLIENT_OPERATIONS[service], op.ptr[0]) &&
           is_authorized(g, from, service, op);
}

/* Returns true for the operations by which a client's node brings a session or a topic to another group. PBFT has one
 * group, so the `authorize` hooks refuse them. */
static bool spans_groups(const struct node *n, const struct node_peer *from, uint8_t service, slice_t op)
{
    if (service == SERVICE_LOCKS) {
        slice_t names[LIMIT_ACQUIREALL_NAMES];
        struct lock_op o;
        return lock_op_decode(op, &o, names, LIMIT_ACQUIREALL_NAMES) && origin_is(o.req.origin, from->origin) &&
               (o.kind == LOCK_OP_SESSION_ATTACH || o.kind == LOCK_OP_SESSION_ADOPT) && o.group < n->opt.groups;
    }
    struct reader r = reader_of(op);
    struct queue_head h;
    return service == SERVICE_QUEUE && queue_get_head(&r, &h) && origin_is(h.req.origin, from->origin) &&
           (h.kind == QUEUE_OP_OPEN || h.kind == QUEUE_OP_DROP);
}

/* A gateway may report what became of its own blocking pops. Only a leader pops, or expires a handover. */
static bool is_own_report(const struct node_peer *from, slice_t op)
{
    struct reader r = reader_of(op);
    uint8_t action = reader_u8(&r);
    bool allowed = action == HANDOVER_CONFIRM || action == HANDOVER_RETURN || action == HANDOVER_RENEW;
    for (; allowed && r.ok && reader_left(&r) > 0; reader_u64(&r)) {
        allowed = origin_is(request_id_read(&r).origin, from->origin);
    }
    return allowed && r.ok;
}

/* Of the internal commands, a gateway may send the two that implement CONFIG SET. */
static bool is_client_command(struct node *n, slice_t name)
{
    return engine_find_command(n, name) != NULL || slice_eq(name, SLICE_LIT("EVICTION.CHANGE")) ||
           slice_eq(name, SLICE_LIT("EVICTION.COPY"));
}

/* Returns true if a part of an upload must wait. Beyond a common budget, only the two oldest uploads of responsive
 * senders proceed, so that hundreds of gateways cannot fill the replicas' memory with unfinished ones. */
static bool upload_waits(struct node *n, const struct node_group *g, uint64_t origin)
{
    enum { UPLOADS_BEYOND_BUDGET = 2 };
    const struct upload_table *table = &engine_machine(g)->uploads;
    uint32_t older = 0;
    list_each (it, &table->all) {
        const struct upload *u = CONTAINER_OF(it, struct upload, item.link);
        if (u->id.origin == origin) {
            break;
        }
        const struct node_peer *sender = requester_by_origin(n, u->id.origin);
        older += sender != NULL && n->now_ms - sender->heard_ms <= n->opt.election_ms_max;
    }
    return table->bytes >= LIMIT_UNIT_BYTES && older >= UPLOADS_BEYOND_BUDGET;
}

enum verdict { REFUSED, POSTPONED, ADMITTED, ADMITTED_BATCH, ADMITTED_PART };

static enum verdict judge_batch(struct node *n, const struct node_group *g, const struct node_peer *from, slice_t op)
{
    struct received_batch in;
    if (!is_authorized(g, from, SERVICE_ENGINE, op) ||
        !batch_locate_units(engine_machine(g), g->cluster_version, op, &in)) {
        return REFUSED;
    }
    const struct gateway *w = gateway_of(from);
    if (in.b.flags & BATCH_PART) {
        return in.part.bytes.len > 0 && upload_waits(n, g, in.b.req.origin) ? POSTPONED : ADMITTED_PART;
    }
    /* A part that is still in the log could replace the upload between these checks and its execution. */
    if (in.b.flags & BATCH_UPLOADED && w->last_parts[g->id].term == g->term &&
        w->last_parts[g->id].index > g->applied) {
        return POSTPONED;
    }
    bool allowed = true, has_commands = false;
    struct reader units = reader_of(in.b.units);
    for (struct unit u; allowed && batch_next_unit(&units, &u);) {
        struct reader steps = reader_of(u.steps);
        allowed = !(u.flags & UNIT_LINE);
        for (struct step s; allowed && step_next(&steps, &s);) {
            has_commands |= s.kind == STEP_COMMAND;
            allowed = s.kind == STEP_WATCH || s.kind == STEP_SERVICE_OP || s.kind == STEP_FAILED ||
                      (s.kind == STEP_COMMAND && is_client_command(n, s.few[0])) ||
                      (s.kind == STEP_HANDOVER && is_own_report(from, s.bytes));
        }
    }
    return !allowed ? REFUSED : has_commands && w->missed_pause ? POSTPONED : ADMITTED_BATCH;
}

static enum verdict judge_write(struct node *n, const struct node_group *g, const struct node_peer *from,
                                slice_t payload)
{
    uint8_t service = payload.ptr[0];
    slice_t op = batch_operation(payload);
    struct wait_request wait;
    bool allowed;
    if (is_wait_or_end_request(payload)) {
        allowed = wait_request_decode(payload, &wait) && origin_is(wait.id.origin, from->origin);
    } else if (service == SERVICE_ENGINE) {
        return judge_batch(n, g, from, op);
    } else if (service == SERVICE_CLAIM) {
        allowed = is_client_operation(g, from, SERVICE_QUEUE, claim_operation(payload));
    } else {
        allowed = service == SERVICE_CLAIM_CANCEL || is_client_operation(g, from, service, op) ||
                  spans_groups(n, from, service, op);
    }
    return allowed ? ADMITTED : REFUSED;
}

static bool may_read(const struct node_peer *from, slice_t payload)
{
    static const uint64_t READABLE =
        BIT(SERVICE_LOCKS) | BIT(SERVICE_QUEUE) | BIT(SERVICE_CACHE) | BIT(SERVICE_ACCESS) | BIT(SERVICE_ENGINE);
    struct request_id waiter;
    bool client_gone;
    if (end_request_decode(payload, &waiter, &client_gone)) {
        return origin_is(waiter.origin, from->origin);
    }
    return is_among(READABLE, payload.ptr[0]) ||
           (payload.ptr[0] == SERVICE_ADMIN && payload.ptr[1] == DURABLE_COPIES_QUERY);
}

/* Handles a message that needs no reply. Returns false if it is not allowed. */
static bool on_notice(struct node *n, struct gateway *w, slice_t op)
{
    struct reader r = reader_of(op);
    uint8_t code = reader_u8(&r) == SERVICE_ADMIN ? reader_u8(&r) : 0;
    if (code == ADMIN_GATEWAY_REPORT) {
        return gateway_report_receive(n, w, &r);
    }
    return (code == ADMIN_CLOCK_REQUEST && wall_clock_receive(n, &w->peer, op)) ||
           (code == ADMIN_GATEWAY_METRICS && gateway_metrics_receive(n, w, &r)) ||
           (code == ADMIN_FLOW && link_flow_receive(n, &w->peer, &r)) ||
           (code == ADMIN_ROOM && backoff_receive(n, &w->peer, &r)) ||
           (code == ADMIN_RELAY && relay_receive(n, &w->peer, &r)) ||
           (code == ADMIN_CLIENT_PAUSE && client_pause_on_gateway(n, w, &r));
}

static void redirect(struct node *n, struct gateway *w, const struct node_group *g, uint64_t req)
{
    struct peer_msg m = {.kind = PEER_FORWARD_REPLY, .u.forward_reply = {.req = req, .leader = g->leader}};
    m.u.forward_reply.status = group_leads(g) ? FORWARD_NOT_READY : FORWARD_NOT_LEADER;
    links_send(n, &w->peer, &m);
}

/* The checks depend on the group's state and version, which only a ready leader is certain to have. A group reaches the
 * cluster's version with its next entry, so an idle one is given an entry here. */
static bool can_judge_writes(struct node *n, struct node_group *g)
{
    bool is_ready = group_leads(g) && g->ready, is_behind = g->cluster_version < n->cluster_version;
    if (is_ready && is_behind && reads_unapplied_index(g) == 0) {
        cluster_version_propose(n, g, n->cluster_version);
    }
    return is_ready && !is_behind;
}

/* Returns false if the request is not allowed. */
static bool on_request(struct node *n, struct gateway *w, const struct peer_forward *f)
{
    if (f->group >= n->opt.groups || f->payload.len < 2) {
        return false;
    }
    if (f->kind == FORWARD_ADMIN) {
        return on_notice(n, w, f->payload);
    }
    struct node_group *g = &n->groups[f->group];
    enum verdict verdict = f->kind == FORWARD_READ && may_read(&w->peer, f->payload) ? ADMITTED : REFUSED;
    if (f->kind == FORWARD_WRITE) {
        verdict = can_judge_writes(n, g) ? judge_write(n, g, &w->peer, f->payload) : POSTPONED;
    } else if (verdict == ADMITTED && f->payload.ptr[0] == SERVICE_ENGINE && group_leads(g)) {
        verdict = ADMITTED_BATCH; /* A script that only reads may count subscribers too. */
    } else if (verdict == ADMITTED && f->payload.ptr[0] == SERVICE_CACHE && f->payload.ptr[1] == CACHE_QUERY_CHANGES) {
        change_log_open(n, g);
    }
    if (verdict == POSTPONED) {
        write_order_refused(n, &w->peer, f);
        redirect(n, w, g, f->req);
    } else if (verdict != REFUSED) {
        struct peer_forward admitted = *f;
        struct buf batch = {0};
        admitted.payload = verdict == ADMITTED_BATCH ? receiver_counts_complete(n, g, f->payload, &batch) : f->payload;
        route_on_forward(n, &w->peer, &admitted);
        buf_fini(&batch);
    }
    if (verdict == ADMITTED_PART) {
        w->last_parts[g->id] = (struct proposed_part){g->term, g->ticket_proposed};
    }
    return verdict != REFUSED;
}

static bool may_send_pubsub(slice_t payload)
{
    return payload.len > 0 && is_among(BIT(PUBSUB_FETCH) | BIT(PUBSUB_QUERY) | BIT(PUBSUB_COUNTS), payload.ptr[0]);
}

void services_on_gateway_message(struct node *n, struct gateway *w, const struct peer_msg *m)
{
    if (m->kind == PEER_FORWARD) {
        if (!on_request(n, w, &m->u.forward)) {
            metrics_refused(&n->metrics, REFUSED_FORWARD);
            reply_send(n, &w->peer, m->u.forward.req,
                       reply_from_resp(SLICE_LIT("-ERR this is " NOT_AT_A_GATEWAY "\r\n")));
        }
    } else if (m->kind == PEER_FORWARD_REPLY && m->u.forward_reply.status == FORWARD_PULL) {
        reply_transfer_receive(n, &w->peer, &m->u.forward_reply);
    } else if (m->kind == PEER_PUBSUB && may_send_pubsub(m->u.pubsub.payload)) {
        services_on_peer_message(n, &w->peer, m);
    } else if (m->kind == PEER_CACHE) {
        cache_on_peer(n, w->peer.member.id, m->u.cache.messages); /* lending_receive() lists those that may proceed. */
    } else {
        metrics_refused(&n->metrics, REFUSED_PEER);
    }
}
