/* What this node takes as a group's leader, of its own requests and of those that others forward: a write goes into the
 * log, unless its service has another place for it.
 *
 * Not responsible for: requests on their way to a leader, nor for their answers (base_node/requests.c). */
#include "nodes/base_node/routing/leader_admission.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/reads.h"
#include "nodes/node_state.h"

enum { LOW_BYTES_MAX = 6 * 1024 * 1024 /* of a segment of 16 MiB */, LOW_ENTRY_BYTES = 512 };

/* While the rest of a segment is all there is, what gives room back goes on, up to LOW_BYTES_MAX. */
static bool is_full(struct node *n, const struct service *s, slice_t payload)
{
    enum space_need need = s == NULL || s->space_needed == NULL ? SPACE_CONSUMES : s->space_needed(payload);
    if (!n->space_low || need == SPACE_NONE) {
        return false;
    }
    if (n->space_full || need == SPACE_CONSUMES || n->low_bytes > LOW_BYTES_MAX) {
        return true;
    }
    n->low_bytes += payload.len + LOW_ENTRY_BYTES;
    return false;
}

/* A write that this leader was asked for: into the log, unless its service has another place for it. */
enum forward_status route_take(struct node *n, struct node_group *g, node_id_t from, uint64_t seq, slice_t payload)
{
    const struct leader_request a = {.from = from, .seq = seq, .payload = payload};
    const struct service *s = service_by_id(payload.ptr[0]);
    enum forward_status st;
    uint64_t index;
    if (is_full(n, s, payload)) {
        return FORWARD_FULL;
    }
    if (group_clock_is_resuming(n, g) || (payload.ptr[0] == SERVICE_META && !members_may_change(n))) {
        return FORWARD_NOT_READY;
    }
    if (s != NULL && s->intercept_write != NULL && s->intercept_write(n, g, &a, &st)) {
        return st;
    }
    switch (group_propose(n, g, payload, &index)) {
    case PROPOSE_OK:
        if (s != NULL && s->write_proposed != NULL) {
            s->write_proposed(n, g, &a);
        }
        return FORWARD_OK;
    case PROPOSE_BUSY:
        return FORWARD_BUSY;
    case PROPOSE_NOT_LEADER:
        return FORWARD_NOT_LEADER;
    default:
        return FORWARD_NOT_READY;
    }
}

/* The leader's side of a forwarded request. */
void route_on_forward(struct node *n, struct node_peer *p, const struct peer_forward *f)
{
    struct peer_msg m = {.kind = PEER_FORWARD_REPLY};
    m.u.forward_reply.req = f->req;
    struct node_group *g = f->group < n->opt.groups ? &n->groups[f->group] : NULL;
    if (g == NULL || f->payload.len == 0) {
        metrics_refused(&n->metrics, REFUSED_FORWARD);
        return;
    }
    if (consensus_is_bft(n->opt.protocol) && !admin_allowed_in_bft(f->payload)) {
        metrics_refused(&n->metrics, REFUSED_FORWARD); /* each node asks for itself */
        return;
    }
    if (f->kind == FORWARD_ADMIN && wall_clock_receive(n, p, f->payload)) {
        return;
    }
    m.u.forward_reply.leader = g->leader;
    m.u.forward_reply.status = FORWARD_NOT_LEADER;
    struct buf reply = {0};
    if (f->kind == FORWARD_ADMIN) {
        if (!group_leads(g) && !admin_for_any_node(f->payload)) {
            links_send(n, p, &m);
            return;
        }
        if (admin_execute(n, g, p->member.id, f->payload, &reply)) {
            if (peer_linked(p)) { /* the request may have closed the link */
                reply_send(n, p, f->req, reply_from_resp(buf_slice(&reply)));
            }
            buf_fini(&reply);
            return;
        }
        m.u.forward_reply.status = FORWARD_NOT_READY;
    } else if (group_leads(g)) {
        if (f->kind == FORWARD_READ) {
            if (g->may.reply && group_accepts_reads(g) && reads_add(n, g, f->req, p->member.id, f->payload)) {
                return;
            }
            m.u.forward_reply.status = FORWARD_NOT_READY;
        } else {
            m.u.forward_reply.status = (uint8_t)route_take(n, g, p->member.id, f->req, f->payload);
            if (m.u.forward_reply.status == FORWARD_OK) {
                return;
            }
        }
    }
    links_send(n, p, &m);
    buf_fini(&reply);
}
