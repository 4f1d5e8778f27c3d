/* Dispatches the messages of linked peers (peer_messages.h). */
#include "nodes/base_node/peers/peer_messages.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/version_reports.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/recovery/old_copy.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/routing/leader_admission.h"
#include "nodes/service_calls.h"

/* A short request can have a long reply, so one frame of a faulty peer could otherwise use up this node's memory. */
enum { TURN_OUTPUT_BYTES_MAX = 64 * 1024 * 1024 };

static void on_consensus(struct node *n, struct node_peer *p, const struct consensus_msg *m)
{
    if (m->group >= n->opt.groups || m->from != p->member.id || m->to != n->opt.self) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    if (restored_is_dormant(n) || floor_is_dormant(n)) {
        return;
    }
    struct node_group *g = &n->groups[m->group];
    struct consensus_msg_facts facts;
    consensus_msg_facts(n->opt.protocol, m, &facts);
    if (!g->hosted && !facts.to_member && !bootstrap_expects(n)) {
        rejoin_report_no_replica(n, g, p);
    }
    if (!g->hosted && (bootstrap_expects(n) || !facts.to_member || !retire_rehost(n, g))) {
        return; /* as if it had been lost */
    }
    if (!replaced_disk_admits(n, g, p, &facts)) {
        return;
    }
    struct consensus_msg received = *m;
    received.from_disk = p->uuid;
    g->leader_msgs += facts.to_member;
    consensus_read_until(g->consensus, n->read_ms);
    if (!consensus_step(g->consensus, &received, node_memory_above(n, 5) || disk_is_overloaded(n), n->now_ms)) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        schedule_mark(n, g->id);
        return;
    }
    group_touch(n, g);
}

void peer_receive_trusted(struct node *n, struct node_peer *p, const struct peer_msg *m)
{
    switch (m->kind) {
    case PEER_CONSENSUS:
        on_consensus(n, p, &m->u.consensus);
        break;
    case PEER_FORWARD:
        route_on_forward(n, p, &m->u.forward);
        break;
    case PEER_FORWARD_REPLY:
        route_on_forward_reply(n, p, &m->u.forward_reply);
        break;
    case PEER_PLACEMENT:
        members_on_placement(n, &m->u.placement);
        break;
    case PEER_BLOCKS:
        old_copy_on_blocks(p, m->u.blocks.durable);
        break;
    case PEER_SETTLED:
        settled_on_peer(n, p, &m->u.settled);
        break;
    case PEER_WATCH:
        views_on_watch(n, p, &m->u.watch);
        break;
    case PEER_VIEW:
        views_on_part(n, p, &m->u.view);
        break;
    default:
        services_on_peer_message(n, p, m);
        break;
    }
}

/* Returns true if the request only reports on its sender. This node would propose a forwarded write or read in its own
 * name, whatever the payload. */
static bool is_own_report(const struct peer_forward *f)
{
    slice_t op = f->payload;
    return f->kind == FORWARD_ADMIN && op.len > 1 && op.ptr[0] == SERVICE_ADMIN &&
           (op.ptr[1] == ADMIN_VERSION || op.ptr[1] == ADMIN_BOOTSTRAP || op.ptr[1] == ADMIN_BACKUP_DONE ||
            op.ptr[1] == ADMIN_CONDITION || op.ptr[1] == ADMIN_MASTER || op.ptr[1] == ADMIN_REFERRAL ||
            op.ptr[1] == ADMIN_LINKS || op.ptr[1] == ADMIN_REPLACED_DISK || op.ptr[1] == ADMIN_CLOCK_REQUEST ||
            op.ptr[1] == ADMIN_CLOCK_REPLY);
}

void peer_receive_untrusted(struct node *n, struct node_peer *p, const struct peer_msg *m)
{
    if (p->out.len > TURN_OUTPUT_BYTES_MAX) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        links_drop(n, p, "it has requested more replies at once than a link can hold");
        return;
    }
    switch (m->kind) {
    case PEER_CONSENSUS:
        if (p->version_max >= n->opt.version_max || !version_reports_await_snapshot(n)) {
            on_consensus(n, p, &m->u.consensus);
        }
        break;
    case PEER_BLOCKS:
    case PEER_WATCH:
    case PEER_VIEW:
        peer_receive_trusted(n, p, m);
        break;
    case PEER_FORWARD:
        if (is_own_report(&m->u.forward)) {
            route_on_forward(n, p, &m->u.forward);
        } else {
            metrics_refused(&n->metrics, REFUSED_FORWARD);
        }
        break;
    case PEER_FORWARD_REPLY:
        if (m->u.forward_reply.req != 0) {
            metrics_refused(&n->metrics, REFUSED_ANSWER);
        }
        break;
    case PEER_PLACEMENT:
        break;
    default:
        services_on_untrusted_message(n, p, m);
        break;
    }
}
