/* Implements link_flow.h. */
#include "nodes/base_node/peers/link_flow.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/reads.h"
#include "nodes/node_state.h"

enum {
    MARK_BYTES = 64 * 1024,
    WINDOW_BYTES = 1024 * 1024,
    CLASS_BYTES = WINDOW_BYTES / 4, /* Each class may send this much beyond a full window, so that none starves. */
    /* Beyond this memory for waiting reads, they are answered, and the bounds on a link's output apply. */
    HELD_BYTES_MAX = 8 * 1024 * 1024,
    HELD_READ_BYTES = 512,
    INTERVAL_MS = 100,
    PROGRESS_MS = 1000,     /* Each sign of progress stops timeouts for this long. */
    AS_PAUSE_MS = 5000,     /* Pauses of this length extend a timeout by at most 30 s. */
    PING_MS_MAX = 30000,    /* An unanswered ping is repeated after this time. */
    BACKLOG_MS_MAX = 30000, /* A backlog delays elections for this long, and again only after a break as long. */
};

/* ADMIN_FLOW has a u8 of this type and a u64. In a mark and its echo, that is the sender's link_flow.paced. */
enum flow_type { FLOW_MARK, FLOW_LATE_MARK, FLOW_ECHO, FLOW_PING, FLOW_PONG };

/* The version is 0 on the link on which a gateway only asks for the cluster's description. */
static bool has_flow_control(const struct node *n, const struct node_peer *p)
{
    return p->version_max != 0 && !consensus_is_bft(n->opt.protocol);
}

static void send_message(struct node *n, struct node_peer *to, enum flow_type type, uint64_t position)
{
    uint8_t op[3 + sizeof position] = {SERVICE_ADMIN, ADMIN_FLOW, (uint8_t)type};
    le64_put(op + 3, position);
    admin_notify(n, to, 0, slice_of(op, sizeof op));
}

static bool is_full(const struct link_flow *f)
{
    return f->paced - f->echoed >= WINDOW_BYTES;
}

static bool has_room(const struct link_flow *f, enum flow_class class)
{
    return !is_full(f) || f->classes[class].end <= f->echoed || f->classes[class].bytes < CLASS_BYTES;
}

bool link_flow_on_send(struct node *n, struct node_peer *p, size_t bytes)
{
    struct link_flow *f = &p->flow;
    f->unmarked += bytes;
    /* A reply may be counted and never sent. A keepalive then brings the mark that reopens the window. */
    bool is_due = f->unmarked >= MARK_BYTES || (is_full(f) && n->now_ms - f->marked_ms >= PROGRESS_MS);
    if (!is_due || !has_flow_control(n, p)) {
        return false;
    }
    f->unmarked = 0;
    f->marked_ms = n->now_ms;
    send_message(n, p, f->is_late ? FLOW_LATE_MARK : FLOW_MARK, f->paced);
    f->is_late = false;
    return true;
}

bool link_flow_has_backlog(const struct node *n, const struct node_peer *p)
{
    uint64_t waited_ms = p != NULL && p->flow.awaits_pong ? n->now_ms - p->flow.pinged_ms : 0;
    return waited_ms >= BUSY_PAUSE_MS && waited_ms <= PING_MS_MAX;
}

/* Records a backlog, and returns true if it may still delay elections. The peer may have stopped leading meanwhile. */
static bool note_backlog(const struct node *n, struct link_flow *f)
{
    if (f->backlog_seen_ms == 0 || n->now_ms - f->backlog_seen_ms > BACKLOG_MS_MAX) {
        f->backlog_began_ms = n->now_ms;
    }
    f->backlog_seen_ms = n->now_ms;
    return n->now_ms - f->backlog_began_ms <= BACKLOG_MS_MAX;
}

/* Handles a sign that data is moving. Only a backlog on the link to a leader delays this node's requests. */
static void on_progress(struct node *n, struct node_peer *p, bool is_late)
{
    struct link_flow *f = &p->flow;
    bool leads = false, has_backlog = link_flow_has_backlog(n, p), delays_elections = has_backlog && note_backlog(n, f);
    for (struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        leads |= group_leader_hint(n, g) == p->member.id;
        /* Heartbeats wait in the backlog too. A follower that lost its leader would resend all its requests. */
        if (delays_elections && g->hosted && g->leader == p->member.id) {
            consensus_on_peer_busy(g->consensus, p->member.id, 0, 0, n->now_ms);
        }
    }
    if (leads && (is_late || has_backlog)) {
        busy_wait_for_peers(n, n->now_ms + PROGRESS_MS, AS_PAUSE_MS);
    }
    if (leads && n->now_ms - f->pinged_ms >= (f->awaits_pong ? PING_MS_MAX : INTERVAL_MS)) {
        f->awaits_pong = true;
        f->pinged_ms = n->now_ms;
        send_message(n, p, FLOW_PING, 0);
    }
}

void link_flow_on_partial_frame(struct node *n, struct node_peer *p)
{
    if (has_flow_control(n, p) && n->now_ms - p->flow.reported_ms >= INTERVAL_MS) {
        p->flow.reported_ms = n->now_ms;
        send_message(n, p, FLOW_ECHO, 0);
        on_progress(n, p, false);
    }
}

static void on_echo(struct node *n, struct link_flow *f, uint64_t position)
{
    f->echoed = position > f->echoed ? position : f->echoed;
    if (!f->holds_reads || !has_room(f, FLOW_READS)) {
        return;
    }
    f->holds_reads = false;
    uint64_t first = prng_below(&n->prng, n->opt.groups); /* The first group may fill the window again. */
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct node_group *g = &n->groups[(first + i) % n->opt.groups];
        if (group_leads(g) && !list_empty(&g->reads)) {
            group_touch(n, g);
        }
    }
}

bool link_flow_receive(struct node *n, struct node_peer *p, struct reader *r)
{
    uint8_t type = reader_u8(r);
    uint64_t position = reader_u64(r);
    if (!r->ok || type > FLOW_PONG || (type == FLOW_ECHO && position > p->flow.paced)) {
        return false;
    }
    if (type == FLOW_PING) {
        send_message(n, p, FLOW_PONG, 0);
    } else if (type == FLOW_PONG) {
        p->flow.awaits_pong = false;
    } else if (type == FLOW_ECHO) {
        on_echo(n, &p->flow, position);
        on_progress(n, p, false);
    } else {
        p->flow.withheld = gateway_of(p) == NULL && n->clients_are_crowded ? position : 0;
        send_message(n, p, FLOW_ECHO, position - p->flow.withheld); /* An echo of 0 only shows progress. */
        on_progress(n, p, type == FLOW_LATE_MARK);
    }
    return true;
}

void link_flow_send_echoes(struct node *n)
{
    for (struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        if (p->flow.withheld != 0 && peer_linked(p)) {
            send_message(n, p, FLOW_ECHO, p->flow.withheld);
            p->flow.withheld = 0;
        }
    }
}

/* Returns NULL if replies to the node `to` are not paced. */
static struct link_flow *flow_of(struct node *n, node_id_t to)
{
    struct node_peer *p = to != 0 ? requester_by_id(n, to) : NULL;
    return p != NULL && peer_linked(p) && has_flow_control(n, p) ? &p->flow : NULL;
}

bool link_flow_has_room(struct node *n, node_id_t to, enum flow_class class)
{
    const struct link_flow *f = flow_of(n, to);
    return f == NULL || has_room(f, class);
}

void link_flow_count(struct node *n, node_id_t to, enum flow_class class, size_t bytes, uint64_t delayed_ms)
{
    struct link_flow *f = flow_of(n, to);
    /* A longer reply is pulled by its receiver (routing/reply_transfer.h). */
    if (f != NULL && bytes < bound_of(n->opt.bounds, BOUND_WHOLE_REPLY_BYTES)) {
        f->classes[class].bytes = bytes + (f->classes[class].end > f->echoed ? f->classes[class].bytes : 0);
        f->classes[class].end = f->paced += bytes;
        f->is_late |= delayed_ms != 0 && n->now_ms - delayed_ms >= BUSY_PAUSE_MS;
    }
}

/* A confirmation of the users is not paced, because its lease runs while it waits. */
static bool is_paced(const struct pending_read *rd)
{
    return rd->from != 0 && rd->query.ptr[0] != SERVICE_ACCESS;
}

bool link_flow_holds(struct node *n, struct pending_read *rd, size_t *held_bytes)
{
    if (!is_paced(rd) || link_flow_has_room(n, rd->from, FLOW_READS) || *held_bytes >= HELD_BYTES_MAX) {
        return false;
    }
    *held_bytes += HELD_READ_BYTES + rd->query.len;
    rd->held_ms = rd->held_ms != 0 ? rd->held_ms : n->now_ms;
    flow_of(n, rd->from)->holds_reads = true;
    return true;
}

void link_flow_on_reply(struct node *n, const struct pending_read *rd, size_t bytes)
{
    if (is_paced(rd)) {
        link_flow_count(n, rd->from, FLOW_READS, bytes, rd->held_ms);
    }
}
