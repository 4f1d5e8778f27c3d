/* Admits requests on a group's leader, both its own and those that peers forward. A write is proposed to the log unless
 * its service intercepts it.
 *
 * The requesting side, which finds the leader and waits for the reply, is in base_node/requests.c. */
#include "nodes/base_node/routing/leader_admission.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/recovery/backup_source.h"
#include "nodes/base_node/routing/full_disk.h"
#include "nodes/base_node/routing/write_order.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

enum forward_status route_take(struct node *n, struct node_group *g, node_id_t from, uint64_t seq, slice_t payload)
{
    const struct leader_request a = {.from = from, .seq = seq, .payload = payload};
    const struct service *s = service_by_id(payload.ptr[0]);
    enum forward_status st;
    uint64_t index;
    if (switch_group_refuses(g, false, payload)) {
        return g->ready ? FORWARD_SEALED : FORWARD_NOT_READY;
    }
    if (full_disk_rations(n, g)) {
        enum space_need need = full_disk_classify(n, g, payload);
        /* Replacing the full nodes is one way out, so their disks do not prevent a change of members. */
        st = full_disk_admit(n, g, payload.ptr[0] == SERVICE_META ? SPACE_BULK_DELETION : need, payload.len);
        if (st != FORWARD_OK) {
            return st;
        }
    }
    if (disk_is_overloaded(n)) {
        return FORWARD_BUSY;
    }
    if (group_clock_is_resuming(g) || !floor_covers_replica(g) || full_disk_delays(n, payload) ||
        (payload.ptr[0] == SERVICE_META ? !members_may_change(n) : restored_awaits_replicas(n, g))) {
        return FORWARD_NOT_READY;
    }
    schedule_mark(n, g->id); /* The service may start a timer even if it refuses the write. */
    if (payload.ptr[0] == SERVICE_META) {
        placement_record_duty(n, g); /* The placement after a change of members starts from the current one. */
    }
    if (s != NULL && s->intercept_write != NULL && s->intercept_write(n, g, &a, &st)) {
        return st;
    }
    struct buf scratch = {0};
    enum propose_result result = group_propose(n, g, services_extend_write(n, g, payload, &scratch), &index);
    buf_fini(&scratch);
    switch (result) {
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

void route_on_forward(struct node *n, struct node_peer *p, const struct peer_forward *f)
{
    struct peer_msg m = {.kind = PEER_FORWARD_REPLY};
    m.u.forward_reply.req = f->req;
    struct node_group *g = f->group < n->opt.groups ? &n->groups[f->group] : NULL;
    if (g == NULL || f->payload.len == 0) {
        metrics_refused(&n->metrics, REFUSED_FORWARD);
        return;
    }
    if (f->kind == FORWARD_ADMIN && wall_clock_receive(n, p, f->payload)) {
        return;
    }
    if (f->kind == FORWARD_READ && backup_read_source(n, f->payload) == n->opt.self) {
        backup_read_here(n, g, f->req, p->member.id, f->payload);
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
            /* Nobody awaits the reply to a notice, and executing a request may have closed the link. */
            if (f->req != 0 && peer_linked(p)) {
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
        } else if (p->version_max < FEATURE_LEADER_ROOM && disk_is_overloaded(n)) {
            m.u.forward_reply.status = FORWARD_NOT_READY; /* After BUSY, that release would fail a blocking request. */
        } else if (write_order_refuses(n, p, f)) {
            m.u.forward_reply.status = backoff_is_busy(n, g, f->payload) ? FORWARD_BUSY : FORWARD_NOT_READY;
        } else {
            m.u.forward_reply.status = (uint8_t)route_take(n, g, p->member.id, f->req, f->payload);
            if (m.u.forward_reply.status == FORWARD_OK) {
                return;
            }
        }
    }
    if (m.u.forward_reply.status != FORWARD_FULL && m.u.forward_reply.status != FORWARD_SEALED) {
        write_order_refused(n, p, f);
    }
    links_send(n, p, &m);
    buf_fini(&reply);
}
