/* Records the members' NODE_TYPE settings in the cluster: at bootstrap, when a node joins, and when one restarts with
 * another type.
 *
 * A node's setting is only a request. The type in force is the one in the member list, which entries of group 0 change,
 * so that all leaders compute the same placement.
 *
 * Invariants:
 * - T1: The mapping from names to groups is known before a node's first step and never changes while it runs. Nodes
 *   with different mappings refuse each other's links (layout_cluster_key).
 * - T2: Every service that the cluster was created with always has a member that serves it. */
#include "nodes/base_node/membership/node_types.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/doors.h"
#include "nodes/node_state.h"

#include <stdio.h>

enum { WARN_INTERVAL_MS = 600000, ANNOUNCE_INTERVAL_MS = 3000 };

uint32_t node_types_configured(const struct node *n)
{
    uint32_t all = layout_all_services(), own = n->opt.services & all;
    return own != 0 ? own : all;
}

/* Appends a line to the settings that the cluster was created with. Returns false if it does not fit; a valid line
 * always does. */
static bool append_setting(struct node *n, slice_t line)
{
    size_t len = strlen(n->opt.creation_settings);
    if (len + line.len >= sizeof n->opt.creation_settings) {
        return false;
    }
    snprintf(n->opt.creation_settings + len, sizeof n->opt.creation_settings - len, "%.*s", (int)line.len,
             line.len > 0 ? (const char *)line.ptr : "");
    return true;
}

static bool append_layout(struct node *n, const struct service_layout *s)
{
    struct buf line = {0};
    layout_format(s, &line);
    bool fits = append_setting(n, buf_slice(&line));
    buf_fini(&line);
    return fits;
}

/* Computes which services the cluster offers under PBFT, from this node's own NODE_TYPE, because peers are not trusted
 * to report theirs. There is only one group, and nodes with different types refuse each other's links. */
static void compute_bft_layout(struct node *n)
{
    struct layout_node all = {.id = n->opt.self, .services = node_types_configured(n)};
    struct service_layout s;
    bool fits = layout_compute(&all, 1, n->opt.groups, &s) && append_layout(n, &s);
    syn_assert(fits);
}

static bool load_layout(struct node *n, slice_t stored_settings)
{
    slice_t line = layout_find_line(stored_settings);
    if (layout_find_line(slice_str(n->opt.creation_settings)).len == 0 && !append_setting(n, line)) {
        return false;
    }
    if (consensus_is_bft(n->opt.protocol) && stored_settings.len == 0 &&
        layout_find_line(slice_str(n->opt.creation_settings)).len == 0) {
        compute_bft_layout(n);
    }
    line = layout_find_line(slice_str(n->opt.creation_settings));
    n->opt.cluster_key = layout_cluster_key(n->opt.cluster_key, line);
    return layout_parse(line, n->opt.groups, &n->layout);
}

bool node_types_init(struct node *n, slice_t stored_settings)
{
    bool ok = load_layout(n, stored_settings);
    if (!ok) { /* The node will refuse to run, but it is constructed first, and every service needs groups for that. */
        layout_parse(SLICE_NONE, n->opt.groups, &n->layout);
    }
    return ok;
}

bool node_types_compatible(slice_t settings, uint32_t services, struct buf *why)
{
    struct service_layout s;
    if (!layout_parse(layout_find_line(settings), 1, &s) || s.all == (services & layout_all_services())) {
        return true; /* If the stored line cannot be parsed, node_types_init reports that error. */
    }
    buf_append_str(why, "NODE_TYPE=");
    layout_service_names(services, ',', why);
    buf_append_str(why, " is set, but the cluster was created with ");
    layout_service_names(s.all, ',', why);
    buf_append_str(why, ", which cannot change under CONSENSUS_TYPE=pbft: set NODE_TYPE to that value");
    return false;
}

void node_types_encode(const struct node *n, struct buf *op)
{
    if (node_types_configured(n) != layout_all_services()) {
        buf_put_u32(op, node_types_configured(n));
    }
}

void node_types_decode(struct node_peer *p, struct reader *r)
{
    uint32_t all = layout_all_services(), received = reader_left(r) >= 4 ? reader_u32(r) & all : 0;
    p->services = received != 0 ? received : all;
}

static bool compute_layout(const struct node *n, const struct initial_member *initial_members, uint32_t count,
                           struct service_layout *out)
{
    struct layout_node nodes[NODE_MEMBERS_MAX] = {0};
    for (uint32_t i = 0; i < count; i++) {
        nodes[i] = (struct layout_node){.id = initial_members[i].node, .services = initial_members[i].services};
    }
    return layout_compute(nodes, count, n->opt.groups, out);
}

bool node_types_can_bootstrap(const struct node *n, const struct initial_member *initial_members, uint32_t count)
{
    struct service_layout s;
    return n->layout.n_classes > 0 || consensus_is_bft(n->opt.protocol) ||
           compute_layout(n, initial_members, count, &s);
}

bool node_types_compute_layout(struct node *n, const struct initial_member *initial_members, uint32_t count)
{
    struct service_layout s;
    if (n->layout.n_classes > 0 || consensus_is_bft(n->opt.protocol) ||
        !compute_layout(n, initial_members, count, &s) || s.n_classes == 0) {
        return false;
    }
    layout_place_streams(&s, n->opt.streams_with_keys);
    bool fits = append_layout(n, &s);
    syn_assert(fits);
    n->layout = s;
    return true;
}

bool node_types_adopt_layout(struct node *n, slice_t settings)
{
    struct service_layout s;
    slice_t line = layout_find_line(settings), own = layout_find_line(slice_str(n->opt.creation_settings));
    if (!layout_parse(line, n->opt.groups, &s)) {
        return false;
    }
    if (own.len > 0) { /* Remove this node's own layout line, which is always the last setting. */
        n->opt.creation_settings[strlen(n->opt.creation_settings) - own.len] = '\0';
    }
    n->layout = s;
    doors_version_changed(n);
    return append_setting(n, line);
}

void node_types_on_bootstrap(struct node *n)
{
    if (n->layout.n_classes == 0 || n->members_version > 0 || consensus_is_bft(n->opt.protocol)) {
        return;
    }
    for (uint32_t i = 0; i < n->meta.n_initial_members; i++) {
        struct node_member *m = node_member_of(n, n->meta.initial_members[i].node);
        if (m != NULL) {
            m->services = n->meta.initial_members[i].services;
        }
    }
    /* Give the initial member list version 1, which is lower than that of any later change. It is then sent to joining
     * nodes like any other version of the list. */
    n->members_version = 1;
    n->members_meta_seq = cluster_meta_mark_dirty(n);
}

uint32_t node_member_services(const struct node *n, node_id_t member)
{
    const struct node_member *m = node_member_of((struct node *)n, member);
    return m != NULL ? m->services : 0;
}

bool node_types_can_change(const struct node *n, node_id_t id, uint32_t services)
{
    uint32_t served_before = 0, served_after = 0;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        const struct node_member *m = &n->opt.members[i];
        served_before |= layout_node_services(&n->layout, m->services);
        served_after |= layout_node_services(&n->layout, m->id == id ? services : m->services);
    }
    return n->layout.n_classes == 0 || (served_before & ~served_after) == 0;
}

uint32_t node_types_of(const struct node *n, const struct node_member *m)
{
    return consensus_is_bft(n->opt.protocol) ? n->layout.all : layout_node_services(&n->layout, m->services);
}

uint32_t node_types_effective(const struct node *n)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        if (n->opt.members[i].id == n->opt.self) {
            return node_types_of(n, &n->opt.members[i]);
        }
    }
    return 0;
}

static void warn(struct node *n, const struct node_member *m, uint32_t wanted, const char *detail)
{
    struct buf names = {0};
    if (n->now_ms < n->types_warn_ms) {
        return;
    }
    n->types_warn_ms = n->now_ms + WARN_INTERVAL_MS;
    layout_service_names(wanted, ',', &names);
    node_log(n, LOG_WARN, ABOUT_PEER(MEMBER, m->id), "%s was started with NODE_TYPE=%.*s, %s", m->name, (int)names.len,
             (const char *)names.ptr, detail);
    buf_fini(&names);
}

static void propose_type(struct node *n, struct node_group *g, const struct node_member *m, uint32_t services)
{
    uint64_t index;
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_META);
    buf_put_u8(&op, META_NODE_TYPE);
    buf_put_u32(&op, m->id);
    buf_put_u32(&op, services);
    group_propose(n, g, buf_slice(&op), &index);
    buf_fini(&op);
}

/* On the leader of group 0, proposes a type change if the member's NODE_TYPE setting differs from the member list. */
static void check_member(struct node *n, struct node_group *g, const struct node_member *m)
{
    const struct node_peer *p = node_peer_of(n, m->id);
    bool self = m->id == n->opt.self;
    if (!self && (p == NULL || !peer_linked(p) || p->services == 0)) {
        return;
    }
    uint32_t wanted = self ? node_types_configured(n) : p->services;
    if (wanted == m->services) {
        return;
    }
    if (node_types_can_change(n, m->id, wanted)) {
        propose_type(n, g, m, wanted);
    } else {
        warn(n, m, wanted,
             "but no other node serves its previous services: it keeps serving them until another node does");
    }
}

/* Warns if this node's NODE_TYPE cannot take full effect, given how the groups were divided among the services when the
 * cluster was created. */
static void check_own_type(struct node *n)
{
    const struct node_member *m = node_member_of(n, n->opt.self);
    uint32_t own = node_types_configured(n);
    if (m == NULL || n->bootstrap.waiting || n->bootstrap.sealed_seq != 0 || n->cluster_id == 0 ||
        own == layout_all_services()) {
        return;
    }
    if (n->layout.n_classes == 0) {
        warn(n, m, own,
             "which changes nothing: this cluster was created without node types, so every node serves everything");
    } else if (m->services == own && node_types_of(n, m) != own) {
        warn(n, m, own,
             "but cannot serve all of it: some of these services share their groups with others, or do not exist in "
             "this cluster (see CLUSTER.GROUPS)");
    }
}

/* Repeats this node's type to its peers until the member list records it. The type is otherwise sent only when a link
 * opens, and the leader of group 0 may have missed that message. */
static void announce_type(struct node *n)
{
    const struct node_member *m = node_member_of(n, n->opt.self);
    if (n->layout.n_classes == 0 || m == NULL || m->services == node_types_configured(n) ||
        n->now_ms < n->types_announce_ms) {
        return;
    }
    n->types_announce_ms = n->now_ms + ANNOUNCE_INTERVAL_MS;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i])) {
            cluster_version_send(n, &n->peers[i]);
        }
    }
}

void node_types_duty(struct node *n)
{
    struct node_group *g = &n->groups[0];
    if (consensus_is_bft(n->opt.protocol)) {
        return;
    }
    check_own_type(n);
    announce_type(n);
    for (uint32_t i = 0; i < n->opt.n_members && n->layout.n_classes > 0 && group_leads(g) && g->ready && !n->stopping;
         i++) {
        check_member(n, g, &n->opt.members[i]);
    }
}

void node_types_apply(struct node *n, struct reader *r)
{
    struct node_member *m = node_member_of(n, reader_u32(r));
    uint32_t services = reader_u32(r);
    if (!reader_done(r) || m == NULL || !node_types_can_change(n, m->id, services)) {
        return;
    }
    struct buf names = {0};
    m->services = services;
    layout_service_names(node_types_of(n, m), ',', &names);
    node_log(n, LOG_INFO, ABOUT_PEER(MEMBER, m->id), "member %s serves %.*s", m->name, (int)names.len,
             names.len > 0 ? (const char *)names.ptr : "");
    buf_fini(&names);
}
