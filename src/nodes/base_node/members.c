/* Who belongs to the cluster, and what nodes tell each other of who leads. The list is CLUSTER_NODES until the meta group (0) changes it. Not here: which of them hold
 * which group (placement.c), replicas that lost their disk (rejoin.c). */
#include "nodes/base_node/members.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/membership/node_types.h"
#include "nodes/base_node/membership/zones.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

#include "communication/resp.h"
#include "utils/alloc.h"
#include "utils/mutant.h"

enum { DUTY_EVERY_MS = 200 };

bool node_is_member(const struct node *n, node_id_t id)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        if (n->opt.members[i].id == id) {
            return true;
        }
    }
    return false;
}

struct node_member *node_member_of(struct node *n, node_id_t id)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        if (n->opt.members[i].id == id) {
            return &n->opt.members[i];
        }
    }
    return NULL;
}

/* The first leader of group 0 gives the cluster its identity: from then on nodes of other clusters are refused (H1). */
static void name_cluster(struct node *n, struct node_group *g)
{
    uint64_t index;
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_META);
    buf_put_u8(&op, META_CLUSTER_ID);
    buf_put_u64(&op, prng_u64(&n->prng) | 1);
    group_propose(n, g, buf_slice(&op), &index);
    buf_fini(&op);
}

void members_duty(struct node *n, struct node_group *g)
{
    if (!g->leads || !g->ready || n->now_ms < g->members_retry_ms) {
        return;
    }
    g->members_retry_ms = n->now_ms + DUTY_EVERY_MS;
    if (g->id == 0 && n->cluster_id == 0) {
        name_cluster(n, g);
    }
    if (!MUTANT("F4") && consensus_write_config(g->consensus, n->now_ms)) {
        group_touch(n, g);
    }
    if (!cluster_meta_is_durable(n, n->members_meta_seq)) {
        return; /* a start must find whom it needs for a majority */
    }
    placement_record_duty(n, g);
    placement_duty(n, g);
}

void member_encode(const struct node_member *m, struct buf *out)
{
    buf_put_u32(out, m->id);
    buf_put_bytes(out, slice_str(m->name));
    buf_put_bytes(out, slice_str(m->host));
    buf_put_u16(out, m->peer_port);
}

void members_snapshot(const struct node *n, struct buf *out)
{
    buf_put_u64(out, n->cluster_id);
    buf_put_u64(out, n->members_version);
    buf_put_u32(out, n->opt.n_members);
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        const struct node_member *m = &n->opt.members[i];
        member_encode(m, out);
    }
    for (uint32_t i = 0; i < n->opt.n_members && (n->layout.n_classes > 0 || n->placement.version != 0); i++) {
        buf_put_u32(out, n->layout.n_classes > 0 ? n->opt.members[i].services : 0);
    }
    if (n->placement.version != 0) {
        placement_record_save(n, out);
    }
    bool has_more = !redundancy_record_is_empty(&n->redundancy);
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        has_more |= n->opt.members[i].zone[0] != '\0' || n->opt.members[i].awaits_zone;
    }
    if (n->placement.version != 0 && has_more) {
        zones_save(n, out);
        redundancy_record_save(&n->redundancy, out);
    }
}

bool member_decode(struct reader *r, struct node_member *m)
{
    *m = (struct node_member){.id = reader_u32(r)};
    slice_t name = reader_bytes(r), host = reader_bytes(r);
    m->peer_port = reader_u16(r);
    if (!r->ok || m->id == 0 || name.len == 0 || name.len >= sizeof m->name || host.len == 0 || host.len >= sizeof m->host) {
        return false;
    }
    memcpy(m->name, name.ptr, name.len);
    memcpy(m->host, host.ptr, host.len);
    return true;
}

bool member_list_decode(struct reader *r, struct node_member *list, uint32_t count)
{
    bool ok = true;
    for (uint32_t i = 0; i < count && ok; i++) {
        ok = member_decode(r, &list[i]);
        for (uint32_t j = 0; j < i && ok; j++) {
            ok = list[j].id != list[i].id;
        }
    }
    return ok;
}

/* The member list changed: links, placements. Who is no member any more stays a peer as long as a group needs it (peer_table.c). */
static void members_changed(struct node *n)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        links_add_peer(n, &n->opt.members[i]);
    }
    placement_compute(n);
    schedule_mark_all(n); /* The number of members affects when the groups correct their clocks. */
    n->members_meta_seq = cluster_meta_mark_dirty(n);
}

enum { REMOVED_MAX = sizeof ((struct node *)NULL)->removed_members / sizeof ((struct node *)NULL)->removed_members[0] };

static void note_removed(struct node *n, const struct node_member *m)
{
    memcpy(n->removed_members[n->n_removed_members++ % REMOVED_MAX], m->name, sizeof m->name);
}

/* Notes the members that `list`, which is about to replace the member list, does not have. */
static void note_missing(struct node *n, const struct node_member *list, uint32_t count)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        uint32_t at = 0;
        while (at < count && list[at].id != n->opt.members[i].id) {
            at++;
        }
        if (at == count) {
            note_removed(n, &n->opt.members[i]);
        }
    }
}

static bool is_name_in_use(const struct node *n, const char *name)
{
    bool found = false;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        found |= strcmp(n->opt.members[i].name, name) == 0;
    }
    for (uint32_t i = 0; i < n->n_peers; i++) {
        found |= strcmp(n->peers[i].member.name, name) == 0;
    }
    return found;
}

void members_info_removed(const struct node *n, struct buf *out)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct node_peer *p = &n->peers[i];
        if (p->member.id != 0 && !node_is_member(n, p->member.id)) {
            buf_printf(out, "removed_member%u:id=%s,state=%s,client_host=%s,resp_port=%u\r\n", count++, p->member.name,
                       peer_linked(p) ? "up" : "down", p->client_host, p->resp_port);
        }
    }
    for (uint32_t i = 0; i < n->n_removed_members && i < REMOVED_MAX; i++) {
        if (!is_name_in_use(n, n->removed_members[i])) {
            buf_printf(out, "removed_member%u:id=%s,state=down,client_host=,resp_port=0\r\n", count++, n->removed_members[i]);
        }
    }
}

bool members_restore(struct node *n, struct reader *r)
{
    uint64_t cluster_id = reader_u64(r), version = reader_u64(r);
    uint32_t count = reader_u32(r);
    if (!r->ok || count == 0 || count > NODE_MEMBERS_MAX) {
        return false;
    }
    struct node_member *list = xcalloc(count, sizeof *list);
    bool ok = member_list_decode(r, list, count);
    for (uint32_t i = 0, typed = reader_left(r) > 0; i < count && ok && typed; i++) {
        list[i].services = reader_u32(r);
        ok = r->ok;
    }
    struct reader record = *r;
    struct redundancy_record redundancy = {0};
    if (ok && reader_left(r) > 0) {
        ok = placement_record_skip(n, r);
    }
    if (ok && reader_left(r) > 0 && zones_load(r, list, count)) {
        redundancy_record_load(r, &redundancy);
    }
    ok = ok && r->ok;
    if (ok && n->cluster_id == 0) {
        n->cluster_id = cluster_id;
        cluster_meta_mark_dirty(n);
    }
    if (ok && version > n->members_version) {
        n->members_version = version;
        n->redundancy = redundancy;
        note_missing(n, list, count);
        n->opt.n_members = count;
        memcpy(n->opt.members, list, count * sizeof *list);
        members_changed(n);
    }
    free(list);
    return ok && (reader_left(&record) == 0 || placement_record_load(n, reader_u64(&record), &record));
}

static void members_broadcast(struct node *n)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i])) {
            members_announce(n, &n->peers[i]);
        }
    }
}

/* The first one in the log counts. */
static void apply_cluster_id(struct node *n, const struct node_group *g, struct reader *r)
{
    uint64_t id = reader_u64(r);
    if (reader_done(r) && g->id == 0 && n->cluster_id == 0) {
        n->cluster_id = id;
        cluster_meta_mark_dirty(n);
        n->groups[0].members_retry_ms = 0; /* A new cluster records its placement at once. */
        if (group_leads(g)) {
            members_broadcast(n);
        }
    }
}

/* Why the list stays as it is, or NULL. */
static const char *change_list(struct node *n, uint8_t what, const struct node_member *m)
{
    struct node_member *at = node_member_of(n, m->id);
    if (what == META_MEMBER_ADD) {
        if (at == NULL && n->opt.n_members == NODE_MEMBERS_MAX) {
            return "the cluster has 64 members, which is the most: remove one first";
        }
        /* A new member reports its type and its zone when it has started. */
        struct node_member known = at != NULL ? *at : (struct node_member){.awaits_zone = zones_are_recorded(n)};
        at = at != NULL ? at : &n->opt.members[n->opt.n_members++];
        *at = *m;
        at->services = known.services;
        at->awaits_zone = known.awaits_zone;
        memcpy(at->zone, known.zone, sizeof at->zone);
        return NULL;
    }
    if (at == NULL) {
        return NO_SUCH_MEMBER_TEXT;
    }
    if (n->opt.n_members == 1) {
        return "the last member cannot be removed";
    }
    if (!node_types_can_change(n, m->id, 0)) {
        return "no other member serves what this one does (CLUSTER.NODES): add one with its NODE_TYPE first";
    }
    redundancy_remember(n);
    note_removed(n, at);
    *at = n->opt.members[--n->opt.n_members];
    return NULL;
}

static void apply_setting(struct node *n, const struct node_group *g, uint64_t index, uint8_t what, struct reader *r)
{
    if (g->id != 0 || index <= n->members_version) {
        return;
    }
    if (what == META_NODE_ZONE) {
        zones_apply(n, r);
    } else {
        redundancy_remember(n);
        node_types_apply(n, r);
    }
    n->members_version = index;
    members_changed(n);
    if (group_leads(g)) {
        members_broadcast(n);
    }
}

void members_apply(struct node *n, struct node_group *g, uint64_t index, slice_t op)
{
    struct reader r = reader_of(op);
    uint8_t what = reader_u8(&r);
    if (what == META_CLUSTER_ID) {
        apply_cluster_id(n, g, &r);
        return;
    }
    if (what == META_UPGRADE) {
        return; /* that it was written by newer rules has said it all */
    }
    if (what == META_PLACEMENT) {
        /* Every replica announces the record, so that it reaches all nodes even if the leader fails. */
        if (g->id == 0 && placement_record_load(n, index, &r) && n->placement.version == index) {
            members_broadcast(n);
        }
        return;
    }
    if (what == META_NODE_TYPE || what == META_NODE_ZONE) {
        apply_setting(n, g, index, what, &r);
        return;
    }
    struct request_id req = request_id_read(&r);
    struct node_member m;
    struct buf reply = {0};
    if (g->id != 0 || !member_decode(&r, &m) || index <= n->members_version) {
        return;
    }
    const char *why = what == META_MEMBER_ADD || what == META_MEMBER_REMOVE ? change_list(n, what, &m) : "this replica does not know that change: it may run an older version (CLUSTER.NODES)";
    n->members_version = index;
    if (why != NULL) {
        resp_error(&reply, "ERR", "%s", why);
    } else {
        members_changed(n);
        node_log(n, LOG_INFO, ABOUT_PEER(MEMBER, m.id), "member %s %s; the cluster has %u", m.name, what == META_MEMBER_ADD ? "added" : "removed", n->opt.n_members);
        resp_simple(&reply, "OK");
    }
    if (why == NULL && group_leads(g)) {
        members_broadcast(n);
    }
    group_send_result(n, g, req, buf_slice(&reply));
    buf_fini(&reply);
}

void members_announce(struct node *n, struct node_peer *to)
{
    if ((n->members_version == 0 && n->cluster_id == 0) || restored_is_dormant(n)) {
        return;
    }
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_MEMBERS);
    members_snapshot(n, &op);
    admin_notify(n, to, 0, buf_slice(&op));
    buf_fini(&op);
}

void members_announce_next(struct node *n)
{
    if (consensus_is_bft(n->opt.protocol) || !group_leads(&n->groups[0])) {
        return;
    }
    for (uint32_t i = 0; i < n->n_peers; i++) {
        n->announce_at = (n->announce_at + 1) % n->n_peers;
        if (peer_linked(&n->peers[n->announce_at])) {
            members_announce(n, &n->peers[n->announce_at]);
            return;
        }
    }
}

static void tell_leader(struct node *n, struct node_peer *to, const struct node_group *g)
{
    struct buf config = {0};
    struct peer_msg m = {.kind = PEER_PLACEMENT};
    consensus_config_encode(&g->placement, &config);
    m.u.placement = (struct peer_placement){
        .group = g->id, .leader = group_leads(g) ? n->opt.self : 0, .term = g->term, .config = buf_slice(&config)};
    links_send(n, to, &m);
    buf_fini(&config);
}

/* Once for all peers: were each told of another group, some might never hear of some. */
void members_keepalive_next(struct node *n)
{
    uint32_t at = n->gossip_at;
    do {
        at = (at + 1) % n->opt.groups;
    } while (at != n->gossip_at && !group_leads(&n->groups[at]));
    n->gossip_at = at;
}

void members_keepalive(struct node *n, struct node_peer *to)
{
    tell_leader(n, to, &n->groups[n->gossip_at]);
}

void members_tell_led(struct node *n, struct node_peer *to)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct node_group *g = &n->groups[i];
        if (group_leads(g) && config_find(&g->placement, to->member.id) < 0) {
            tell_leader(n, to, g);
        }
    }
}

void members_tell_of(struct node *n, const struct node_group *g)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i]) && config_find(&g->placement, n->peers[i].member.id) < 0) {
            tell_leader(n, &n->peers[i], g);
        }
    }
    gateways_each(w, n) {
        if (peer_linked(&w->peer)) {
            tell_leader(n, &w->peer, g);
        }
    }
}

void members_on_placement(struct node *n, const struct peer_placement *p)
{
    if (p->group >= n->opt.groups || p->leader == 0) {
        return;
    }
    struct node_group *g = &n->groups[p->group];
    bool new_term = g->hosted ? p->term > g->heard_term && p->leader != n->opt.self : p->term > g->term;
    if (!g->hosted && p->term >= g->term) {
        bool other = g->leader != p->leader;
        g->term = p->term;
        g->leader = p->leader;
        if (other) {
            cache_home_moved(n, g);
        }
    } else if (g->hosted && p->term >= g->heard_term && p->leader != n->opt.self) {
        bool other = g->heard_leader != p->leader && !group_takes_part(n, g);
        g->heard_term = p->term;
        g->heard_leader = p->leader;
        if (other) {
            cache_home_moved(n, g);
        }
    }
    /* A former leader forgets the requests that waited there. A replica that takes part resends its own in group_notice.
     * This message may be the one that reveals that the replica takes part no longer. */
    if (new_term && !group_takes_part(n, g)) {
        route_leader_changed(n, g);
    }
}

bool members_may_change(const struct node *n)
{
    if (n->cluster_id == 0) {
        return false; /* A newcomer could not tell this cluster from another yet. */
    }
    bool changed = n->members_version > (n->layout.n_classes > 0 ? 1 : 0); /* 1: as it began (node_types_on_bootstrap) */
    for (uint32_t i = 0; i < n->opt.groups && !changed; i++) {
        if (n->groups[i].leader == 0 && n->groups[i].term == 0) {
            return false;
        }
    }
    return true;
}

void members_payload(struct node *n, struct request *r, uint8_t what, const struct node_member *m)
{
    struct request_id id = request_id_of(n, r);
    buf_put_u8(&r->payload, SERVICE_META);
    buf_put_u8(&r->payload, what);
    request_id_put(&r->payload, id);
    member_encode(m, &r->payload);
}
