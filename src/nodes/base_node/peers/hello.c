/* Builds and checks HELLO, the first message in each direction of a link, which identifies and authenticates its sender
 * (docs/internals/wire.md, "Links and HELLO").
 *
 * A node that has keys or a secret chooses an even nonce, and any other an odd one. The authenticators cover both
 * nonces, so an attacker between two nodes cannot change that. */
#include "nodes/base_node/peers/hello.h"

#include "nodes/base_node/gateways/gateway_search.h"
#include "nodes/base_node/membership/cluster_meta.h"
#include "nodes/base_node/membership/creation_settings.h"
#include "nodes/node_state.h"

#include "communication/peer_auth.h"
#include "communication/cert_name_match.h"
#include "utils/config.h"

#include <stdio.h>

static const char NO_KEYS[] = "it has no PEER_KEYS: give every node its key";
static const char NO_SECRET[] = "it has no PEER_SECRET: set the same one on every node";
const char HELLO_LACKS_FRAME_MACS[] = "its release cannot authenticate its frames: upgrade it";

/* A gateway's link has its own secret and no keys, so neither credential authenticates the other kind of node. */
static slice_t secret_of(const struct node *n, const struct link *l, bool old)
{
    const struct node_options *o = &n->opt;
    return slice_str(l->of_gateway ? (old ? o->gateway.secret_old : o->gateway.secret)
                                   : (old ? o->peer_secret_old : o->peer_secret));
}

static bool uses_keys(const struct node *n, const struct link *l)
{
    return n->opt.keys != NULL && !l->of_gateway;
}

bool hello_needs_auth(const struct node *n, const struct link *l)
{
    return uses_keys(n, l) || secret_of(n, l, false).len > 0;
}

static bool supports_mac(uint64_t nonce)
{
    return nonce % 2 == 0;
}

bool hello_offers_mac(const struct peer_hello *h)
{
    return supports_mac(h->nonce);
}

/* An odd nonce signals that the peer has neither a secret nor keys. */
bool hello_certificate_suffices(const struct node *n, const struct link *l, const struct peer_hello *h)
{
    return n->opt.certificate_suffices && l->cert_names != NULL && !supports_mac(h->nonce) &&
           !consensus_is_bft(n->opt.protocol);
}

uint64_t hello_nonce(struct node *n, const struct link *l)
{
    uint64_t nonce = prng_u64(&n->prng) | 1;
    nonce = hello_needs_auth(n, l) ? (nonce | 2) - 1 : nonce;
    return secret_of(n, l, false).len > 0 ? peer_nonce_hint(secret_of(n, l, false), nonce) : nonce;
}

/* Chooses between PEER_SECRET and PEER_SECRET_OLD while the secret is being rotated. A node that has both uses the one
 * that the peer has. The peer's MAC shows which that is. If the peer has not sent a MAC yet, its nonce contains a hint
 * derived from its secret. */
static void choose_secret(struct node *n, struct link *l, const struct peer_hello *theirs)
{
    slice_t current = secret_of(n, l, false);
    if (secret_of(n, l, true).len == 0) {
        return;
    }
    if (peer_hello_mac(theirs).len > 0) {
        l->uses_old_secret = !peer_mac_valid(current, theirs, l->nonce);
    } else {
        l->uses_old_secret = peer_nonce_hint(current, theirs->nonce) != theirs->nonce;
    }
}

static void exchange_secret(const struct node *n, const struct link *l, uint8_t out[PEER_EXCHANGE_BYTES])
{
    peer_exchange_secret(n->opt.keys, n->opt.node_uuid, n->opt.incarnation, l->id, l->nonce, out);
}

/* Writes the authenticator of this node's HELLO `h` over the peer's nonce to `out`: a MAC, a signature or both. Returns
 * the bytes written. */
static slice_t make_auth(const struct node *n, const struct link *l, const struct peer_hello *h, uint64_t peer_nonce,
                         uint8_t out[PEER_MAC_BYTES + PEER_SIGNED_BYTES])
{
    size_t len = 0;
    if (secret_of(n, l, false).len > 0) {
        peer_mac(secret_of(n, l, l->uses_old_secret), h, peer_nonce, out);
        len = PEER_MAC_BYTES;
    }
    if (uses_keys(n, l) && supports_mac(peer_nonce)) {
        uint8_t exchange[PEER_EXCHANGE_BYTES];
        exchange_secret(n, l, exchange);
        peer_sign(n->opt.keys, h, peer_nonce, exchange, out + len);
        len += PEER_SIGNED_BYTES;
    }
    return slice_of(out, len);
}

void hello_send(struct node *n, struct link *l, const struct peer_hello *theirs)
{
    struct peer_msg m = {.kind = PEER_HELLO};
    struct peer_hello *h = &m.u.hello;
    h->version = PEER_WIRE_VERSION;
    h->cluster_key = n->opt.cluster_key;
    h->cluster_id = n->cluster_id;
    h->node = n->opt.self;
    h->to = gateway_is_discovering(n) || (n->opt.is_gateway && id_is_seed(l->peer)) ? 0 : l->peer;
    h->uuid = n->opt.node_uuid;
    h->incarnation = n->opt.incarnation;
    h->fresh = n->fresh;
    h->name = slice_str(node_name_of(n, n->opt.self));
    h->client_host = slice_str(n->opt.client_host);
    h->resp_port = n->opt.resp_port;
    h->http_port = n->opt.http_port;
    h->nonce = l->nonce;
    uint8_t auth[PEER_MAC_BYTES + PEER_SIGNED_BYTES];
    if (theirs != NULL) {
        choose_secret(n, l, theirs);
    }
    h->mac = theirs != NULL ? make_auth(n, l, h, theirs->nonce, auth) : SLICE_NONE;
    struct frame_builder f;
    frame_begin(&f, link_output(n, l->id));
    frame_add(&f, &m);
    frame_end(&f);
}

/* Returns true if both nodes know which cluster they belong to, and those differ. Under Raft, an ID of 0 means that the
 * node does not know it yet. Under PBFT it is the ID of every cluster that was not restored from a backup. */
static bool in_other_cluster(const struct node *n, const struct peer_hello *h)
{
    bool both_have_state = (h->cluster_id != 0 || !h->fresh) && (n->cluster_id != 0 || !n->fresh);
    return h->cluster_id != n->cluster_id &&
           (consensus_is_bft(n->opt.protocol) ? both_have_state : h->cluster_id != 0 && n->cluster_id != 0);
}

const char *hello_invalid(struct node *n, const struct link *l, const struct peer_hello *h)
{
    struct node_peer *p = node_peer_of(n, h->node);
    if (n->divergence.found) {
        return DIVERGED_TEXT;
    }
    if (h->version != PEER_WIRE_VERSION) {
        return "it uses an incompatible wire version: upgrade the nodes one release at a time";
    }
    bool may_adopt = keyspace_layout_differs(n, h) || creation_settings_can_adopt(n, h);
    if (creation_layout_differs(n, h) && !may_adopt) {
        return n->faults->other_layout_text;
    }
    if (h->cluster_key != n->opt.cluster_key && !may_adopt) {
        return "its GROUPS, CONSENSUS_TYPE, VIRTUAL_NODES, CACHE_LEASE or CACHE_WRITE_POLICY differ: make them equal";
    }
    if (in_other_cluster(n, h)) {
        return n->faults->other_cluster_text;
    }
    if (h->node == n->opt.self) {
        return "it has this node's own NODE_ID: give each node its own";
    }
    if (p == NULL) {
        return "its NODE_ID is not a member of this cluster: add it with CLUSTER.ADD, or check that all nodes use the "
               "same kind of NODE_ID (either n1, n2, ... or host names)";
    }
    if (l->peer != 0 && l->peer != h->node) {
        return "another node answers at this address: check CLUSTER_NODES";
    }
    if (h->to != 0 && h->to != n->opt.self) {
        return "it expected a different node at this address: check its CLUSTER_NODES";
    }
    if (p->uuid != 0 && p->uuid != h->uuid && peer_linked(p) && p->link != l->id &&
        n->now_ms - p->heard_ms < n->opt.election_ms_max) {
        return "two processes with different data directories use this NODE_ID";
    }
    return NULL;
}

/* Returns true if another node has the same host as `p`. A certificate for that host then does not identify the
 * peer. */
static bool host_is_shared(const struct node *n, const struct node_peer *p)
{
    bool shared = strcmp(p->member.host, n->opt.client_host) == 0;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        shared = shared || (&n->peers[i] != p && strcmp(p->member.host, n->peers[i].member.host) == 0);
    }
    return shared;
}

bool hello_matches_certificate(struct node *n, const struct link *l, const struct peer_hello *h, char why[static 400])
{
    const struct node_peer *p = node_peer_of(n, h->node);
    syn_assert(p != NULL); /* hello_invalid has refused every node that is not a member. */
    slice_t host = host_is_shared(n, p) ? SLICE_NONE : slice_str(p->member.host);
    if (l->cert_names == NULL || cert_names_match_node(slice_str(l->cert_names), slice_str(p->member.name), host)) {
        return true;
    }
    snprintf(why, 400, "it claims to be %s, but its certificate names %.200s: its TLS_CERT must name its NODE_ID%s",
             p->member.name, l->cert_names[0] != '\0' ? l->cert_names : "nobody",
             host.len > 0 ? " or its host in CLUSTER_NODES" : "");
    return false;
}

static void macs_begin(const struct node *n, struct link *l, const struct peer_hello *h, slice_t secret)
{
    frame_mac_init(&l->in, secret, h->node, n->opt.self, h->nonce, l->nonce);
    l->busy_in = busy_frame_mac(&l->in);
    frame_mac_init(&l->out, secret, n->opt.self, h->node, l->nonce, h->nonce);
}

struct node_peer *hello_sender(struct node *n, const struct link *l, const struct peer_hello *h)
{
    for (uint32_t i = 0; i < n->n_peers && id_is_seed(l->peer); i++) {
        if (n->peers[i].member.id != 0 && slice_eq(slice_str(n->peers[i].member.name), h->name)) {
            return &n->peers[i];
        }
    }
    return id_is_seed(l->peer) ? NULL : node_peer_of(n, h->node);
}

/* Authenticates the peer by its signature. An older key of the peer is accepted only until its newest key has opened a
 * link, because the older key may have been stolen. The cluster metadata preserves that fact across restarts. */
static const char *authenticate_by_key(struct node *n, struct link *l, const struct peer_hello *h)
{
    struct node_peer *p = hello_sender(n, l, h);
    /* A node that asks for the members may not know the name of the one that answers, but it has that node's key. */
    if (p == NULL && (l->accepted || consensus_is_bft(n->opt.protocol))) {
        return "its NODE_ID is not a member of this cluster: add it with CLUSTER.ADD";
    }
    const struct peer_public_keys *public_keys =
        peer_keys_of(n->opt.keys, p != NULL ? p->member.id : config_node_number(h->name));
    uint8_t exchange[PEER_EXCHANGE_BYTES], shared[PEER_EXCHANGE_BYTES];
    if (peer_hello_signed(h).len == 0) {
        return NO_KEYS;
    }
    if (public_keys == NULL) {
        return "its public key is not in PEER_KEYS: copy it there";
    }
    exchange_secret(n, l, exchange);
    const uint8_t *signing_key = peer_signed_by(public_keys, h, l->nonce, exchange, shared);
    if (signing_key == NULL) {
        return "its key does not match its public key in PEER_KEYS: copy its public key to every node";
    }
    if (p != NULL && signing_key != public_keys->keys[0] && memcmp(p->key, public_keys->keys[0], PEER_KEY_BYTES) == 0) {
        return "it uses an old key although it has already used a newer one: give it its newest key";
    }
    if (p != NULL && !id_is_seed(l->peer) && memcmp(p->key, signing_key, PEER_KEY_BYTES) != 0) {
        memcpy(p->key, signing_key, PEER_KEY_BYTES);
        cluster_meta_mark_dirty(n);
    }
    macs_begin(n, l, h, slice_of(shared, sizeof shared));
    return NULL;
}

static const char *authenticate_by_secret(struct node *n, struct link *l, const struct peer_hello *h)
{
    slice_t secret = secret_of(n, l, l->uses_old_secret);
    if (peer_hello_mac(h).len == 0) {
        return NO_SECRET;
    }
    if (!peer_mac_valid(secret, h, l->nonce)) {
        return "its PEER_SECRET differs";
    }
    if (!supports_mac(h->nonce)) {
        return HELLO_LACKS_FRAME_MACS;
    }
    macs_begin(n, l, h, secret);
    return NULL;
}

/* If this node has both keys and a secret, a peer without a key may still authenticate with the secret, so that a
 * cluster can migrate node by node. Under PBFT the secret is never enough, because any node that knows it could
 * impersonate another. */
static bool secret_suffices(const struct node *n)
{
    return n->opt.peer_secret[0] != '\0' && !consensus_is_bft(n->opt.protocol);
}

const char *hello_missing_proof(const struct node *n)
{
    return n->opt.keys != NULL && !secret_suffices(n) ? NO_KEYS : NO_SECRET;
}

const char *hello_authenticate(struct node *n, struct link *l, const struct peer_hello *h, enum refused_reason *reason)
{
    if (uses_keys(n, l) && (peer_hello_signed(h).len > 0 || !secret_suffices(n))) {
        *reason = REFUSED_PEER_KEY;
        return authenticate_by_key(n, l, h);
    }
    *reason = REFUSED_PEER;
    return authenticate_by_secret(n, l, h);
}
