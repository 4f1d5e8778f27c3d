/* Sessions over groups, and waiters that give up: the small internal requests a node sends on its clients' behalf.
 *
 * A session lives in group 0. Before another group holds something of it, the node that serves the client (1) has group 0
 * record the attachment, (2) has the group adopt the session, (3) sends the client's request again. When a session ends, group
 * 0's leader has each attached group drop what it held, and records each confirmation (docs/internals/locks.md, "Sessions over groups").
 * Every step is idempotent; a crash in between only means that a step is taken again. */
#include "nodes/state_machine/request_origin.h"
#include "nodes/base_node/gateways/gateway_outage.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/base_node/routing/outbox.h"
#include "nodes/base_node/links.h"
#include "nodes/lock_manager/group_locks.h"
#include "nodes/service_calls.h"

#include "utils/limits.h"

enum { WAITING_LOOK_MS = 1000, ENDS_MAX = 64 };

/* A gateway that is alive has this long to link again before its waiters are passed over. */
enum { RELINK_MS = 700 };

static void put_op(struct node *n, struct request *r, struct lock_op *op)
{
    op->req = request_id_of(n, r);
    op->low = request_low(n, r->group, false);
    buf_put_u8(&r->payload, SERVICE_LOCKS);
    lock_op_encode(&r->payload, op);
}

void route_lock_op(struct node *n, uint32_t group, struct lock_op *op, request_done_fn done, uint64_t arg, uint64_t arg2)
{
    struct request *r = request_new(n, group, REQUEST_WRITE, false, done);
    r->arg = arg;
    r->arg2 = arg2;
    put_op(n, r, op);
    request_submit(n, r);
}

void route_internal(struct node *n, uint32_t group, struct lock_op *op)
{
    route_lock_op(n, group, op, request_done_ignore, 0, 0);
}

void route_cancel_waiter(struct node *n, const struct request *r, request_done_fn done)
{
    struct lock_op op = {.kind = LOCK_OP_CANCEL, .target = request_id_of(n, r)};
    struct request *cancel = request_new(n, r->group, REQUEST_WRITE, false, done);
    cancel->arg = r->seq;
    cancel->is_cleanup = r->uncertain > 0;
    put_op(n, cancel, &op);
    request_submit(n, cancel);
}

static void done_adopt(struct node *n, struct request *r, struct reply a)
{
    if (a.kind != REPLY_RESULT) {
        request_refuse(n, r->arg, a.bytes);
    } else {
        request_again(n, r->arg);
    }
}

static void done_attach(struct node *n, struct request *r, struct reply a)
{
    if (a.kind != REPLY_RESULT) {
        request_refuse(n, r->arg, a.bytes);
        return;
    }
    uint64_t waiting = r->arg;
    uint32_t group;
    if (request_group(n, waiting, &group)) {
        struct lock_op op = {.kind = LOCK_OP_SESSION_ADOPT, .session = r->arg2};
        route_lock_op(n, group, &op, done_adopt, waiting, r->arg2);
    }
}

void route_attach_session(struct node *n, const struct request *r, uint64_t session)
{
    struct lock_op attach = {.kind = LOCK_OP_SESSION_ATTACH, .session = session, .group = r->group};
    route_lock_op(n, 0, &attach, done_attach, r->seq, session);
}

bool route_attach(struct node *n, struct request *r)
{
    slice_t names[LIMIT_ACQUIREALL_NAMES];
    struct lock_op op;
    slice_t bytes = buf_slice(&r->payload);
    if (bytes.len < 2 || bytes.ptr[0] != SERVICE_LOCKS || !lock_op_decode(slice_of(bytes.ptr + 1, bytes.len - 1), &op, names, LIMIT_ACQUIREALL_NAMES) ||
        op.session == 0) {
        return false;
    }
    route_attach_session(n, r, op.session);
    return true;
}

static struct outbox_state *ends_here(const struct node *n) { return &locks_of_node(n)->ends; }

static void put_detached(struct node *n, struct request *r, const struct outbox_item *c, slice_t result)
{
    (void)result;
    put_op(n, r, &(struct lock_op){.kind = LOCK_OP_SESSION_DETACHED, .session = c->id, .group = c->group});
}

static const struct outbox_ops SESSION_ENDS = {.service = SERVICE_LOCKS, .interval_ms = 200, .confirm = put_detached, .state = ends_here};

static void carry_end(void *arg, uint64_t session, uint32_t group)
{
    struct node *n = arg;
    if (group < n->opt.groups) {
        struct request *r = outbox_add(n, &SESSION_ENDS, group, session, 0);
        put_op(n, r, &(struct lock_op){.kind = LOCK_OP_SESSION_DROP, .session = session});
        request_submit(n, r);
    }
}

void locks_session_duty(struct node *n, struct node_group *g)
{
    if (outbox_begin_round(n, g, &SESSION_ENDS)) {
        lock_sm_unconfirmed(lock_machine(g), ENDS_MAX, carry_end, n);
    }
}

static void say_gone(struct node *n, uint32_t group, uint64_t origin)
{
    struct lock_op op = {.kind = LOCK_OP_ORIGIN_GONE, .target = {.origin = origin}};
    uint64_t seq = n->next_seq;
    route_internal(n, group, &op);
    /* The request must not be resent: this leader may be the node that is cut off, or the origin may return first. Its waiters would then be
     * removed without its knowledge. locks_waiting_duty() decides again. */
    if (!consensus_is_bft(n->opt.protocol)) {
        request_drop(n, seq);
    }
}

/* A node instance is gone for good (restarted, or silent for long): the groups led here forget its waiters. */
void route_origin_gone(struct node *n, uint64_t origin)
{
    for (uint32_t i = 0; i < n->opt.groups && !consensus_is_bft(n->opt.protocol); i++) {
        for (uint64_t w = 0; w < 2 && group_leads(&n->groups[i]); w++) {
            say_gone(n, i, origin | w);
        }
    }
}

/* The newest start of some node, as far as this one knows, that can be reached or was lately. An origin that nobody knows may be a start that has not said
 * HELLO here yet. */
static bool may_be_there(const struct node *n, const struct node_group *g, uint64_t origin)
{
    const struct gateway *w = gateway_find(n, gateway_id(origin));
    if (w != NULL && w->peer.origin == origin) {
        return peer_linked(&w->peer) || n->now_ms - w->unlinked_ms < RELINK_MS;
    }
    /* While all members are linked, an unknown origin is a gateway or a process that has ended. A node that has served no gateway since its start
     * keeps the stored waiters for the usual time. */
    bool knows_all = n->gateways.used_ms != 0 && gateways_may_return(n) && members_linked(n) == n->opt.n_members;
    uint64_t heard = g->led_since_ms, limit_ms = knows_all ? RELINK_MS : ORIGIN_GONE_MS;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct node_peer *p = &n->peers[i];
        if (p->uuid != 0 && node_origin(p->uuid, p->incarnation) == origin) {
            heard = peer_linked(p) ? n->now_ms : p->heard_ms > heard ? p->heard_ms : heard;
        }
    }
    return origin == n->origin || n->now_ms - heard <= limit_ms;
}

struct looking { struct node *n; struct node_group *g; };

static void look_at(void *arg, uint64_t origin, uint64_t heard_ms)
{
    (void)heard_ms;
    const struct looking *l = arg;
    if (!may_be_there(l->n, l->g, origin & ~(uint64_t)1)) {
        say_gone(l->n, l->g->id, origin);
    }
}

/* Where replicas may lie each node speaks for itself: what it asked for in an earlier life is over, and what it waits for now it still wants. */
static void look_at_own(void *arg, uint64_t origin, uint64_t heard_ms)
{
    const struct looking *l = arg;
    if (origin_superseded_by(origin, l->n->origin)) {
        say_gone(l->n, l->g->id, origin);
    } else if (origin_is(origin, l->n->origin) && group_log_now(l->n, l->g) >= heard_ms + LOCK_HEARTBEAT_MS) {
        route_internal(l->n, l->g->id, &(struct lock_op){.kind = LOCK_OP_HEARTBEAT});
    }
}

/* Who was led by nobody, or by another node, when an origin went, hears it from here. So does a cluster whose nodes all ended at once. */
void locks_waiting_duty(struct node *n, struct node_group *g)
{
    if (group_leads(g) && g->ready && (n->now_ms >= group_locks(g)->waiting_check_ms || gateways_may_return(n))) {
        group_locks(g)->waiting_check_ms = n->now_ms + WAITING_LOOK_MS;
        lock_sm_waiting(lock_machine(g), consensus_is_bft(n->opt.protocol) ? look_at_own : look_at, &(struct looking){n, g});
    }
}

/* A cycle over groups was closed by a probe: the wait that started it is refused by an entry of its group. */
void route_victim(struct node *n, uint32_t group, struct request_id victim, slice_t cycle)
{
    struct lock_op op = {.kind = LOCK_OP_VICTIM, .target = victim, .reason = cycle};
    route_lock_op(n, group, &op, request_done_ignore, 0, 0);
}
