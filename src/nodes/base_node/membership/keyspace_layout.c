/* Chooses the keyspace layout of a new cluster, and lets an empty node learn that of an existing one.
 *
 * The layout is part of the cluster key in HELLO. An empty node starts out sharded. It switches to single when all
 * members accept that for a new cluster, or when members of an existing cluster show it in their HELLO.
 *
 * Invariants:
 * - A node changes its layout only while it has no replica and knows no cluster. It has routed no name by then,
 *   because clients wait until a leader of group 0 has confirmed the access rules (access/freshness.h).
 * - Nodes with different layouts exchange nothing but versions and bootstrap proposals.
 * - A node creates no replica until its layout is durable (bootstrap.c). */
#include "nodes/base_node/membership/keyspace_layout.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

#define SINGLE_LINE SLICE_LIT("KEYSPACE=single\n")
#define SHARDED_LINE SLICE_LIT("KEYSPACE=sharded\n")

/* The bits in which the cluster keys of the two layouts differ. */
static const uint64_t SINGLE_KEY_BITS = 0x73696e6700000000;

/* Only the single layout is stored, as the first line of the creation settings. */
static bool names_single(slice_t settings)
{
    return settings.len >= SINGLE_LINE.len && memcmp(settings.ptr, SINGLE_LINE.ptr, SINGLE_LINE.len) == 0;
}

static void store_in_settings(struct node_options *o, bool single)
{
    char *settings = o->creation_settings;
    size_t old_len = names_single(slice_str(settings)) ? SINGLE_LINE.len : 0, new_len = single ? SINGLE_LINE.len : 0;
    size_t rest = strlen(settings + old_len) + 1;
    syn_assert(new_len + rest <= sizeof o->creation_settings);
    memmove(settings + new_len, settings + old_len, rest);
    memcpy(settings, SINGLE_LINE.ptr, new_len);
}

slice_t keyspace_layout_line(slice_t settings)
{
    return names_single(settings) ? SINGLE_LINE : SHARDED_LINE;
}

void keyspace_layout_inherit(struct node_options *o, slice_t settings)
{
    o->keyspace = names_single(settings) ? KEYSPACE_SINGLE : KEYSPACE_SHARDED;
    store_in_settings(o, names_single(settings));
}

/* Returns true while the layout may still change. */
static bool is_pending(const struct node *n)
{
    bool pending = n->bootstrap.waiting && n->cluster_id == 0;
    for (uint32_t i = 0; i < n->opt.groups && pending; i++) {
        pending = !n->groups[i].hosted;
    }
    return pending;
}

static void set_layout(struct node *n, bool single)
{
    n->opt.cluster_key ^= single != n->keyspace_layout.single ? SINGLE_KEY_BITS : 0;
    n->keyspace_layout.single = single;
    store_in_settings(&n->opt, single);
}

static void change_layout(struct node *n, bool single)
{
    set_layout(n, single);
    n->keyspace_layout.meta_seq = cluster_meta_mark_dirty(n);
}

void keyspace_layout_init(struct node *n, slice_t stored_settings)
{
    set_layout(n, names_single(stored_settings) || names_single(slice_str(n->opt.creation_settings)));
    if (n->opt.keyspace == KEYSPACE_SINGLE && !n->keyspace_layout.single && is_pending(n)) {
        change_layout(n, true);
    }
}

slice_t node_keyspace_setting(const struct node *n)
{
    return is_pending(n) ? SLICE_NONE : keyspace_layout_line(slice_str(n->opt.creation_settings));
}

const char *keyspace_layout_name(const struct node *n)
{
    return is_pending(n) ? "pending" : n->keyspace_layout.single ? "single" : "sharded";
}

bool keyspace_layout_differs(const struct node *n, const struct peer_hello *h)
{
    return (h->cluster_key ^ n->opt.cluster_key) == SINGLE_KEY_BITS;
}

/* Returns true if enough members of an existing cluster have the other layout: one, or f+1 under PBFT. */
static bool cluster_has_other_layout(const struct node *n)
{
    uint32_t count = 0, faulty = consensus_is_bft(n->opt.protocol) ? (n->opt.n_members - 1) / 3 : 0;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        count += n->peers[i].keyspace.in_cluster && n->peers[i].keyspace.single != n->keyspace_layout.single;
    }
    return count > faulty;
}

static void adopt_other_layout(struct node *n)
{
    bool single = !n->keyspace_layout.single;
    if (n->opt.keyspace == KEYSPACE_UNSET) {
        change_layout(n, single);
        node_log(n, LOG_INFO, ABOUT(BOOTSTRAP), "the cluster was created with KEYSPACE=%s: using that layout",
                 single ? "single" : "sharded");
        return;
    }
    /* The driver reports the contradiction and exits, as it does for the other creation settings. */
    n->stop_sent = true;
    struct effect *e = effects_add(n->fx, EF_STOP);
    e->value = NODE_EXIT_RESTART;
    buf_append_slice(&e->data, single ? SINGLE_LINE : SHARDED_LINE);
}

bool keyspace_layout_on_hello(struct node *n, struct node_peer *p, const struct peer_hello *h)
{
    bool differs = keyspace_layout_differs(n, h), single = n->keyspace_layout.single != differs;
    if (differs && peer_linked(p)) {
        links_drop(n, p, "it has connected again with another KEYSPACE");
    }
    p->keyspace = (struct peer_keyspace){
        .single = single, .accepts_single = single, .in_cluster = h->cluster_id != 0 || !h->fresh};
    if (!differs || !is_pending(n) || n->stop_sent) {
        return false;
    }
    if (cluster_has_other_layout(n)) {
        adopt_other_layout(n);
    }
    /* Of two empty nodes only the one that may still switch to single closes the link. */
    return p->keyspace.in_cluster || keyspace_layout_offer(n) == OFFER_EITHER;
}

enum keyspace_offer keyspace_layout_offer(const struct node *n)
{
    if (n->keyspace_layout.single) {
        return OFFER_SINGLE;
    }
    return n->opt.keyspace == KEYSPACE_UNSET ? OFFER_EITHER : OFFER_SHARDED;
}

bool keyspace_layout_negotiate(struct node *n)
{
    bool accepted = keyspace_layout_offer(n) == OFFER_EITHER && is_pending(n);
    for (uint32_t i = 0; i < n->n_peers && accepted; i++) {
        accepted = !node_is_member(n, n->peers[i].member.id) || n->peers[i].keyspace.accepts_single;
    }
    if (accepted) {
        change_layout(n, true);
    }
    return accepted;
}

void keyspace_layout_close_links(struct node *n)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct node_peer *p = &n->peers[i];
        if (p->keyspace.single != n->keyspace_layout.single && peer_linked(p) && !is_pending(n)) {
            links_drop(n, p, "it has not adopted the cluster's KEYSPACE yet");
        }
    }
}
