/* Dispatches administrative requests between nodes to their handlers, by the request's code. */
#include "nodes/base_node/peers/admin_requests.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/recovery/archive_source.h"
#include "nodes/base_node/recovery/backup_notice.h"
#include "nodes/base_node/recovery/old_copy.h"
#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/gateways/relay.h"
#include "nodes/base_node/peers/link_flow.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/node_state.h"

#include "communication/resp.h"
#include "nodes/service_calls.h"

void admin_send(struct node *n, struct node_peer *to, uint32_t group, slice_t op)
{
    struct peer_msg m = {.kind = PEER_FORWARD, .u.forward = {.kind = FORWARD_ADMIN, .group = group, .payload = op}};
    links_send(n, to, &m);
}

bool admin_notify(struct node *n, struct node_peer *to, uint32_t group, slice_t op)
{
    uint8_t code = op.ptr[1];
    bool may_send = !n->opt.is_gateway || code == ADMIN_GATEWAY_REPORT || code == ADMIN_CLOCK_REQUEST ||
                    code == ADMIN_FLOW || code == ADMIN_RELAY || code == ADMIN_CLIENT_PAUSE ||
                    code == ADMIN_GATEWAY_METRICS || code == ADMIN_ROOM;
    if (!may_send || to == NULL || !peer_linked(to) || (code == ADMIN_ROOM && to->version_max < FEATURE_LEADER_ROOM)) {
        return false;
    }
    admin_send(n, to, group, op);
    return true;
}

bool admin_for_any_node(slice_t op)
{
    if (op.len > 1 && (op.ptr[1] == ADMIN_DIGESTS || op.ptr[1] == ADMIN_BACKUP_DONE || op.ptr[1] == ADMIN_CONDITION ||
                       op.ptr[1] == ADMIN_MASTER || op.ptr[1] == ADMIN_REFERRAL || op.ptr[1] == ADMIN_ARCHIVE_HOLD ||
                       op.ptr[1] == ADMIN_ARCHIVES || op.ptr[1] == ADMIN_FLOW || op.ptr[1] == ADMIN_RELAY ||
                       op.ptr[1] == ADMIN_LEVELS || op.ptr[1] == ADMIN_ROOM)) {
        return true;
    }
    return op.len > 1 &&
           (op.ptr[1] == ADMIN_MEMBERS || op.ptr[1] == ADMIN_REJOIN || op.ptr[1] == ADMIN_VERSION ||
            op.ptr[1] == ADMIN_BOOTSTRAP || op.ptr[1] == ADMIN_OLD_COPY || op.ptr[1] == ADMIN_CLIENT_PAUSE ||
            op.ptr[1] == ADMIN_LINKS || op.ptr[1] == ADMIN_REPLACED_DISK || op.ptr[1] == ADMIN_SWITCH);
}

/* Handles a request that only informs this node. Returns false if it is of another kind. `from` may be NULL. */
static bool receive_notice(struct node *n, struct node_group *g, struct node_peer *from, uint8_t code, struct reader *r)
{
    if (code == ADMIN_DIGESTS && from != NULL) {
        divergence_received(n, g, from, r);
    } else if ((code == ADMIN_FLOW || code == ADMIN_RELAY) && from != NULL) {
        if (!(code == ADMIN_FLOW ? link_flow_receive : relay_receive)(n, from, r)) {
            metrics_refused(&n->metrics, REFUSED_PEER);
        }
    } else if (code == ADMIN_ROOM && from != NULL) {
        backoff_receive(n, from, r);
    } else if (code == ADMIN_BACKUP_DONE) {
        backup_notice_receive(n);
    } else if (code == ADMIN_ARCHIVE_HOLD && from != NULL) {
        archive_on_hold(n, r, false);
    } else if (code == ADMIN_ARCHIVES && from != NULL) {
        archive_registry_merge(n, r);
    } else if (code == ADMIN_CONDITION && from != NULL) {
        peer_condition_receive(n, from, r);
    } else if (code == ADMIN_LEVELS && from != NULL) {
        levels_receive(n, from, r);
    } else if (code == ADMIN_MASTER && from != NULL) {
        master_choice_receive(n, from, r);
    } else if (code == ADMIN_LINKS && from != NULL) {
        link_health_receive(n, from, r);
    } else if (code == ADMIN_REPLACED_DISK && from != NULL) {
        replaced_disk_on_notice(n, g, from);
    } else if (code == ADMIN_SWITCH && from != NULL) {
        switch_receive(n, from, r);
    } else if (code == ADMIN_REFERRAL) {
        master_choice_receive_referral(n, r);
    } else {
        return false;
    }
    return true;
}

bool admin_execute(struct node *n, struct node_group *g, node_id_t from, slice_t op, struct buf *reply)
{
    struct reader r = reader_of(op);
    uint8_t service = reader_u8(&r), code = reader_u8(&r);
    if (service != SERVICE_ADMIN || !r.ok) {
        resp_error(reply, "ERR",
                   "the leader does not support this request: it may run an older release (see CLUSTER.NODES)");
        return true;
    }
    if (code == ADMIN_REJOIN) {
        uint32_t node = reader_u32(&r);
        if (r.ok && node == from) {
            rejoin_asked(n, g, node);
        }
        resp_simple(reply, "OK");
    } else if (code == ADMIN_BOOTSTRAP) {
        struct node_peer *p = node_peer_of(n, from);
        if (p != NULL) {
            bootstrap_receive(n, p, &r);
        }
        resp_simple(reply, "OK");
    } else if (code == ADMIN_DAMAGED) {
        g->damaged = true;
        resp_simple(reply, "OK");
    } else if (code == ADMIN_VERSION) {
        struct node_peer *p = node_peer_of(n, from);
        if (p != NULL) {
            cluster_version_receive(n, p, &r);
            master_choice_update(n);
            link_health_send(n, p);
        }
        resp_simple(reply, "OK");
    } else if (receive_notice(n, g, node_peer_of(n, from), code, &r)) {
        resp_simple(reply, "OK");
    } else if (code == ADMIN_IS_MEMBER) {
        retire_reply_is_member(g, from, reply);
    } else if (code == ADMIN_OLD_COPY) {
        old_copy_on_notice(n, &r);
        resp_simple(reply, "OK");
    } else if (code == ADMIN_CLIENT_PAUSE && node_peer_of(n, from) != NULL) {
        client_pause_receive(n, node_peer_of(n, from), &r);
        resp_simple(reply, "OK");
    } else if (code == ADMIN_UPGRADE) {
        return cluster_version_upgrade(n, g, reply);
    } else if (code == ADMIN_TRANSFER) {
        uint32_t to = reader_u32(&r);
        return placement_transfer(n, g, to, reply);
    } else if (code == ADMIN_MEMBERS) {
        if (!members_restore(n, &r)) {
            metrics_refused(&n->metrics, REFUSED_PEER);
        }
        resp_simple(reply, "OK");
    } else {
        resp_error(reply, "ERR",
                   "the leader does not support this request: it may run an older release (see CLUSTER.NODES)");
    }
    return true;
}
