/* CLUSTER.*: the members and groups as this node sees them, and the administrator's changes to them. */
#include "nodes/base_node/members.h"
#include "communication/resp_fields.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/membership/node_types.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/zones.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/doors/auth/audit.h"
#include "nodes/doors/door.h"

#include "utils/config.h"
#include "utils/hash.h"

#include <stdio.h>

static void put_types(struct buf *b, const char *name, uint32_t services)
{
    struct buf names = {0};
    layout_service_names(services, ',', &names);
    resp_field_bulk(b, name, buf_slice(&names));
    buf_fini(&names);
}

uint32_t groups_led_by(const struct node *n, node_id_t id)
{
    uint32_t led = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        led += group_leader_hint(n, &n->groups[i]) == id;
    }
    return led;
}

static void put_member(struct node *n, struct buf *b, const struct node_member *m)
{
    bool self = m->id == n->opt.self;
    const struct node_peer *p = self ? NULL : node_peer_of(n, m->id);
    bool linked = self || (p != NULL && peer_linked(p));
    char address[300];
    snprintf(address, sizeof address, "%s:%u", m->host, m->peer_port);
    resp_map(b, 12);
    resp_field_str(b, "id", m->name);
    resp_field_u64(b, "number", m->id);
    resp_field_str(b, "address", address);
    resp_field_str(b, "client_host", self ? n->opt.client_host : p != NULL ? p->client_host : "");
    /* A port of 0 tells clients that the peer has not been heard since this node started, so a stored port is left out. */
    resp_field_u64(b, "resp_port", self ? n->opt.resp_port : p != NULL && p->http_port != 0 ? p->resp_port : 0);
    resp_field_u64(b, "http_port", self ? n->opt.http_port : p != NULL ? p->http_port : 0);
    resp_field_str(b, "state", self ? "self" : linked ? "up" : "down");
    resp_field_u64(b, "groups_led", linked ? groups_led_by(n, m->id) : 0); /* what it led when it was heard last is others' by now */
    resp_field_u64(b, "silent_ms", self || p == NULL ? 0 : n->now_ms - p->heard_ms);
    resp_field_u64(b, "newest_version", self ? n->opt.version_max : p != NULL ? p->version_max : 0);
    put_types(b, "node_type", node_types_of(n, m));
    resp_bulk_str(b, "zone");
    if (m->awaits_zone) {
        resp_null(b);
    } else {
        resp_bulk_str(b, zone_of(n, m->id));
    }
}

void cluster_nodes(struct node *n, struct buf *b)
{
    resp_array(b, n->opt.n_members);
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        put_member(n, b, &n->opt.members[i]);
    }
}

static void put_replicas(struct node *n, struct buf *b, const struct node_group *g)
{
    const struct consensus_config *c = g->hosted ? consensus_config_applied(g->consensus) : &g->placement; /* whoever is not in it any more may be switched off */
    struct consensus_peer_status ps[CONSENSUS_MEMBERS_MAX];
    uint32_t count = g->hosted ? consensus_peers(g->consensus, ps, CONSENSUS_MEMBERS_MAX) : 0;
    resp_bulk_str(b, "replicas");
    resp_array(b, c->count);
    for (uint32_t i = 0; i < c->count; i++) {
        uint64_t match = 0;
        const char *state = g->is_primary || c->members[i].id == n->opt.self ? "self" : "unknown";
        for (uint32_t k = 0; k < count; k++) {
            if (ps[k].id == c->members[i].id) {
                match = ps[k].match;
                state = ps[k].state;
            }
        }
        resp_map(b, 4);
        resp_field_str(b, "id", node_name_of(n, c->members[i].id));
        resp_field_str(b, "kind", c->members[i].voter ? "voter" : "learner");
        resp_field_str(b, "state", state);
        resp_field_u64(b, "match", match);
    }
}

/* Only the leader knows the state of the other replicas, so the field is null on other nodes. */
static void put_redundancy(struct node *n, struct buf *b, const struct node_group *g)
{
    resp_bulk_str(b, "survives");
    if (!g->hosted || !group_is_acting_leader(n, g)) {
        resp_null(b);
        return;
    }
    struct redundancy r = redundancy_of(n, g);
    resp_map(b, 4);
    resp_field_u64(b, "nodes", r.now.nodes);
    resp_field_u64(b, "zones", r.now.zones);
    resp_field_u64(b, "expected_nodes", r.expected.nodes);
    resp_field_u64(b, "expected_zones", r.expected.zones);
}

static void put_group(struct node *n, struct buf *b, const struct node_group *g)
{
    struct consensus_status st = {.leader = group_reachable_leader(n, g), .term = g->term, .why_no_leader = "this node has no replica of it, and hears of no leader"};
    if (g->hosted) {
        consensus_status(g->consensus, &st);
        st.why_no_leader = floor_problem(n) != NULL ? "its data waits for the cluster version to be raised" : st.why_no_leader;
    }
    resp_map(b, 16);
    resp_field_u64(b, "group", g->id);
    resp_field_str(b, "role", g->hosted ? st.role_name : "NONE");
    resp_field_str(b, "leader", st.leader ? node_name_of(n, st.leader) : "");
    resp_field_u64(b, "term", st.term);
    resp_field_u64(b, "commit_index", st.commit);
    resp_field_u64(b, "applied_index", g->applied);
    resp_field_u64(b, "last_index", st.last);
    resp_field_u64(b, "lag", st.commit > g->applied ? st.commit - g->applied : 0);
    resp_field_u64(b, "snapshot_index", g->snapshot_index);
    resp_bulk_str(b, "quiesced");
    resp_bool(b, st.quiesced);
    resp_field_str(b, "why_no_leader", st.leader == 0 && st.why_no_leader != NULL ? st.why_no_leader : "");
    put_types(b, "serves", layout_group_services(&n->layout, g->id));
    put_replicas(n, b, g);
    resp_field_str(b, "keyspace", keyspace_layout_name(n));
    put_redundancy(n, b, g);
    resp_bulk_str(b, "needs_removed_voter");
    resp_bool(b, st.needs_removed_voter);
}

void cluster_groups(struct node *n, struct buf *b)
{
    resp_array(b, n->opt.groups);
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        put_group(n, b, &n->groups[i]);
    }
}

static void handle_cluster_nodes(struct call *c)
{
    cluster_nodes(c->n, c->reply);
}

static void handle_cluster_groups(struct call *c)
{
    cluster_groups(c->n, c->reply);
}

static const struct node_member *member_by_name(const struct node *n, slice_t name)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        if (slice_eq(slice_str(n->opt.members[i].name), name)) {
            return &n->opt.members[i];
        }
    }
    return NULL;
}

static void members_call(struct call *c, struct request *r, uint8_t what, const struct node_member *m)
{
    members_payload(c->n, r, what, m);
    call_submit(c, r);
}

/* Where replicas may lie nobody changes who they are, nor who leads. True: the answer is given. */
static bool is_fixed(struct call *c)
{
    bool fixed = consensus_is_bft(c->n->opt.protocol);
    if (fixed) {
        call_error(c, "ERR", "with CONSENSUS_TYPE=pbft the members are fixed, and they choose their primary themselves: start a new machine under the name of the one that is lost");
    }
    return fixed;
}

/* The number of a name that is no member's yet: of the whole name where the cluster's nodes are named after their hosts (utils/settings/config_self.c). */
static uint32_t number_for(const struct node *n, slice_t name, uint32_t otherwise)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        slice_t other = slice_str(n->opt.members[i].name);
        if (config_node_number(other) != config_host_number(other)) {
            return n->opt.members[i].id == config_node_number(other) ? config_node_number(name) : config_host_number(name);
        }
    }
    return otherwise;
}

static void handle_cluster_add(struct call *c)
{
    if (is_fixed(c)) {
        return;
    }
    struct config_member given;
    struct buf why = {0};
    if (!config_parse_member(c->argv[1], &given, &why)) {
        call_error(c, "ERR", "%.*s", (int)why.len, (const char *)why.ptr);
        buf_fini(&why);
        return;
    }
    buf_fini(&why);
    const struct node_member *same = member_by_name(c->n, slice_str(given.name));
    struct node_member m = {.id = same != NULL ? same->id : number_for(c->n, slice_str(given.name), given.id), .peer_port = given.port};
    memcpy(m.name, given.name, sizeof m.name);
    memcpy(m.host, given.host, sizeof m.host);
    const struct node_peer *p = node_peer_of(c->n, m.id);
    if (same == NULL && (m.id == c->n->opt.self || (p != NULL && strcmp(p->member.name, m.name) != 0))) {
        call_error(c, "ERR", "the number of %s is taken by %s: choose another NODE_ID", m.name, node_name_of(c->n, m.id));
        return;
    }
    struct request *r = call_request(c, 0, REQUEST_WRITE, false);
    members_call(c, r, META_MEMBER_ADD, &m);
}

/* Replicas do not detect duplicates of a membership change. If the request was resent, "no such member" may therefore be
 * the reply to the second copy, after the first one removed the member. r->arg is true if this node listed the member
 * when the command arrived. */
static void remove_done(struct node *n, struct request *r, struct reply a)
{
    if (r->uncertain > 1 && slice_eq(a.bytes, SLICE_LIT("-ERR " NO_SUCH_MEMBER_TEXT "\r\n"))) {
        slice_t unknown = SLICE_LIT("-UNCERTAIN the node is not a member, but the request was resent and may have removed it: see CLUSTER.NODES\r\n");
        a = r->arg ? reply_result(SLICE_LIT("+OK\r\n")) : (struct reply){REPLY_UNCERTAIN, unknown};
    }
    audit_done(n, r, a);
}

static void handle_cluster_remove(struct call *c)
{
    if (is_fixed(c)) {
        return;
    }
    const struct node_member *m = member_by_name(c->n, c->argv[1]);
    struct node_member unknown = {.id = number_for(c->n, c->argv[1], config_node_number(c->argv[1])), .host = "-"}; /* here, perhaps not to the leader */
    if (c->argv[1].len == 0 || c->argv[1].len >= sizeof unknown.name) {
        call_error(c, "ERR", NO_SUCH_MEMBER_TEXT);
        return;
    }
    if (m == NULL) {
        memcpy(unknown.name, c->argv[1].ptr, c->argv[1].len);
        m = &unknown;
    }
    if (m != &unknown && c->n->opt.n_members == 1) {
        call_error(c, "ERR", "the last member cannot be removed");
        return;
    }
    struct node_member copy = *m;
    struct request *r = call_request(c, 0, REQUEST_WRITE, false);
    r->arg = m != &unknown;
    r->done = remove_done;
    members_call(c, r, META_MEMBER_REMOVE, &copy);
}

static void handle_cluster_transfer(struct call *c)
{
    if (is_fixed(c)) {
        return;
    }
    uint64_t group;
    const struct node_member *m = member_by_name(c->n, c->argv[2]);
    if (!arg_u64(c, c->argv[1], "the group", 0, c->n->opt.groups - 1, &group)) {
        return;
    }
    if (m == NULL) {
        call_error(c, "ERR", NO_SUCH_MEMBER_TEXT);
        return;
    }
    struct request *r = call_request(c, (uint32_t)group, REQUEST_ADMIN, false);
    buf_put_u8(&r->payload, SERVICE_ADMIN);
    buf_put_u8(&r->payload, ADMIN_TRANSFER);
    buf_put_u32(&r->payload, m->id);
    call_submit(c, r);
}

static void handle_cluster_upgrade(struct call *c)
{
    if (cluster_version_leader_is_older(c->n, c->reply)) {
        return;
    }
    struct request *r = call_request(c, 0, REQUEST_ADMIN, false);
    buf_put_u8(&r->payload, SERVICE_ADMIN);
    buf_put_u8(&r->payload, ADMIN_UPGRADE);
    call_submit(c, r);
}

/* Asks, group by group, for the leadership to go to the preferred leader; the answer says how many had to. */
static void handle_cluster_rebalance(struct call *c)
{
    if (is_fixed(c)) {
        return;
    }
    uint64_t moved = 0;
    for (uint32_t i = 0; i < c->n->opt.groups; i++) {
        struct node_group *g = &c->n->groups[i];
        if (g->placement.count > 0 && g->leader != placement_preferred_leader(c->n, g)) {
            placement_rebalance(c->n, g);
            moved++;
        }
    }
    resp_u64(c->reply, moved);
}

static void handle_cluster(struct call *c)
{
    call_error(c, "ERR", "This instance has cluster support disabled");
}

static const struct command ROWS[] = {
    {"CLUSTER.NODES", 1, CMD_READ, handle_cluster_nodes, "cluster", "Shows the members as this node sees them.", "", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"CLUSTER.GROUPS", 1, CMD_READ, handle_cluster_groups, "cluster", "Shows the leader, term, commit index and lag of each Raft group.", "", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"CLUSTER.ADD", 2, CMD_WRITE | CMD_ADMIN | CMD_AUDITED, handle_cluster_add, "cluster", "Adds a member. Replicas move to it one at a time in each Raft group.",
     "[id@]host:port", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"CLUSTER.REMOVE", 2, CMD_WRITE | CMD_ADMIN | CMD_AUDITED, handle_cluster_remove, "cluster", "Removes a member, after its replicas have moved to other nodes.", "id",
     "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"CLUSTER.TRANSFER", 3, CMD_WRITE | CMD_ADMIN | CMD_AUDITED, handle_cluster_transfer, "cluster", "Transfers the leadership of a Raft group to a node.",
     "group id", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"CLUSTER.REBALANCE", 1, CMD_WRITE | CMD_ADMIN | CMD_AUDITED, handle_cluster_rebalance, "cluster", "Transfers the leadership of every Raft group to its preferred node at once.",
     "", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"CLUSTER.UPGRADE", 1, CMD_WRITE | CMD_ADMIN | CMD_AUDITED, handle_cluster_upgrade, "cluster",
     "Raises the cluster version to the newest that all nodes support. Afterwards, releases that lack this version cannot join.", "", "0.4.0", FEATURE_ENGINE, NO_NAMES},
    {"CLUSTER", -2, CMD_READ, handle_cluster, "cluster", "Reports that Redis Cluster mode is disabled. Use CLUSTER.NODES to see the members.",
     "subcommand", "0.1.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table cmd_cluster_rows = COMMAND_TABLE(ROWS);
