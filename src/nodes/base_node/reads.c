/* Linearizable reads at the leader (ReadIndex, Ongaro 2014, 6.4): all reads that arrive in a turn share one round.
 *
 * A read waits twice: for the round (is this still the leader?), then until the state machine has applied the index that the
 * round names. Invariants: a read's index is at least the commit index at its arrival (R11); a context is never used twice;
 * reads of a lost leadership are never answered, their askers ask the next leader. */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/recovery/backup_source.h"
#include "nodes/base_node/recovery/switch_refusal.h"
#include "nodes/base_node/replica/durable_copies.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/link_flow.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

#include "communication/resp.h"
#include "utils/alloc.h"

bool reads_add(struct node *n, struct node_group *g, uint64_t req, node_id_t from, slice_t query)
{
    struct pending_read *rd = xcalloc(1, sizeof *rd);
    syn_assert(g->may.read);
    rd->req = req;
    rd->from = from;
    buf_append_slice(&rd->query, query);
    if (services_lease_confirms(n, g, query)) {
        struct consensus_status st;
        consensus_status(g->consensus, &st);
        rd->confirmed = rd->by_lease = true;
        rd->index = st.commit;
        node_stay_awake(n);
    }
    list_push_back(&g->reads, &rd->link);
    group_touch(n, g);
    return true;
}

/* One round for every read that has none yet. Those of an earlier, unfinished round keep theirs. */
bool reads_ask(struct node *n, struct node_group *g)
{
    uint64_t ctx = 0;
    list_each(it, &g->reads) {
        struct pending_read *rd = CONTAINER_OF(it, struct pending_read, link);
        if (rd->ctx != 0 || rd->confirmed) {
            continue;
        }
        if (ctx == 0) {
            ctx = n->read_ctx_next++;
            if (!consensus_read(g->consensus, ctx, n->now_ms)) {
                return false;
            }
        }
        rd->ctx = ctx;
    }
    return ctx != 0;
}

void reads_confirmed(struct node_group *g)
{
    uint64_t ctx, index;
    while (consensus_take_read(g->consensus, &ctx, &index)) {
        list_each(it, &g->reads) {
            struct pending_read *rd = CONTAINER_OF(it, struct pending_read, link);
            if (rd->ctx == ctx) {
                rd->confirmed = true;
                rd->index = index;
            }
        }
    }
}

static void read_free(struct pending_read *rd)
{
    list_remove(&rd->link);
    buf_fini(&rd->query);
    free(rd);
}

void reads_answer(struct node *n, uint64_t req, node_id_t from, struct reply a)
{
    struct node_peer *p = requester_by_id(n, from);
    if (from == 0) {
        request_answer(n, req, a);
    } else if (p != NULL && peer_linked(p)) {
        reply_send(n, p, req, a);
    }
}

void reads_redirect(struct node *n, uint64_t req, node_id_t from)
{
    struct node_peer *p = requester_by_id(n, from);
    if (p != NULL && peer_linked(p)) {
        struct peer_msg m = {.kind = PEER_FORWARD_REPLY};
        m.u.forward_reply.req = req;
        m.u.forward_reply.status = FORWARD_NOT_READY;
        links_send(n, p, &m);
    }
}

void reads_report_waiting(struct node *n, uint64_t req, node_id_t from)
{
    struct node_peer *p = requester_by_id(n, from);
    if (from == 0) {
        request_is_waiting(n, req);
    } else if (p != NULL && peer_linked(p)) {
        links_send(n, p, &(struct peer_msg){.kind = PEER_FORWARD_REPLY, .u.forward_reply = {.req = req, .status = FORWARD_WAITING}});
    }
}

void reads_retry_later(struct node *n, const struct pending_read *rd)
{
    if (rd->from != 0) {
        reads_redirect(n, rd->req, rd->from);
    } else {
        request_park(n, rd->req);
    }
}

uint64_t reads_unapplied_index(const struct node_group *g)
{
    struct consensus_status st;
    consensus_status(g->consensus, &st);
    return !g->may.keeps_proposals && st.last > g->applied ? st.last : 0;
}

uint64_t reads_time_ms(const struct node *n, const struct node_group *g, const struct pending_read *rd)
{
    if (rd->time_ms == 0) {
        return group_clock_read_ms(n, g);
    }
    return rd->time_ms > g->applied_time + g->clock.downtime_ms ? rd->time_ms - g->clock.downtime_ms : g->applied_time;
}

bool reads_may_repeat(const struct node_group *g, const struct pending_read *rd)
{
    return rd->time_ms == 0 && reads_unapplied_index(g) != 0;
}

/* Never returns QUERY_UNKNOWN, because it replies to such a read with an error. */
static enum query_result read_execute(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply, enum reply_kind *kind)
{
    const struct service *s = rd->query.len > 1 ? service_by_id(rd->query.ptr[0]) : NULL;
    *kind = REPLY_RESULT;
    if (switch_group_refuses(g, true, buf_slice(&rd->query))) {
        *kind = REPLY_REFUSED;
        buf_append_slice(reply, switch_refusal(n));
        return QUERY_DONE;
    }
    if (rd->query.len == 2 && rd->query.ptr[0] == SERVICE_ADMIN && rd->query.ptr[1] == SWITCH_QUERY) {
        switch_put_reply(n, g->switch_state, reply);
        return QUERY_DONE;
    }
    enum query_result r = s != NULL && s->query != NULL ? s->query(n, g, rd, reply, kind) : QUERY_UNKNOWN;
    if (rd->query.len > 1 && rd->query.ptr[0] == SERVICE_ADMIN) {
        r = rd->query.ptr[1] == DURABLE_COPIES_QUERY ? durable_copies_query(n, g, rd, reply) : backup_query(n, g, rd, reply, kind);
    }
    if (r == QUERY_UNKNOWN) {
        *kind = REPLY_REFUSED;
        resp_error(reply, "ERR", "the leader does not know this query: it may run an older version (CLUSTER.NODES)");
    }
    return r == QUERY_UNKNOWN ? QUERY_DONE : r;
}

/* Returns the entry that must be settled before the answer leaves. A service that takes no part in transactions shares
 * no entry with keys. */
static uint64_t read_reveals(const struct node_group *g, const struct pending_read *rd)
{
    const struct service *s = rd->query.len > 1 ? service_by_id(rd->query.ptr[0]) : NULL;
    if (s == NULL || (s->txn_ops == NULL && s->id != SERVICE_ENGINE)) {
        return 0;
    }
    return services_query_reveals(g, buf_slice(&rd->query));
}

bool reads_are_due(const struct node_group *g)
{
    if (list_empty(&g->reads) || g->state_released) {
        return false;
    }
    const struct pending_read *rd = CONTAINER_OF(g->reads.prev, struct pending_read, link);
    return rd->confirmed && rd->index <= g->applied && rd->held_ms == 0;
}

void reads_serve(struct node *n, struct node_group *g)
{
    if (list_empty(&g->reads) || g->state_released) {
        return;
    }
    struct buf reply;
    size_t held_bytes = 0;
    buf_init(&reply);
    list_each_safe(it, &g->reads) {
        struct pending_read *rd = CONTAINER_OF(it, struct pending_read, link);
        if (!rd->confirmed || rd->index > g->applied || link_flow_holds(n, rd, &held_bytes)) {
            continue;
        }
        buf_clear(&reply);
        enum reply_kind kind;
        enum query_result result = read_execute(n, g, rd, &reply, &kind);
        if (result == QUERY_REPEAT) {
            rd->index = reads_unapplied_index(g);
            rd->time_ms = group_clock_read_ms(n, g) + g->clock.downtime_ms;
            syn_assert(rd->index != 0);
            continue;
        }
        if (result == QUERY_NEEDS_ROUND) {
            rd->confirmed = rd->by_lease = false;
            continue;
        }
        if (result == QUERY_DONE) {
            link_flow_on_reply(n, rd, reply.len);
            settled_reply_read(n, g, read_reveals(g, rd), rd->req, rd->from, (struct reply){kind, buf_slice(&reply)});
        }
        read_free(rd);
    }
    buf_fini(&reply);
}

/* That process is gone: its number may live again, with other requests of the same numbers. */
void reads_forget(struct node *n, node_id_t from)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        list_each_safe(it, &n->groups[i].reads) {
            struct pending_read *rd = CONTAINER_OF(it, struct pending_read, link);
            if (rd->from == from) {
                read_free(rd);
            }
        }
    }
}

/* Leadership is over (or began anew): nobody may be answered from here. Our own askers are sent again by the router. */
void reads_drop(struct node *n, struct node_group *g)
{
    list_each_safe(it, &g->reads) {
        struct pending_read *rd = CONTAINER_OF(it, struct pending_read, link);
        reads_retry_later(n, rd);
        read_free(rd);
    }
}
