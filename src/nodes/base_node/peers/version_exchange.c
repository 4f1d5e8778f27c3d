/* Implements version_exchange.h. */
#include "nodes/base_node/peers/version_exchange.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/version_floor.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"

enum {
    /* An older release would otherwise connect again, and log the lost link, fifty times a second. */
    PAUSE_MS = 2000,
    LOG_INTERVAL_MS = 60000,
    /* One report may be lost, but release 0.3.0 never sends one. */
    UNREPORTED_LINKS_MAX = 3,
};

/* An older release would store this node's type, zone and replication factor from its report. A node below the floor
 * may be beside a running cluster of such releases, so it waits for the peer's report. Released programs send theirs at
 * once. Two waiting nodes take each other's clock request, which every release tolerates, as the cue. */
void version_exchange_begin(struct node *n, struct node_peer *p)
{
    p->exchange.has_answered = false;
    if (floor_is_reached(n)) {
        cluster_version_send(n, p);
    } else {
        wall_clock_poll(n, p);
    }
}

void version_exchange_refuse(struct node *n, struct link *l, struct node_peer *p)
{
    if (!p->runs_older_release || n->now_ms >= p->exchange.log_ms) {
        p->exchange.log_ms = n->now_ms + LOG_INTERVAL_MS;
        node_log(n, LOG_WARN, ABOUT_PEER(LINK_REFUSED, p->member.id),
                 "closing link with %s: it runs an older release, below cluster version %d: %s", p->member.name,
                 CLUSTER_VERSION_FLOOR,
                 floor_is_reached(n) ? "start that node with this release"
                                     : "stop all nodes and start them with this release, or start this node with the "
                                       "release of the others");
    }
    p->runs_older_release = true;
    p->exchange.paused_until_ms = n->now_ms + PAUSE_MS;
    link_refuse_as(n, l, REFUSED_PEER, NULL);
}

/* The previous release may still run a Raft cluster below the floor. This node would be dormant in it, and so must not
 * look like a working member. */
static bool runs_below_floor(const struct node *n, const struct node_peer *p, slice_t op)
{
    uint32_t cluster_version = le32_get(op.ptr + 2 + sizeof p->version_max);
    return floor_is_dormant(n) && p->version_max == CLUSTER_VERSION_FLOOR && cluster_version < CLUSTER_VERSION_FLOOR &&
           !p->fresh;
}

static void on_report(struct node *n, struct link *l, struct node_peer *p, slice_t op)
{
    if (p->version_max < CLUSTER_VERSION_FLOOR || runs_below_floor(n, p, op)) {
        version_exchange_refuse(n, l, p);
        return;
    }
    p->runs_older_release = false;
    p->exchange = (struct version_exchange){0};
    links_admit(n, p);
    struct buf unused = {0};
    admin_execute(n, &n->groups[0], p->member.id, op, &unused);
    buf_fini(&unused);
}

void version_exchange_receive(struct node *n, struct link *l, struct node_peer *p, const struct peer_msg *m)
{
    slice_t op = m->kind == PEER_FORWARD && m->u.forward.kind == FORWARD_ADMIN ? m->u.forward.payload : SLICE_NONE;
    uint8_t code = op.len > 1 && op.ptr[0] == SERVICE_ADMIN ? op.ptr[1] : 0;
    p->version_max = code == ADMIN_VERSION ? cluster_version_reported(slice_of(op.ptr + 2, op.len - 2)) : 0;
    if (p->version_max != 0) {
        on_report(n, l, p, op);
    } else if (code == ADMIN_CLOCK_REQUEST) {
        if (!p->exchange.has_answered) {
            p->exchange.has_answered = true;
            cluster_version_send(n, p);
        }
    } else if (code == ADMIN_OLD_COPY) {
        n->faults->receive(n, p, m); /* The peer has refused this node's HELLO, and so sends no report. */
    } else if (++p->exchange.unreported >= UNREPORTED_LINKS_MAX) {
        version_exchange_refuse(n, l, p);
    } else {
        link_refuse_as(n, l, REFUSED_PEER, "no valid version report has arrived from it: the next link repeats it");
    }
}
