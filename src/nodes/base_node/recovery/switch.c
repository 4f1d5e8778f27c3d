/* Implements switch.h.
 *
 * Every step follows from replicated state and is idempotent, so a new leader continues where the old one stopped. The
 * notices between nodes may be late or lost: a group refuses clients because of its own log, and group 0 completes a
 * phase only after it has read every group. */
#include "nodes/base_node/recovery/switch.h"

#include "communication/resp_fields.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/recovery/switch_refusal.h"
#include "nodes/base_node/requests.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

#include <stdio.h>

enum { ANNOUNCE_MS = 500 };

bool switch_refuses_clients(const struct node *n)
{
    return n->switching.known.phase != SWITCH_NONE;
}

slice_t switch_refusal(const struct node *n)
{
    return n->switching.known.phase == SWITCH_COMMITTED ? SLICE_LIT("-SEALED " SEALED_COMMITTED_TEXT "\r\n")
                                                        : SEALED_REPLY;
}

bool switch_group_refuses(const struct node_group *g, bool is_read, slice_t payload)
{
    return g->switch_state.phase != SWITCH_NONE && !services_pass_seal(g, is_read, payload);
}

void switch_put_operation(struct request_id req, struct switch_state wanted, struct buf *out)
{
    buf_put_u8(out, SERVICE_META);
    buf_put_u8(out, META_SWITCH);
    request_id_put(out, req);
    switch_state_put(wanted, out);
}

void switch_put_reply(const struct node *n, struct switch_state s, struct buf *out)
{
    char cluster[24];
    snprintf(cluster, sizeof cluster, "%llu", (unsigned long long)n->cluster_id);
    resp_map(out, 4);
    resp_field_bulk(out, "state", slice_str(switch_phase_name(s.phase)));
    resp_field_u64(out, "id", s.id);
    resp_field_u64(out, "standby", s.standby);
    resp_field_bulk(out, "cluster", slice_str(cluster));
}

/* --- What a node knows */

static void learn(struct node *n, struct switch_state s)
{
    if (switch_is_later(s, n->switching.known)) {
        n->switching = (struct switch_progress){.known = s};
        n->housekeeping_ms = n->now_ms;
        node_log(n, LOG_WARN, ABOUT(SWITCH), "switch %llu: %s; clients are %s", (unsigned long long)s.id,
                 s.phase == SWITCH_NONE ? "abandoned" : switch_phase_name(s.phase),
                 s.phase == SWITCH_NONE ? "served again" : "refused");
    }
}

void switch_receive(struct node *n, const struct node_peer *from, struct reader *r)
{
    struct switch_state s;
    bool is_valid = switch_state_get(r, &s), is_flushed = reader_u8(r) != 0;
    if (!is_valid || !r->ok || consensus_is_bft(n->opt.protocol)) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    learn(n, s);
    const struct node_member *m = node_member_of(n, from->member.id);
    if (m != NULL && is_flushed && s.id == n->switching.known.id) {
        n->switching.flushed_origins[m - n->opt.members] = from->origin;
    }
}

static void announce(struct node *n)
{
    struct buf notice = {0};
    buf_put_u8(&notice, SERVICE_ADMIN);
    buf_put_u8(&notice, ADMIN_SWITCH);
    switch_state_put(n->switching.known, &notice);
    buf_put_u8(&notice, n->switching.is_flushed);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        admin_notify(n, &n->peers[i], 0, buf_slice(&notice));
    }
    gateways_each (w, n) {
        admin_notify(n, &w->peer, 0, buf_slice(&notice));
    }
    buf_fini(&notice);
    n->switching.announce_ms = n->now_ms + (n->switching.known.phase == SWITCH_SEALING ? 0 : ANNOUNCE_MS);
}

/* --- Entries */

static void decide(struct node *n, struct node_group *g, struct request_id req, struct switch_state wanted,
                   uint64_t index)
{
    const char *refusal = switch_decide(&g->switch_state, wanted, index);
    struct buf reply = {0};
    learn(n, g->switch_state);
    if (refusal != NULL) {
        resp_error(&reply, "ERR", "%s", refusal);
    } else {
        switch_put_reply(n, g->switch_state, &reply);
    }
    if (req.origin != 0) {
        group_send_reply(n, g, req, reply_from_resp(buf_slice(&reply)));
    }
    buf_fini(&reply);
}

bool switch_apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct reader r = reader_of(e->op);
    if (reader_u8(&r) != META_SWITCH || g->cluster_version < FEATURE_SWITCH || e->requester != 0) {
        return false;
    }
    struct request_id req = request_id_read(&r);
    struct switch_state before = g->switch_state, wanted;
    if (!switch_state_get(&r, &wanted) || !reader_done(&r)) {
        metrics_refused(&n->metrics, REFUSED_ENTRY);
    } else if (g->id == 0) {
        decide(n, g, req, wanted, e->index);
    } else if (switch_is_later(wanted, before)) {
        g->switch_state = wanted;
    }
    if (g->switch_state.phase != before.phase) {
        services_seal_changed(n, g, e);
    }
    return true;
}

/* --- Leaders */

/* Returns the state that the groups have to reach, or have reached. */
static struct switch_state goal_of(struct switch_state known)
{
    bool reopens = known.phase == SWITCH_ABANDONING || known.phase == SWITCH_NONE;
    return (struct switch_state){.phase = reopens ? SWITCH_NONE : SWITCH_SEALED, .id = known.id};
}

static bool others_have_followed(struct node *n);

static void on_group_state(struct node *n, struct request *r, struct reply a)
{
    struct switch_state goal = goal_of(n->switching.known);
    struct resp_value id;
    if (r->seq != n->switching.read_seq) {
        return;
    }
    n->switching.read_seq = 0;
    if (a.kind == REPLY_RESULT && resp_map_get(a.bytes, "id", &id) && (uint64_t)id.num == goal.id &&
        slice_ieq(resp_field_text(a.bytes, "state"), switch_phase_name(goal.phase))) {
        n->switching.followed++;
        others_have_followed(n);
    }
}

/* Returns true if all groups but the first have reached the goal. Otherwise it asks the next of them. */
static bool others_have_followed(struct node *n)
{
    uint32_t next = n->switching.followed + 1;
    if (next < n->opt.groups && n->switching.read_seq == 0) {
        struct request *r = request_new(n, next, REQUEST_READ, false, on_group_state);
        n->switching.read_seq = r->seq;
        buf_put_u8(&r->payload, SERVICE_ADMIN);
        buf_put_u8(&r->payload, SWITCH_QUERY);
        request_submit(n, r);
    }
    return next == n->opt.groups;
}

/* A member that cannot be reached may have the only copy of an acknowledged write, so it is waited for. */
static bool members_are_flushed(struct node *n)
{
    bool flushed = n->switching.is_flushed;
    for (uint32_t i = 0; i < n->opt.n_members && flushed; i++) {
        const struct node_peer *p = node_peer_of(n, n->opt.members[i].id);
        flushed = n->opt.members[i].id == n->opt.self ||
                  (p != NULL && peer_linked(p) && n->switching.flushed_origins[i] == p->origin);
    }
    return flushed;
}

static bool is_drained(struct node *n, const struct node_group *g)
{
    return reads_unapplied_index(g) == 0 && services_are_drained(n, g) &&
           (!n->opt.cache_back || members_are_flushed(n));
}

static void lead(struct node *n, struct node_group *g)
{
    struct switch_state next = goal_of(n->switching.known);
    if (!switch_is_later(next, g->switch_state) ||
        (g->id == 0 && (next.id != g->switch_state.id || !others_have_followed(n)))) {
        return;
    }
    if (next.phase == SWITCH_SEALED && next.id != g->switch_state.id) {
        next.phase = SWITCH_SEALING;
    }
    if (next.phase != SWITCH_SEALED || is_drained(n, g)) {
        struct buf op = {0};
        uint64_t index;
        switch_put_operation((struct request_id){0}, next, &op);
        group_propose(n, g, buf_slice(&op), &index);
        buf_fini(&op);
    }
}

void switch_duty(struct node *n)
{
    learn(n, n->groups[0].switch_state); /* It may have come in a snapshot. */
    if (n->switching.known.id == 0) {
        return;
    }
    n->switching.is_flushed = switch_refuses_clients(n) && services_stop_serving(n);
    if (n->now_ms >= n->switching.announce_ms) {
        announce(n);
    }
    for (struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        if (group_leads(g) && g->ready) {
            lead(n, g);
        }
    }
}
