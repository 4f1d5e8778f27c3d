/* Implements both ends of a gateway's handshake (gateway_hello.h). */
#include "nodes/base_node/gateways/gateway_hello.h"

#include "communication/cert_name_match.h"
#include "nodes/base_node/gateways/gateway_search.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/peers/hello.h"
#include "nodes/base_node/membership/version_floor.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/config.h"

static const char *const REFUSALS[GATEWAY_REFUSALS] = {
    [GATEWAY_ADMITTED] = "the member has refused the gateway: its log says why",
    [GATEWAY_TOO_EARLY] = "the member is not ready to serve gateways yet",
    [GATEWAY_UNDER_PBFT] = "gateways do not work with CONSENSUS_TYPE=pbft: connect applications to the members",
    [GATEWAY_WRITE_BACK] = "gateways do not work with CACHE_WRITE_POLICY=back: connect applications to the members",
    [GATEWAY_OLD_CLUSTER] = GATEWAY_OLD_CLUSTER_TEXT,
    [GATEWAY_OLD_PROGRAM] = "the gateway's release is too old for this member or its cluster: upgrade the gateway",
    [GATEWAY_MEMBER_LACKS_SECRET] = "the member has no GATEWAY_SECRET: set the same one on all members and gateways",
    [GATEWAY_LACKS_SECRET] = "the gateway has no GATEWAY_SECRET: give it the one that the members have",
    [GATEWAY_ID_TAKEN] = "another gateway has drawn the same number",
    [GATEWAY_TABLE_FULL] = "the member has no room for another gateway: stop some, or raise its `ulimit -Hn`",
};

static bool has_secret(const struct node *n)
{
    return n->opt.gateway.secret[0] != '\0';
}

static void refuse(struct node *n, struct link *l, const char *why)
{
    link_refuse_as(n, l, REFUSED_PEER, why);
}

/* Returns false, having closed the link, unless the HELLO proves that its sender has this node's secret. */
static bool authenticate(struct node *n, struct link *l, const struct peer_hello *h)
{
    enum refused_reason reason;
    if (has_secret(n) && hello_authenticate(n, l, h, &reason) != NULL) {
        refuse(n, l, "its GATEWAY_SECRET differs");
        return false;
    }
    return true;
}

/* --- The member's end */

/* Returns true if this member has no GATEWAY_SECRET, although it requires authentication of peers or of clients. */
static bool gateways_are_barred(const struct node *n)
{
    const struct node_options *o = &n->opt;
    return !has_secret(n) && (o->keys != NULL || o->peer_secret[0] != '\0' || o->requirepass[0] != '\0' ||
                              o->clients_need_certificate || o->acl_file != NULL || access_has_users(n));
}

bool gateway_link_is_barred(struct node *n, struct node_peer *p)
{
    bool barred = gateways_are_barred(n);
    if (barred) {
        links_drop(n, p, REFUSALS[GATEWAY_MEMBER_LACKS_SECRET]);
    }
    return barred;
}

static enum gateway_refusal judge_cluster(const struct node *n)
{
    if (consensus_is_bft(n->opt.protocol)) {
        return GATEWAY_UNDER_PBFT;
    }
    if (n->opt.cache_back) {
        return GATEWAY_WRITE_BACK;
    }
    if (n->cluster_id == 0 || n->bootstrap.waiting || n->divergence.found) {
        return GATEWAY_TOO_EARLY;
    }
    return floor_is_reached(n) ? GATEWAY_ADMITTED : GATEWAY_OLD_CLUSTER;
}

static enum gateway_refusal judge_gateway(const struct node *n, const struct link *l, const struct peer_hello *h)
{
    const struct gateway *known = gateway_find(n, h->node);
    if (gateway_hello_version(h) < n->cluster_version) {
        return GATEWAY_OLD_PROGRAM;
    }
    if (!has_secret(n) && (hello_offers_mac(h) || gateways_are_barred(n) || l->cert_names != NULL)) {
        return GATEWAY_MEMBER_LACKS_SECRET;
    }
    if (has_secret(n) && !hello_offers_mac(h)) {
        return GATEWAY_LACKS_SECRET;
    }
    if (!access_is_confirmed(n)) {
        return GATEWAY_TOO_EARLY; /* This member does not know yet whom it would admit. */
    }
    if (known != NULL) {
        return known->peer.uuid == h->uuid ? GATEWAY_ADMITTED : GATEWAY_ID_TAKEN;
    }
    uint64_t most = n->opt.gateway.links_max != 0 ? n->opt.gateway.links_max : LIMIT_GATEWAYS;
    return n->gateways.by_id.count < most ? GATEWAY_ADMITTED : GATEWAY_TABLE_FULL;
}

static void member_on_hello(struct node *n, struct link *l, const struct peer_hello *h)
{
    if (h->node != gateway_id(gateway_origin(h->uuid)) || !config_name_ok(h->name) ||
        (l->peer != 0 && l->peer != h->node) || (h->to != 0 && h->to != n->opt.self)) {
        refuse(n, l, "a gateway's HELLO is malformed, or meant for another member");
        return;
    }
    enum gateway_refusal refusal =
        gateway_hello_version(h) < CLUSTER_VERSION_FLOOR ? GATEWAY_OLD_PROGRAM : judge_cluster(n);
    refusal = refusal == GATEWAY_ADMITTED ? judge_gateway(n, l, h) : refusal;
    if (refusal != GATEWAY_ADMITTED) {
        const uint8_t notice[] = {SERVICE_ADMIN, ADMIN_GATEWAY_REFUSED, (uint8_t)refusal};
        links_send_now(n, l, FORWARD_ADMIN, slice_of(notice, sizeof notice));
        link_close(n, l, refusal == GATEWAY_TOO_EARLY ? NULL : REFUSALS[refusal]);
        return;
    }
    if (!l->hello_sent_back) {
        l->hello_sent_back = true;
        l->peer = h->node;
        l->nonce = hello_nonce(n, l);
        hello_send(n, l, h);
        return; /* The gateway's second HELLO has its proof. */
    }
    if (!authenticate(n, l, h)) {
        return;
    }
    if (h->to == 0) {
        struct buf description = {0};
        cluster_description_put(n, &description);
        links_send_now(n, l, FORWARD_ADMIN, buf_slice(&description));
        buf_fini(&description);
        l->ignored = true; /* The gateway closes the link. */
    } else if (h->cluster_id == n->cluster_id) {
        gateways_link_up(n, l, h);
    } else {
        refuse(n, l, "the gateway belongs to another cluster: restart it");
    }
}

/* --- The gateway's end */

static void gateway_on_refusal(struct node *n, struct link *l, uint8_t code)
{
    enum gateway_refusal refusal = code < GATEWAY_REFUSALS ? code : GATEWAY_ADMITTED;
    if (gateway_is_discovering(n) && (refusal == GATEWAY_UNDER_PBFT || refusal == GATEWAY_WRITE_BACK)) {
        gateway_exit(n, GATEWAY_EXIT_SETTINGS, REFUSALS[refusal]);
    } else if (gateway_is_discovering(n) && refusal == GATEWAY_ID_TAKEN) {
        gateway_exit(n, NODE_EXIT_RESTART, REFUSALS[refusal]);
    } else if (refusal == GATEWAY_TOO_EARLY && !gateway_is_discovering(n)) {
        link_close(n, l, NULL); /* Every member says this for a moment after its start. */
    } else {
        n->as_gateway->warn_ms = UINT64_MAX; /* The seeds are right, and the refusal is logged instead. */
        link_close(n, l, REFUSALS[refusal]);
    }
}

/* A seed's name is not known yet, so its certificate is compared with the name that it claims. */
static bool matches_certificate(struct node *n, const struct link *l, const struct peer_hello *h)
{
    char why[400];
    if (!gateway_is_discovering(n) && !id_is_seed(l->peer)) {
        return hello_matches_certificate(n, l, h, why);
    }
    return l->cert_names == NULL || cert_names_match_node(slice_str(l->cert_names), h->name, h->client_host);
}

static void gateway_on_hello(struct node *n, struct link *l, const struct peer_hello *h)
{
    struct node_peer *p = node_peer_of(n, l->peer);
    bool is_seed = gateway_is_discovering(n) || id_is_seed(l->peer);
    if ((p == NULL && !id_is_seed(l->peer)) || h->to != n->opt.self || id_is_gateway(h->node) ||
        (!is_seed && h->node != l->peer)) {
        refuse(n, l, "another node answers at this member's address");
        return;
    }
    if (!matches_certificate(n, l, h)) {
        link_refuse_as(n, l, REFUSED_PEER_CERTIFICATE, "its TLS_CERT names neither its NODE_ID nor its host");
        return;
    }
    hello_send(n, l, h);
    if (!authenticate(n, l, h)) {
        return;
    }
    if (id_is_seed(l->peer)) {
        gateway_seed_link_up(n, l, h);
    } else if (is_seed || h->cluster_id == n->cluster_id) {
        gateway_link_up(n, p, l, h);
    } else {
        refuse(n, l, n->faults->other_cluster_text);
    }
}

static void on_handshake(struct node *n, struct link *l, const struct peer_msg *m)
{
    slice_t op = m->kind == PEER_FORWARD ? m->u.forward.payload : SLICE_NONE;
    if (m->kind == PEER_HELLO && m->u.hello.version == PEER_WIRE_VERSION && !l->ignored) {
        (n->opt.is_gateway ? gateway_on_hello : member_on_hello)(n, l, &m->u.hello);
    } else if (n->opt.is_gateway && op.len > 2 && op.ptr[1] == ADMIN_GATEWAY_REFUSED) {
        gateway_on_refusal(n, l, op.ptr[2]);
    } else {
        refuse(n, l, "it has not completed a gateway's handshake");
    }
}

void gateway_link_receive(struct node *n, struct link *l, const struct peer_msg *m)
{
    struct node_peer *p = requester_by_id(n, l->peer);
    if (!l->hello_seen) {
        on_handshake(n, l, m);
    } else if (id_is_seed(l->peer)) {
        gateway_seed_receive(n, l, m);
    } else if (n->opt.is_gateway) {
        gateway_receive(n, p, m);
    } else if (!gateway_link_is_barred(n, p)) {
        services_on_gateway_message(n, gateway_of(p), m);
    }
}
