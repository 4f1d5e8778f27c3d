/* Implements gateway_role.h. */
#include "nodes/base_node/gateways/gateway_role.h"

#include "nodes/base_node/gateways/cluster_usage.h"
#include "nodes/base_node/gateways/gateway_credentials.h"
#include "nodes/base_node/gateways/gateway_hello.h"
#include "nodes/base_node/gateways/gateway_metrics.h"
#include "nodes/base_node/gateways/gateway_report.h"
#include "nodes/base_node/gateways/gateway_search.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/gateways/relay.h"
#include "nodes/base_node/peers/link_flow.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"

#include <stdio.h>
#include <stdlib.h>

enum { FIRST_WARNING_MS = 2000, WARNING_INTERVAL_MS = 10000, OLD_MEMBER_PAUSE_MS = 2000 };
/* A stopping gateway waits this long for an application that reconnects for each request. */
enum { IDLE_MS = 3000 };

void gateway_set_identity(struct node_options *o, uint64_t uuid)
{
    o->is_gateway = true;
    o->node_uuid = uuid;
    o->self = gateway_id(gateway_origin(uuid));
    o->incarnation = o->version_max != 0 ? o->version_max : CLUSTER_VERSION_NEWEST;
    /* A gateway may be given the members' settings, of which these concern only members. */
    o->protocol = NULL;
    o->keys = NULL;
    o->gateway.secret_old[0] = '\0';
    o->acl_file = NULL;
    o->cache_back = false;
    o->keyspace = KEYSPACE_UNSET;
    o->services = 0;
}

bool gateway_is_discovering(const struct node *n)
{
    return n->opt.is_gateway && n->opt.gateway.description.len == 0;
}

static struct effect *stop(struct node *n, int code)
{
    struct effect *e = effects_add(n->fx, EF_STOP);
    e->value = (uint64_t)code;
    n->stop_sent = true;
    return e;
}

void gateway_exit(struct node *n, int code, const char *why)
{
    if (!n->stop_sent) {
        node_log(n, LOG_ERROR, ABOUT(STOP), "%s", why);
        stop(n, code);
    }
}

static bool is_described(const struct node *n, uint32_t peer)
{
    return peer_linked(&n->peers[peer]) && n->as_gateway->members[peer].described == n->peers[peer].link;
}

bool gateway_has_one_member(const struct node *n)
{
    uint32_t described = 0;
    for (uint32_t i = 0; i < n->n_peers && n->opt.is_gateway; i++) {
        described += is_described(n, i);
    }
    return described == 1;
}

/* --- The cluster's description */

bool gateway_description_of(const struct node *n, uint32_t peer, struct cluster_description *d)
{
    return is_described(n, peer) && cluster_description_get(buf_slice(&n->as_gateway->members[peer].description), d);
}

/* Returns false, and stops the gateway, if it cannot serve such a cluster. */
static bool can_serve(struct node *n, const struct cluster_description *d)
{
    if (d->cluster_version > n->opt.version_max) {
        gateway_exit(n, GATEWAY_EXIT_SETTINGS, "the cluster version is newer than this gateway supports: upgrade it");
    } else if (d->needs_certificate && !n->opt.clients_need_certificate) {
        gateway_exit(n, GATEWAY_EXIT_SETTINGS,
                     "the members require client certificates: give this gateway their TLS_AUTH_CLIENTS and TLS_PLAIN");
    }
    return !n->stop_sent;
}

static void apply_description(struct node *n, const struct cluster_description *d)
{
    if (!gateway_learn_nodes(n, d) || !eviction_learn_policies(n, d->policies)) {
        metrics_refused(&n->metrics, REFUSED_PEER);
    }
    n->opt.cluster_key = d->cluster_key != 0 ? d->cluster_key : n->opt.cluster_key;
    cluster_version_raise(n, d->cluster_version);
    cluster_version_note_acl(n, d->acl_version);
}

void gateway_begin(struct node *n)
{
    struct cluster_description d;
    n->as_gateway->warn_ms = n->now_ms + FIRST_WARNING_MS;
    n->as_gateway->search = xcalloc(1, sizeof *n->as_gateway->search);
    bool has_description = cluster_description_get(n->opt.gateway.description, &d);
    if (has_description) {
        apply_description(n, &d);
        n->opt.work_ceiling_ms = d.work_ceiling_ms;
        node_log(n, LOG_INFO, ABOUT(SETTINGS), "the members list this gateway as number %u", n->opt.self);
    }
    gateway_credentials_begin(n, has_description ? &d : NULL);
}

void gateway_end(struct node *n)
{
    if (n->opt.is_gateway) {
        for (uint32_t i = 0; i < n->n_peers; i++) {
            buf_fini(&n->as_gateway->members[i].description);
        }
        gateway_metrics_free(n);
        free(n->as_gateway->search);
        free(n->as_gateway->credentials);
    }
}

static void on_description(struct node *n, struct node_peer *p, slice_t message)
{
    struct cluster_description d;
    if (!cluster_description_get(message, &d)) {
        links_drop(n, p, "its description of the cluster is malformed");
    } else if (d.version_max < CLUSTER_VERSION_FLOOR) {
        n->as_gateway->warn_ms = UINT64_MAX;
        p->exchange.paused_until_ms = n->now_ms + OLD_MEMBER_PAUSE_MS;
        links_drop(n, p, GATEWAY_OLD_CLUSTER_TEXT);
    } else if (!can_serve(n, &d)) {
        return;
    } else if (gateway_is_discovering(n)) {
        struct buf *learned = &stop(n, NODE_EXIT_RESTART)->data;
        buf_append_slice(learned, message);
        buf_put_u32(learned, p->member.id);
    } else {
        struct member_link *member = &n->as_gateway->members[p - n->peers];
        buf_clear(&member->description);
        buf_append_slice(&member->description, message);
        member->described = p->link;
        p->version_max = d.version_max;
        apply_description(n, &d);
        n->opt.work_ceiling_ms = node_is_member(n, p->member.id) ? d.work_ceiling_ms : n->opt.work_ceiling_ms;
        gateway_update_logins(n);
    }
}

/* --- Links */

void gateway_link_up(struct node *n, struct node_peer *p, struct link *l, const struct peer_hello *h)
{
    peer_replace_link(n, p, l);
    p->dialling &= link_is_relayed(l->id);
    if (gateway_is_discovering(n)) {
        return;
    }
    n->as_gateway->members[p - n->peers].uses_old_secret = l->uses_old_secret;
    p->version_max = CLUSTER_VERSION_FLOOR; /* The description follows, and has the exact value. */
    p->resp_port = (uint16_t)h->resp_port;
    p->http_port = (uint16_t)h->http_port;
    snprintf(p->client_host, sizeof p->client_host, "%.*s", (int)h->client_host.len, (const char *)h->client_host.ptr);
    link_choice_on_link_up(n, p, l);
    /* The reply precedes the confirmation of the users, so no command runs on this machine's clock. */
    wall_clock_poll(n, p);
    n->parked_retry_ms = 0;
}

static void on_notice(struct node *n, struct node_peer *p, slice_t op)
{
    struct reader r = reader_of(op);
    uint8_t code = reader_u8(&r) == SERVICE_ADMIN ? reader_u8(&r) : 0;
    if (code == ADMIN_DESCRIPTION) {
        on_description(n, p, op);
    } else if (code == ADMIN_CLIENT_PAUSE) {
        client_pause_receive(n, p, &r);
    } else if (code == ADMIN_USAGE) {
        cluster_usage_receive(n, p, &r);
    } else if (code == ADMIN_GATEWAY_METRICS) {
        gateway_metrics_answer(n, p, &r);
    } else if (code == ADMIN_KILLED_USERS) {
        killed_users_receive(n, p, &r);
    } else if (code == ADMIN_SWITCH) {
        switch_receive(n, p, &r);
    } else if (code == ADMIN_FLOW) {
        link_flow_receive(n, p, &r);
    } else if (code == ADMIN_ROOM) {
        backoff_receive(n, p, &r);
    } else if (code == ADMIN_RELAY) {
        relay_receive(n, p, &r);
    } else if (code == ADMIN_CLOCK_REPLY) {
        wall_clock_receive(n, p, op);
        wall_clock_update(n);
    }
}

void gateway_receive(struct node *n, struct node_peer *p, const struct peer_msg *m)
{
    if ((m->kind == PEER_PLACEMENT && m->u.placement.leader != 0) ||
        (m->kind == PEER_FORWARD_REPLY && m->u.forward_reply.status != FORWARD_NOT_LEADER)) {
        n->as_gateway->search->lost_ms = 0; /* The cluster has a leader, however few members are linked. */
    }
    if (m->kind == PEER_FORWARD) {
        on_notice(n, p, m->u.forward.payload);
    } else if (m->kind == PEER_FORWARD_REPLY) {
        route_on_forward_reply(n, p, &m->u.forward_reply);
    } else if (m->kind == PEER_PLACEMENT) {
        members_on_placement(n, &m->u.placement);
        /* This is also the member's keepalive. It reads the answers of all its gateways in a few turns. */
        gateway_report_send(n, p);
    } else if (m->kind == PEER_QUEUE_CHANGED || m->kind == PEER_PUBSUB || m->kind == PEER_CACHE) {
        services_on_peer_message(n, p, m);
    } else {
        metrics_refused(&n->metrics, REFUSED_PEER);
    }
}

/* --- Timers */

void gateway_leave(struct node *n)
{
    if (n->as_gateway->leave_ms == 0) {
        n->as_gateway->leave_ms = n->now_ms + n->opt.gateway.grace_period_ms;
        n->as_gateway->used_ms = n->now_ms;
        node_log(n, LOG_INFO, ABOUT(STOP), "stopping when the clients have disconnected, or in %llu ms",
                 (unsigned long long)n->opt.gateway.grace_period_ms);
    }
}

static bool is_idle(const struct node *n)
{
    return gateway_is_discovering(n) || (n->now_ms - n->as_gateway->used_ms >= IDLE_MS && !doors_have_applications(n));
}

void gateway_duty(struct node *n)
{
    struct gateway_role *own = n->as_gateway;
    bool never_serves_again = n->switching.known.phase == SWITCH_COMMITTED;
    if (own->leave_ms != 0 && (n->now_ms >= own->leave_ms || is_idle(n) || never_serves_again)) {
        gateway_metrics_flush(n);
        node_shutdown(n);
    }
    if (gateway_is_discovering(n)) {
        if (n->now_ms >= own->warn_ms) {
            own->warn_ms = n->now_ms + WARNING_INTERVAL_MS;
            node_log(n, LOG_WARN, ABOUT(START),
                     "no member has admitted this gateway yet: CLUSTER_NODES must list their peer ports");
        }
        return;
    }
    for (uint32_t i = 0; i < n->n_peers; i++) {
        /* On a slow link, a keepalive can wait behind long replies. */
        if (n->now_ms - own->members[i].reported_ms > n->opt.election_ms_max) {
            gateway_report_send(n, &n->peers[i]);
        }
    }
    gateway_credentials_duty(n);
    gateway_search_duty(n);
    peers_duty(n);
    switch_duty(n);
    link_choice_duty(n);
    wall_clock_update(n);
    services_gateway_cron(n);
    busy_duty(n);
}
