/* Records the members' NODE_ZONE settings in the member list (zones.h). */
#include "nodes/base_node/membership/zones.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/version_floor.h"
#include "nodes/node_state.h"
#include "utils/config.h"

enum { ANNOUNCE_INTERVAL_MS = 3000 };

/* Reads a zone, which may be empty. Fails the reader, and leaves `out` unchanged, if it is not a valid NODE_ZONE. */
static void read_zone(struct reader *r, char out[static NODE_ZONE_BYTES])
{
    slice_t zone = reader_bytes(r);
    r->ok = r->ok && zone.len < NODE_ZONE_BYTES && (zone.len == 0 || config_zone_ok(zone));
    if (r->ok) {
        memset(out, 0, NODE_ZONE_BYTES);
    }
    if (r->ok && zone.len > 0) {
        memcpy(out, zone.ptr, zone.len);
    }
}

void zones_encode_setting(const struct node *n, struct buf *op)
{
    buf_put_bytes(op, slice_str(n->opt.zone));
}

void zones_decode_setting(struct node_peer *p, struct reader *r)
{
    p->zone[0] = '\0';
    read_zone(r, p->zone);
    p->zone_reported = r->ok;
}

const char *zone_of(struct node *n, node_id_t id)
{
    const struct node_member *m = node_member_of(n, id);
    if (m != NULL && m->zone[0] != '\0') {
        return m->zone;
    }
    const struct node_peer *p = node_peer_of(n, id);
    return id == n->opt.self ? n->opt.zone : p != NULL ? p->zone : "";
}

bool zones_in_use(struct node *n)
{
    bool found = false;
    for (uint32_t i = 0; i < n->opt.n_members && !found; i++) {
        found = zone_of(n, n->opt.members[i].id)[0] != '\0';
    }
    return found;
}

bool zones_are_recorded(const struct node *n)
{
    bool found = false;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        found |= n->opt.members[i].zone[0] != '\0';
    }
    return found;
}

uint32_t zones_number(const struct node *n, const struct node_member *m)
{
    uint32_t first = 0;
    while (strcmp(n->opt.members[first].zone, m->zone) != 0) {
        first++;
    }
    return m->zone[0] != '\0' ? first + 1 : 0;
}

static bool is_recorded(const struct node_member *m, const char *zone)
{
    return !m->awaits_zone && strcmp(m->zone, zone) == 0;
}

/* On the leader of group 0, proposes the member's setting if the member list has another zone. */
static void check_member(struct node *n, const struct node_member *m)
{
    const struct node_peer *p = node_peer_of(n, m->id);
    bool self = m->id == n->opt.self;
    if (!self && (p == NULL || !peer_linked(p) || !p->zone_reported)) {
        return;
    }
    const char *zone = self ? n->opt.zone : p->zone;
    if (is_recorded(m, zone)) {
        return;
    }
    uint64_t index;
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_META);
    buf_put_u8(&op, META_NODE_ZONE);
    buf_put_u32(&op, m->id);
    buf_put_bytes(&op, slice_str(zone));
    group_propose(n, &n->groups[0], buf_slice(&op), &index);
    buf_fini(&op);
}

/* Repeats this node's zone to its peers until the member list records it. The zone is otherwise sent only when a link
 * opens, and the leader of group 0 may have missed that message. */
static void announce_zone(struct node *n)
{
    const struct node_member *m = node_member_of(n, n->opt.self);
    if (m == NULL || is_recorded(m, n->opt.zone) || n->now_ms < n->zone_announce_ms) {
        return;
    }
    n->zone_announce_ms = n->now_ms + ANNOUNCE_INTERVAL_MS;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i])) {
            cluster_version_send(n, &n->peers[i]);
        }
    }
}

/* The zones are saved after the recorded placement, so they wait for it. A PBFT cluster has none. */
void zones_duty(struct node *n)
{
    const struct node_group *g = &n->groups[0];
    if (!floor_is_reached(n) || n->placement.version == 0) {
        return;
    }
    announce_zone(n);
    for (uint32_t i = 0; i < n->opt.n_members && group_leads(g) && g->ready && !n->stopping; i++) {
        check_member(n, &n->opt.members[i]);
    }
}

void zones_apply(struct node *n, struct reader *r)
{
    struct node_member *m = node_member_of(n, reader_u32(r));
    char zone[NODE_ZONE_BYTES];
    read_zone(r, zone);
    if (!reader_done(r) || m == NULL || is_recorded(m, zone)) {
        return;
    }
    if (m->zone[0] != '\0') {
        redundancy_forget_zones(n);
    }
    memcpy(m->zone, zone, sizeof zone);
    m->awaits_zone = false;
    node_log(n, LOG_INFO, ABOUT_PEER(MEMBER, m->id), "member %s is in %s%s", m->name,
             zone[0] != '\0' ? "zone " : "no zone", zone);
}

void zones_save(const struct node *n, struct buf *out)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        buf_put_u8(out, n->opt.members[i].awaits_zone);
        buf_put_bytes(out, slice_str(n->opt.members[i].zone));
    }
}

bool zones_load(struct reader *r, struct node_member *list, uint32_t count)
{
    for (uint32_t i = 0; i < count && r->ok; i++) {
        list[i].awaits_zone = reader_u8(r) != 0;
        read_zone(r, list[i].zone);
    }
    return r->ok;
}
