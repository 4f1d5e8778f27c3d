/* Links to the other nodes: who dials whom, HELLO, frames in and out, and noticing that a peer is gone.
 *
 * One connection per pair of nodes; the node with the smaller number dials. HELLO is the first message in both directions and
 * settles who speaks: cluster key, node number, uuid of the data directory, incarnation. Everything a turn has for a peer
 * leaves as one frame. A closed link tells consensus at once (T27).
 *
 * Invariants: L1 no message is handled before HELLO was accepted, and none but those of version_exchange.h before the peer is admitted.
 * L2 a frame is checked whole before any of it is acted upon.
 * L3 an older incarnation of a known data directory is refused; so is a second data directory under a number whose
 * link is alive (H1). */
#include "nodes/base_node/peers/hello.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/recovery/old_copy.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/member_query.h"
#include "nodes/base_node/gateways/relay.h"
#include "nodes/base_node/peers/link_flow.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "nodes/base_node/gateways/gateway_hello.h"
#include "nodes/base_node/gateways/gateway_search.h"

#include "utils/alloc.h"
#include "utils/hash.h"
#include "utils/limits.h"
#include "utils/mutant.h"

#include <stdio.h>

enum { DIAL_FIRST_MS = 20, DIAL_MS_MAX = 250 };
/* A link that has not been read for STALE_MS is closed. Keepalives must be more frequent, so that an idle link stays open. */
enum { STALE_MS = LIMIT_IDEM_MS / 2, KEEPALIVE_MS_MAX = STALE_MS / 3 };

#define KEYSPACE_DIFFERS "its KEYSPACE differs: unset it or make it equal on all nodes"

static bool link_eq(const struct map_node *m, const void *key)
{
    return CONTAINER_OF(m, struct link, by_id)->id == *(const link_id_t *)key;
}

struct link *link_find(struct node *n, link_id_t id)
{
    struct map_node *m = map_find(&n->links, hash_u64(id), &id, link_eq);
    return m != NULL ? CONTAINER_OF(m, struct link, by_id) : NULL;
}

bool peer_linked(const struct node_peer *p)
{
    return p->link != 0 && p->is_admitted;
}

static bool we_dial(const struct node *n, const struct node_peer *p)
{
    return (n->opt.is_gateway ? p->member.id != 0 : n->opt.self < p->member.id) && !n->divergence.found;
}

/* A gateway keeps dialling a member that it reaches through another one. */
static bool lacks_direct_link(const struct node *n, const struct node_peer *p)
{
    return (p->link == 0 || link_is_relayed(p->link)) && we_dial(n, p);
}

void links_add_peer(struct node *n, const struct node_member *m)
{
    struct node_peer *p = node_peer_of(n, m->id);
    if (p != NULL) {
        p->member = *m; /* its address may be new */
    }
    if (m->id == n->opt.self || p != NULL) {
        return;
    }
    p = peers_alloc_slot(n);
    if (p == NULL) {
        node_log(n, LOG_WARN, ABOUT_PEER(LINK_REFUSED, m->id), "no place for a link to %s until a former member is forgotten", m->name);
        return;
    }
    *p = (struct node_peer){.member = *m};
    p->dial_at_ms = we_dial(n, p) ? n->now_ms : UINT64_MAX;
}

void links_start(struct node *n)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        links_add_peer(n, &n->opt.members[i]);
    }
}

static void link_log_close(struct node *n, const struct link *l, const char *why)
{
    uint64_t held;
    if (log_limit_pass(&n->link_log, n->now_ms, &held)) {
        node_log(n, LOG_WARN, ABOUT_PEER(LINK_REFUSED, l->peer), "closing link with %s: %s", l->peer ? node_name_of(n, l->peer) : "an unknown peer", why);
    } else {
        metrics_add(&n->metrics, METRIC_LOG_LINES_HELD_BACK_TOTAL, 1);
    }
}

void link_close(struct node *n, struct link *l, const char *why)
{
    if (why != NULL) {
        link_log_close(n, l, why);
    }
    if (!link_is_relayed(l->id)) {
        effects_add(n->fx, EF_LINK_CLOSE)->link = l->id;
    }
    links_down(n, l->id);
}

void links_drop(struct node *n, struct node_peer *p, const char *why)
{
    struct link *l = link_find(n, p->link);
    if (l != NULL) {
        link_close(n, l, why);
    }
}

void links_drop_all(struct node *n, const char *why)
{
    for (struct map_node *m; (m = map_first(&n->links)) != NULL;) {
        link_close(n, CONTAINER_OF(m, struct link, by_id), why);
    }
}

void link_refuse_as(struct node *n, struct link *l, enum refused_reason count, const char *why)
{
    metrics_refused(&n->metrics, count);
    link_close(n, l, why);
}

static void link_refuse(struct node *n, struct link *l, const char *why)
{
    link_refuse_as(n, l, REFUSED_PEER, why);
}

/* Whoever opens links and says nothing takes the place of his own earlier ones, not that of members. */
static void links_make_room(struct node *n)
{
    struct link *oldest = NULL;
    uint32_t mute = 0;
    for (struct map_node *m = map_first(&n->links); m != NULL; m = map_next(&n->links, m)) {
        struct link *l = CONTAINER_OF(m, struct link, by_id);
        if (l->accepted && !l->hello_seen) {
            mute++;
            oldest = oldest == NULL || (l->of_gateway != oldest->of_gateway ? l->of_gateway : l->id < oldest->id) ? l : oldest; /* Gateways yield first. */
        }
    }
    if (mute >= LIMIT_PREAUTH_LINKS) {
        link_refuse(n, oldest, "too many links have not shown who they are");
    }
}

struct link *link_add(struct node *n, link_id_t id, node_id_t peer, const char *names)
{
    if (peer == 0) {
        links_make_room(n);
    }
    struct link *l = xcalloc(1, sizeof *l);
    syn_assert(link_find(n, id) == NULL);
    l->id = id;
    l->peer = peer;
    l->accepted = peer == 0;
    l->opened_ms = n->now_ms;
    l->of_gateway = n->opt.is_gateway;
    l->nonce = hello_nonce(n, l);
    l->cert_names = names != NULL ? strdup(names) : NULL;
    syn_assert(names == NULL || l->cert_names != NULL);
    map_insert(&n->links, &l->by_id, hash_u64(id));
    return l;
}

void links_up(struct node *n, link_id_t id, node_id_t peer, const char *names)
{
    struct link *l = link_add(n, id, peer, names);
    if (n->store_reach == REACH_AWAY) {
        link_close(n, l, "this node is waiting for its Redis");
    } else if (peer != 0) {
        hello_send(n, l, NULL);
    }
}

void peer_replace_link(struct node *n, struct node_peer *p, struct link *l)
{
    if (p->link != 0 && p->link != l->id) {
        links_drop(n, p, link_is_relayed(p->link) ? NULL : "a newer one took its place");
    }
    p->link = l->id;
    p->macs = &l->out;
    p->flow = (struct link_flow){0};
    p->is_admitted = l->hello_seen = true;
    p->heard_ms = n->now_ms;
    p->dial_failures = 0;
    p->dial_at_ms = UINT64_MAX;
}

static void hello_accepted(struct node *n, struct link *l, const struct peer_hello *h)
{
    struct node_peer *p = node_peer_of(n, h->node);
    uint64_t origin = node_origin(h->uuid, h->incarnation);
    bool restarted = p->origin != 0 && p->origin != origin;
    if (restarted) {
        route_origin_gone(n, p->origin);
        reads_forget(n, h->node);
        services_peer_restarted(n, h->node);
    }
    p->origin = origin;
    old_copy_remember_disk(n, p, h);
    p->log_blocks = p->uuid == h->uuid ? p->log_blocks : 0;
    p->log_blocks_sent = 0;
    if (p->uuid != h->uuid || p->incarnation != h->incarnation) {
        p->uuid = h->uuid;
        p->incarnation = h->incarnation;
        p->boot_id = 0;
        cluster_meta_mark_dirty(n);
    }
    p->fresh = h->fresh;
    p->version_max = 0;
    p->services = 0;
    p->bootstrap = (struct peer_bootstrap){0};
    p->resp_port = (uint16_t)h->resp_port;
    p->http_port = (uint16_t)h->http_port;
    snprintf(p->client_host, sizeof p->client_host, "%.*s", (int)h->client_host.len, (const char *)h->client_host.ptr);
    l->peer = h->node;
    p->dialling = false;
    peer_replace_link(n, p, l);
    link_health_on_link_up(n, p, restarted);
    p->is_admitted = false;
    version_exchange_begin(n, p);
}

void links_admit(struct node *n, struct node_peer *p)
{
    p->is_admitted = true;
    n->bootstrap.retry_ms = 0;
    p->disks.suspected_ms = 0;
    p->gone_told = false;
    node_log(n, LOG_INFO, ABOUT_PEER(LINKED, p->member.id), "linked with %s%s", p->member.name, p->fresh ? ", which started empty" : "");
    cluster_version_send(n, p);
    if (!consensus_is_bft(n->opt.protocol)) {
        client_pause_announce(n, p);
        members_announce(n, p);
        members_tell_led(n, p);
    }
    n->parked_retry_ms = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct node_group *g = &n->groups[i];
        if (g->hosted) {
            g->rejoin_retry_ms = 0;
            rejoin_ask(n, g);
            group_touch(n, g);
        }
    }
}

void links_reject_old_copy(struct node *n, struct node_peer *p)
{
    struct link *l = link_find(n, p->link);
    if (l != NULL) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        old_copy_notify(n, p);
        l->ignored = true;
    }
}

/* With keys or a secret the exchange is: dialler HELLO, acceptor HELLO + proof over the dialler's nonce, dialler HELLO + proof over the acceptor's
 * nonce; each side believes the other only after a good one. Without, the first HELLO of each side is enough. */
static void link_on_hello(struct node *n, struct link *l, const struct peer_hello *h)
{
    const char *why = hello_invalid(n, l, h);
    if (why != NULL) {
        link_refuse(n, l, why);
        return;
    }
    struct node_peer *p = node_peer_of(n, h->node);
    if (n->now_ms < p->exchange.paused_until_ms) {
        link_close(n, l, NULL);
        return;
    }
    char text[400];
    if (!hello_matches_certificate(n, l, h, text)) {
        link_refuse_as(n, l, REFUSED_PEER_CERTIFICATE, text);
        return;
    }
    bool prove = hello_needs_auth(n, l) && !l->in.on && !hello_certificate_suffices(n, l, h);
    bool first = !l->hello_sent_back;
    enum refused_reason count;
    if (l->accepted && first) {
        l->hello_sent_back = true;
        l->peer = h->node;
        hello_send(n, l, h);
    } else if (!l->accepted && prove && first) {
        l->hello_sent_back = true;
        hello_send(n, l, h);
    }
    l->awaits_proof = prove && h->mac.len == 0 && l->accepted && first;
    if (l->awaits_proof) {
        return; /* its proof comes with its second HELLO */
    }
    why = prove ? hello_authenticate(n, l, h, &count) : NULL;
    if (why == HELLO_LACKS_FRAME_MACS) {
        version_exchange_refuse(n, l, p);
        return;
    }
    if (why != NULL) {
        link_refuse_as(n, l, count, why);
        return;
    }
    if (keyspace_layout_differs(n, h) && !l->hello_seen) {
        l->keyspace_differs = true;
        if (keyspace_layout_on_hello(n, p, h)) {
            link_close(n, l, NULL);
        }
    } else if (h->cluster_key != n->opt.cluster_key) {
        l->authenticated = true;
        l->layout_differs = creation_layout_differs(n, h);
        creation_settings_send(n, l);
    } else if (!l->hello_seen && old_copy_detect(p, h)) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        old_copy_refuse(n, l, p, h->uuid); /* the link ends like one without a HELLO */
    } else if (!l->hello_seen) {
        keyspace_layout_on_hello(n, p, h);
        hello_accepted(n, l, h);
    }
}

/* What asks and answers once must not be done or believed twice, whatever the link does with a frame. */
static bool is_copy(struct node *n, struct link *l, const struct peer_msg *m)
{
    if (m->kind != PEER_FORWARD && m->kind != PEER_FORWARD_REPLY) {
        return false;
    }
    uint64_t number = m->kind == PEER_FORWARD ? m->u.forward.number : m->u.forward_reply.number;
    if (number <= l->number_seen && !MUTANT("N2")) {
        metrics_refused(&n->metrics, REFUSED_REPLAY);
        return true;
    }
    l->number_seen = number;
    return false;
}

static bool is_negotiation(const struct peer_msg *m)
{
    slice_t op = m->u.forward.payload;
    return m->kind == PEER_FORWARD && m->u.forward.kind == FORWARD_ADMIN && op.len > 1 && (op.ptr[1] == ADMIN_VERSION || op.ptr[1] == ADMIN_BOOTSTRAP);
}

static void on_message(struct node *n, struct link *l, const struct peer_msg *m)
{
    l->of_gateway |= l->peer == 0 && m->kind == PEER_HELLO && id_is_gateway(m->u.hello.node);
    if (l->of_gateway) {
        if (!is_copy(n, l, m)) {
            gateway_link_receive(n, l, m);
        }
        return;
    }
    if (id_is_seed(l->peer) || (l->peer == 0 && m->kind == PEER_HELLO && m->u.hello.to == MEMBER_QUERY_QUESTION)) {
        member_query_receive(n, l, m);
        return;
    }
    if (m->kind == PEER_HELLO) {
        link_on_hello(n, l, &m->u.hello);
        return;
    }
    struct node_peer *p = node_peer_of(n, l->peer);
    if (l->authenticated && creation_settings_receive(n, l, m)) {
        node_log(n, LOG_INFO, ABOUT_PEER(BOOTSTRAP, l->peer), "%s has told how the cluster was created: starting again with its settings", node_name_of(n, l->peer));
        return;
    }
    if (l->awaits_proof) {
        link_refuse(n, l, hello_missing_proof(n));
        return;
    }
    if (!l->hello_seen || p == NULL) {
        link_refuse(n, l, l->keyspace_differs ? KEYSPACE_DIFFERS : "it spoke before its HELLO was accepted");
        return;
    }
    if (!p->is_admitted) {
        version_exchange_receive(n, l, p, m);
        return;
    }
    if (l->ignored || (p->keyspace.single != n->keyspace_layout.single && !is_negotiation(m))) {
        return;
    }
    if (is_copy(n, l, m)) {
        return;
    }
    n->faults->receive(n, p, m);
}

/* A node that was paused reads its links before it judges their silence. After a long pause, such as a suspension, it must not: a resent request may
 * have waited there until the reply to its first copy has been forgotten, and would be executed twice. */
static bool is_stale(const struct node *n, const struct link *l, const struct node_peer *p)
{
    uint64_t unread_ms = n->now_ms - (p != NULL && l->hello_seen ? p->heard_ms : l->opened_ms);
    return unread_ms > STALE_MS;
}

void links_partial_frame(struct node *n, link_id_t id)
{
    struct link *l = link_find(n, id);
    struct node_peer *p = l != NULL ? requester_by_id(n, l->peer) : NULL;
    if (p != NULL && p->link == id && l->hello_seen && !is_stale(n, l, p)) {
        link_health_on_data(n, p);
        link_flow_on_partial_frame(n, p);
    }
}

static bool on_busy_frame(struct node *n, struct link *l, slice_t body)
{
    struct node_peer *p = node_peer_of(n, l->peer);
    struct busy_frame f;
    if (id_is_gateway(l->peer) || !busy_frame_get(body, &l->busy_in, &f)) {
        link_refuse_as(n, l, l->in.on ? REFUSED_PEER_MAC : REFUSED_PEER, "a BUSY frame is malformed or failed authentication (bad MAC)");
        return false;
    }
    if (p != NULL && p->is_admitted && !l->ignored && !is_stale(n, l, p)) {
        p->heard_ms = n->now_ms;
        busy_on_frame(n, p, &f);
        relay_on_busy(n, l, f.elapsed_ms);
    }
    return true;
}

bool links_frame(struct node *n, link_id_t id, slice_t body)
{
    struct link *l = link_find(n, id);
    if (l == NULL) {
        return false; /* closed by us while its last frames were on their way */
    }
    if (l->hello_seen && is_busy_frame(body)) {
        return on_busy_frame(n, l, body);
    }
    bool coded = l->in.on;
    if (coded && !frame_mac_verify(&l->in, &body)) {
        link_refuse_as(n, l, REFUSED_PEER_MAC, "a peer message failed authentication (bad MAC): traffic was altered, dropped or replayed");
        return false;
    }
    struct checked_frame frame;
    const char *why = frame_open(&frame, body, n->opt.protocol);
    if (why != NULL) {
        link_refuse(n, l, why);
        return false;
    }
    metrics_add(&n->metrics, METRIC_PEER_FRAMES_IN_TOTAL, 1);
    metrics_add(&n->metrics, METRIC_PEER_BYTES_IN_TOTAL, body.len);
    struct node_peer *p = requester_by_id(n, l->peer);
    if (is_stale(n, l, p)) {
        link_close(n, l, "its messages may be too old, because this node has not read it for a minute or more");
        return false;
    }
    if (p != NULL && l->hello_seen) {
        link_health_on_data(n, p);
    }
    for (const struct peer_msg *m; (m = frame_take(&frame)) != NULL;) {
        on_message(n, l, m);
        l = link_find(n, id);
        if (l == NULL) {
            return false;
        }
        if (l->in.on && !coded && frame.left > 0) {
            link_refuse_as(n, l, REFUSED_PEER_MAC, "something stands behind its HELLO that has no code");
            return false;
        }
    }
    return l->hello_seen;
}

void links_down(struct node *n, link_id_t id)
{
    struct link *l = link_find(n, id);
    if (l == NULL) {
        return;
    }
    struct node_peer *p = node_peer_of(n, l->peer);
    map_remove(&n->links, &l->by_id);
    gateways_link_down(n, l);
    gateway_seed_link_down(n, l->peer);
    if (p != NULL && p->link == id && !p->is_admitted) {
        links_detach(p);
    } else if (p != NULL && p->link == id) {
        link_health_on_link_down(n, p);
        links_detach(p);
        old_copy_on_link_down(n, p);
        p->bootstrap = (struct peer_bootstrap){0};
        node_log(n, LOG_WARN, ABOUT_PEER(LINK_LOST, p->member.id), "lost the link with %s", node_name_of(n, p->member.id));
        route_peer_lost(n, p->member.id);
        services_peer_disconnected(n, p->member.id);
        p->master = (struct master_exchange){0};
        master_choice_update(n);
        for (uint32_t i = 0; i < n->opt.groups; i++) {
            if (n->groups[i].hosted) {
                consensus_peer_lost(n->groups[i].consensus, p->member.id, n->now_ms);
                group_touch(n, &n->groups[i]);
            }
        }
    }
    if (p != NULL && lacks_direct_link(n, p) && !link_is_relayed(id)) {
        if (!l->hello_seen) {
            links_dial_failed(n, p->member.id); /* it was refused: as if it had not answered */
        } else {
            p->dialling = false;
            p->dial_at_ms = n->now_ms + prng_range(&n->prng, DIAL_FIRST_MS / 2, DIAL_FIRST_MS);
        }
        p->dial_at_ms = p->dial_at_ms > p->exchange.paused_until_ms ? p->dial_at_ms : p->exchange.paused_until_ms;
    }
    if (p != NULL && n->opt.is_gateway) {
        link_choice_on_link_down(n, p, l);
    }
    relay_on_link_down(n, l);
    free(l->cert_names);
    free(l->refused_writes);
    free(l);
}

void links_no_frame(struct node *n, link_id_t id, const char *why)
{
    struct link *l = link_find(n, id);
    if (l != NULL) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        link_log_close(n, l, why);
        links_down(n, id);
    }
}

void links_dial_failed(struct node *n, node_id_t peer)
{
    struct node_peer *p = node_peer_of(n, peer);
    if (p == NULL) {
        gateway_seed_link_down(n, peer);
        return;
    }
    p->dialling = false;
    uint64_t wait = DIAL_FIRST_MS << (p->dial_failures < 6 ? p->dial_failures : 6);
    wait = wait > DIAL_MS_MAX ? DIAL_MS_MAX : wait;
    p->dial_failures++;
    p->dial_at_ms = n->now_ms + prng_range(&n->prng, wait / 2, wait);
}

/* A link that stays silent although heartbeats are due is closed: half-open connections never say so themselves. */
static void link_timers(struct node *n, struct node_peer *p)
{
    if (lacks_direct_link(n, p) && !p->dialling && n->now_ms >= p->dial_at_ms) {
        p->dialling = true;
        struct effect *e = effects_add(n->fx, EF_DIAL);
        e->peer = p->member.id;
        buf_printf(&e->data, "%s:%u", p->member.host, p->member.peer_port);
    }
    if (p->link != 0 && links_is_silent(n, p)) {
        link_close(n, link_find(n, p->link), "silent for too long");
    }
    if (p->link == 0 && p->origin != 0 && !p->gone_told && n->now_ms - p->heard_ms > ORIGIN_GONE_MS) {
        p->gone_told = true;
        route_origin_gone(n, p->origin);
    }
}

static void links_drop_mute(struct node *n)
{
    struct map_node *m = map_first(&n->links);
    while (m != NULL) {
        struct link *l = CONTAINER_OF(m, struct link, by_id);
        m = map_next(&n->links, m);
        if ((!l->hello_seen || l->ignored) && n->now_ms - l->opened_ms > LIMIT_PEER_HELLO_MS) {
            link_refuse(n, l, l->ignored && !l->of_gateway ? "it goes on with an old copy of its directory" : l->keyspace_differs ? KEYSPACE_DIFFERS : "no HELLO in time");
            m = map_first(&n->links); /* the map has changed */
        }
    }
}

void links_timers(struct node *n)
{
    bool keepalive = n->now_ms >= n->keepalive_ms;
    if (keepalive) {
        n->keepalive_ms = n->now_ms + (n->opt.election_ms_max < KEEPALIVE_MS_MAX ? n->opt.election_ms_max : KEEPALIVE_MS_MAX);
        links_drop_mute(n);
        n->gossip_is_due = !n->gossip_is_due;
        if (n->gossip_is_due) {
            members_keepalive_next(n);
        }
        members_announce_next(n);
    }
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct node_peer *p = &n->peers[i];
        link_timers(n, p);
        if (keepalive && peer_linked(p) && !n->opt.is_gateway) {
            /* Idle groups send nothing, so one of these messages must keep the link from falling silent. */
            link_health_send(n, p);
            if (n->gossip_is_due) {
                members_keepalive(n, p);
            }
        }
    }
}

uint64_t links_deadline(const struct node *n)
{
    uint64_t at = n->keepalive_ms;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct node_peer *p = &n->peers[i];
        if (lacks_direct_link(n, p) && !p->dialling && p->dial_at_ms < at) {
            at = p->dial_at_ms;
        }
    }
    return at;
}

void links_fini(struct node *n)
{
    struct map_node *m;
    while ((m = map_first(&n->links)) != NULL) {
        struct link *l = CONTAINER_OF(m, struct link, by_id);
        map_remove(&n->links, m);
        free(l->cert_names);
        free(l->refused_writes);
        free(l);
    }
    map_fini(&n->links);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        buf_fini(&n->peers[i].out);
    }
}
