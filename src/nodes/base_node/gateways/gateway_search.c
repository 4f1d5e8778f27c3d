/* Implements gateway_search.h.
 *
 * If a seed describes another cluster, the gateway exits, but only once its own cluster has been switched or is gone. A
 * cluster counts as gone when no leader, majority or seed of it has answered for REQUEST_TIMEOUT, or for 3 s if all
 * seeds lead elsewhere. One stray seed thus cannot stop a working gateway. */
#include "nodes/base_node/gateways/gateway_search.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/node_state.h"

#include <stdio.h>

/* GONE_MS_MIN exceeds the interval of a leader's keepalives. */
enum { INTERVAL_MS = 1000, GONE_MS_MIN = 3000 };

/* --- Addresses */

/* Members may disagree about an address, so the gateway keeps one that works. */
static void learn_node(struct node *n, const struct node_member *m)
{
    struct node_member *listed = node_member_of(n, m->id);
    struct node_peer *p = node_peer_of(n, m->id);
    if (p != NULL) {
        p->unneeded_since_ms = 0;
    }
    if (m->id >= SEED_ID_MIN || (p != NULL && p->dial_failures == 0)) {
        return;
    }
    if (listed != NULL) {
        memcpy(listed->host, m->host, sizeof m->host);
        listed->peer_port = m->peer_port;
    }
    links_add_peer(n, listed != NULL ? listed : m);
}

bool gateway_learn_nodes(struct node *n, const struct cluster_description *d)
{
    struct reader members = reader_of(d->members), leaving = reader_of(d->leaving);
    struct node_member m;
    if (!members_restore(n, &members)) {
        return false;
    }
    members = reader_of(d->members);
    reader_pass(&members, sizeof n->cluster_id);
    if (reader_u64(&members) != n->members_version) {
        return true;
    }
    /* A server that was started without CLUSTER_NODES knows only its loopback address. */
    struct node_member *only = &n->opt.members[0];
    if (n->opt.n_members == 1 && n->members_version == 0) {
        memcpy(only->host, n->opt.gateway.seed.host, sizeof only->host);
        only->peer_port = n->opt.gateway.seed.peer_port;
        links_add_peer(n, only);
        return true;
    }
    /* An address that changes in the members' CLUSTER_NODES does not raise the list's version. */
    for (uint32_t left = reader_u32(&members); left > 0 && member_decode(&members, &m); left--) {
        learn_node(n, &m);
    }
    while (reader_left(&leaving) > 0 && member_decode(&leaving, &m)) {
        learn_node(n, &m);
    }
    return leaving.ok;
}

static void review_next_member(struct node *n, struct gateway_search *s)
{
    struct cluster_description d;
    for (uint32_t tries = 0; tries < n->n_peers; tries++) {
        s->reviewed = (s->reviewed + 1) % n->n_peers;
        if (node_is_member(n, n->peers[s->reviewed].member.id) && gateway_description_of(n, s->reviewed, &d)) {
            gateway_learn_nodes(n, &d);
            return;
        }
    }
}

/* --- Seeds */

static struct seed_state *seed_of(const struct node *n, node_id_t id)
{
    return &n->as_gateway->search->seeds[id - SEED_ID_MIN];
}

void gateway_seed_link_up(struct node *n, struct link *l, const struct peer_hello *h)
{
    struct node_member *m = &seed_of(n, l->peer)->node;
    *m = n->opt.gateway.seeds[l->peer - SEED_ID_MIN];
    m->id = h->node;
    snprintf(m->name, sizeof m->name, "%.*s", (int)h->name.len, (const char *)h->name.ptr);
    l->hello_seen = true;
    l->ignored = true; /* Such a link times out like an unfinished handshake. */
}

void gateway_seed_link_down(struct node *n, node_id_t peer)
{
    if (n->opt.is_gateway && id_is_seed(peer)) {
        seed_of(n, peer)->is_asked = false;
    }
}

/* One stray seed must not end the gateway while its clients' commands can still succeed. */
static bool is_cluster_gone(const struct node *n, const struct gateway_search *s)
{
    bool all_foreign = true;
    for (uint32_t i = 0; i < n->opt.gateway.n_seeds; i++) {
        all_foreign = all_foreign && s->seeds[i].is_foreign;
    }
    uint64_t absent_ms = s->lost_ms != 0 ? n->now_ms - s->lost_ms : 0;
    return absent_ms >= GONE_MS_MIN && (all_foreign || absent_ms >= n->opt.request_timeout_ms);
}

void gateway_seed_receive(struct node *n, struct link *l, const struct peer_msg *m)
{
    struct seed_state *seed = seed_of(n, l->peer);
    struct cluster_description d;
    link_close(n, l, NULL);
    if (m->kind != PEER_FORWARD || !cluster_description_get(m->u.forward.payload, &d) ||
        d.members.len < sizeof n->cluster_id) {
        return;
    }
    seed->is_foreign = le64_get(d.members.ptr) != n->cluster_id;
    if (!seed->is_foreign) {
        n->as_gateway->search->lost_ms = 0;
        n->opt.gateway.seed = seed->node;
        gateway_learn_nodes(n, &d);
    } else if (n->switching.known.phase == SWITCH_COMMITTED || is_cluster_gone(n, n->as_gateway->search)) {
        gateway_exit(n, GATEWAY_EXIT_CLUSTER, "CLUSTER_NODES leads to another cluster now: start the gateway again");
    }
}

static void ask_seeds(struct node *n, struct gateway_search *s)
{
    for (uint32_t i = 0; i < n->opt.gateway.n_seeds; i++) {
        if (!s->seeds[i].is_asked) {
            s->seeds[i].is_asked = true;
            struct effect *e = effects_add(n->fx, EF_DIAL);
            e->peer = SEED_ID_MIN + i;
            buf_printf(&e->data, "%s:%u", n->opt.gateway.seeds[i].host, n->opt.gateway.seeds[i].peer_port);
        }
    }
}

void gateway_search_duty(struct node *n)
{
    struct gateway_search *s = n->as_gateway->search;
    bool has_quorum = members_linked(n) >= members_quorum(n);
    bool is_served = has_quorum && n->switching.known.phase != SWITCH_COMMITTED;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct node_peer *leader = node_peer_of(n, group_reachable_leader(n, &n->groups[i]));
        is_served = is_served && leader != NULL;
        if (leader != NULL) {
            leader->unneeded_since_ms = 0;
        }
    }
    for (uint32_t i = 0; i < n->opt.gateway.n_seeds && s->lost_ms == 0; i++) {
        s->seeds[i].is_foreign = false;
    }
    s->lost_ms = has_quorum ? 0 : s->lost_ms != 0 ? s->lost_ms : n->now_ms;
    if (n->now_ms >= s->review_ms) {
        s->review_ms = n->now_ms + INTERVAL_MS;
        review_next_member(n, s);
    }
    if (is_served || s->ask_ms == 0) {
        s->ask_ms = is_served ? 0 : n->now_ms + INTERVAL_MS;
    } else if (n->now_ms >= s->ask_ms) {
        s->ask_ms = n->now_ms + INTERVAL_MS;
        ask_seeds(n, s);
    }
}
