/* Probes and views of the node itself: /livez, /readyz, /servez, /health, /raft/state, /consensus/state, /cluster, /openapi.json. They answer at once, from what this node knows.
 *
 * Alive: the loop turns; never a question of quorum, so that nobody restarts a node because others are gone. Ready: the node is a member; every group
 * that the ring gives it has a replica here that knows its leader, has applied nearly all that is committed, and counts in its majorities; the disk takes writes, and no
 * shutdown is on. */
#include "nodes/access/freshness.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/http_door.h"
#include "nodes/doors/http/serving.h"

#include <stdio.h>

enum { READY_LAG_MAX = 1000 };

static const char *const ID_KEYS[] = {"token", NULL};

/* One sentence about what keeps the group from being ready, or false. */
static bool group_unready(struct node *n, const struct node_group *g, char *why, size_t size)
{
    struct consensus_status st;
    if (n->opt.is_gateway) {
        snprintf(why, size, "group %u: this gateway does not reach its leader", g->id);
        return group_reachable_leader(n, g) == 0;
    }
    if (group_is_awaited(n, g)) {
        snprintf(why, size, "group %u: this node has no replica of it yet; its leader makes one", g->id);
        return true;
    }
    if (!group_takes_part(n, g)) {
        return false; /* or one that was removed, and ends as soon as its leader says so */
    }
    consensus_status(g->consensus, &st);
    if (n->now_ms < g->disk_replaced_until_ms && (st.leader == 0 || st.catching_up || !group_is_whole(n, g))) {
        snprintf(why, size, "group %u: this data directory was replaced by another one; it counts again once the other replicas have brought it up to date", g->id);
        return true;
    }
    if (st.leader == 0) {
        snprintf(why, size, "group %u: %s", g->id, st.why_no_leader != NULL ? st.why_no_leader : "no leader");
        return true;
    }
    if (node_is_stalled(n)) { /* a primary that is alone has nothing that ends its view */
        snprintf(why, size, "group %u: this node reaches %u of %u members and needs %u", g->id, members_linked(n), n->opt.n_members, members_quorum(n));
        return true;
    }
    if (st.overdue && !st.catching_up) {
        snprintf(why, size, "group %u: this node's requests are not executed; it has asked for a new primary", g->id);
        return true;
    }
    if (st.commit > g->applied + READY_LAG_MAX) {
        snprintf(why, size, "group %u: %llu entries behind its leader %s", g->id, (unsigned long long)(st.commit - g->applied),
                 node_name_of(n, st.leader));
        return true;
    }
    if (st.catching_up && group_is_whole(n, g)) {
        snprintf(why, size, "group %u: catching up with the other replicas", g->id);
        return true;
    }
    if (group_is_whole(n, g) && restored_awaits_replicas(n, g)) {
        snprintf(why, size, "group %u: restored, and accepts writes once more replicas have joined; start the other nodes", g->id);
        return true;
    }
    if (!group_is_whole(n, g)) {
        snprintf(why, size, "group %u: catching up; this replica does not count in majorities yet", g->id);
        return true;
    }
    return false;
}

#define NO_MEMBER "this node was removed from the cluster: stop it, or add it again"

/* Nothing of the cluster is here yet. */
#define NEWCOMER "this node is empty and waits: for all members of a new cluster, or for one that takes it in"

#define NO_STORE "waiting for Redis: nothing can be written; the log says why"

#define DISK_STALLED "the disk has stalled: writes to the log do not complete"

/* Returns why the node's store cannot be written at present, or NULL. */
static const char *store_problem(const struct node *n)
{
    return n->store_reach != REACH_OK ? NO_STORE : disk_is_stalled(n) ? DISK_STALLED : NULL;
}

static const char *outside(const struct node *n)
{
    if (n->divergence.found) {
        return DIVERGED_TEXT;
    }
    if (n->switching.known.phase == SWITCH_COMMITTED) {
        return "this cluster has been switched to a standby";
    }
    if (floor_problem(n) != NULL) {
        return floor_problem(n);
    }
    if (n->bootstrap.waiting || n->bootstrap.sealed_seq != 0) {
        return restored_is_dormant(n) ? "this node waits for all members to be restored and started" : NEWCOMER;
    }
    return n->opt.is_gateway || node_is_member(n, n->opt.self) ? NULL : NO_MEMBER;
}

/* Appends one JSON string per reason; returns how many. A full disk counts as a reason only if `needs_room`. */
static uint32_t unready_reasons(struct node *n, bool needs_room, struct buf *b)
{
    char why[256];
    uint32_t count = 0;
    for (uint32_t i = 0; i < n->opt.groups && floor_problem(n) == NULL; i++) {
        if (group_unready(n, &n->groups[i], why, sizeof why)) {
            buf_append_str(b, count++ > 0 ? "," : "");
            json_put_str(b, why);
        }
    }
    const char *of_node[] = {outside(n),
                             floor_problem(n) == NULL ? admission_problem(n) : NULL,
                             n->space_low && needs_room ? "the disk is full: writes are refused" : NULL,
                             store_problem(n),
                             n->stopping ? "shutting down" : NULL};
    for (size_t i = 0; i < sizeof of_node / sizeof *of_node; i++) {
        if (of_node[i] != NULL) {
            buf_append_str(b, count++ > 0 ? "," : "");
            json_put_str(b, of_node[i]);
        }
    }
    return count;
}

static bool passes_checks(struct node *n, bool needs_room)
{
    struct buf reasons = {0};
    bool passes = unready_reasons(n, needs_room, &reasons) == 0;
    buf_fini(&reasons);
    return passes;
}

bool node_is_ready(struct node *n)
{
    return passes_checks(n, true);
}

bool node_can_serve(struct node *n)
{
    return passes_checks(n, false);
}

void node_status_line(struct node *n, char *out, size_t size)
{
    if (!n->begun) { /* its groups stand in its data, and are not here yet */
        snprintf(out, size, "starting");
        return;
    }
    char why[256];
    const char *reason = outside(n) != NULL ? outside(n) : n->space_low ? "the disk is full: writes are refused" : NULL;
    reason = store_problem(n) != NULL ? store_problem(n) : reason;
    reason = n->stopping ? "shutting down" : reason;
    uint32_t led = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (reason == NULL && group_unready(n, &n->groups[i], why, sizeof why)) {
            reason = why;
        }
        led += group_leader_hint(n, &n->groups[i]) != 0;
    }
    reason = reason != NULL ? reason : admission_problem(n);
    if (reason != NULL) {
        snprintf(out, size, "not ready: %s", reason);
    } else {
        snprintf(out, size, "%u of %u nodes up, %u of %u groups have a leader", members_linked(n), n->opt.n_members, led, n->opt.groups);
    }
}

static void http_livez(struct http_call *h)
{
    struct http_answer a = {.n = h->n, .status = 200, .type = HTTP_TEXT};
    buf_append_str(&a.body, "ok\n");
    http_send(h, &a);
}

static void write_verbose(struct node *n, struct buf *b)
{
    char why[256];
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct node_group *g = &n->groups[i];
        if (group_unready(n, g, why, sizeof why)) {
            buf_printf(b, "[-] %s\n", why);
        } else if (n->opt.is_gateway) {
            buf_printf(b, "[+] group %u: leader %s\n", g->id, node_name_of(n, g->leader));
        } else if (group_takes_part(n, g)) {
            buf_printf(b, "[+] group %u: leader %s, applied %llu\n", g->id, node_name_of(n, g->leader), (unsigned long long)g->applied);
        }
    }
    if (outside(n) != NULL) {
        buf_printf(b, "[-] %s\n", outside(n));
    }
    if (store_problem(n) != NULL) {
        buf_printf(b, "[-] %s\n", store_problem(n));
    }
    if (admission_problem(n) != NULL) {
        buf_printf(b, "[-] %s\n", admission_problem(n));
    }
    if (!n->opt.is_gateway && (n->space_low || !disk_is_stalled(n))) {
        buf_append_str(b, n->space_low ? "[-] disk: full, writes are refused\n" : "[+] disk: takes writes\n");
    }
    buf_printf(b, "%s\n", n->stopping ? "[-] shutdown: in progress" : "[+] shutdown: none");
}

static void answer_probe(struct http_call *h, bool ready)
{
    slice_t v;
    bool verbose = http_query(h->req, "verbose", &v);
    struct http_answer a = {.n = h->n, .status = ready ? 200 : 503, .type = HTTP_TEXT};
    if (verbose) {
        write_verbose(h->n, &a.body);
    }
    buf_append_str(&a.body, ready ? "ok\n" : "not ready\n");
    http_send(h, &a);
}

static void http_readyz(struct http_call *h)
{
    answer_probe(h, node_is_ready(h->n));
}

static void http_servez(struct http_call *h)
{
    answer_probe(h, node_can_serve(h->n));
}

static void http_health(struct http_call *h)
{
    struct node *n = h->n;
    struct buf reasons = {0};
    bool ready = unready_reasons(n, true, &reasons) == 0;
    struct http_answer a = {.n = n, .status = ready ? 200 : 503, .type = HTTP_JSON};
    struct buf *b = &a.body;
    buf_printf(b, "{\"status\":\"%s\",\"live\":true,\"ready\":%s", ready ? "ok" : "degraded", ready ? "true" : "false");
    if (!access_may(h->n, h->conn, "CLUSTER.NODES", NULL)) { /* names and groups are nobody else's business; the fields stay, since programs expect them */
        buf_append_str(b, ",\"reasons\":[],\"node_id\":\"\"");
    } else {
        buf_append_str(b, ",\"reasons\":[");
        buf_append_slice(b, buf_slice(&reasons));
        buf_append_str(b, "],\"node_id\":");
        json_put_str(b, node_name_of(n, n->opt.self));
        buf_printf(b, ",\"version\":\"%s\",\"uptime_ms\":%llu", SYNAXIS_VERSION, (unsigned long long)(n->now_ms - n->started_ms));
    }
    buf_put_u8(b, '}');
    http_send(h, &a);
    buf_fini(&reasons);
}

/* The groups of CLUSTER.GROUPS as JSON. */
static void put_groups(struct node *n, struct buf *b)
{
    struct buf resp = {0};
    cluster_groups(n, &resp);
    json_key(b, "groups");
    resp_to_json(b, buf_slice(&resp), ID_KEYS);
    buf_fini(&resp);
}

static void put_node(struct node *n, struct buf *b, const char *key, node_id_t id)
{
    buf_printf(b, "\"%s\":", key);
    if (id != 0) {
        json_put_str(b, node_name_of(n, id));
    } else {
        buf_append_str(b, "null");
    }
}

static struct consensus_status status_of(struct node *n, const struct node_group *g)
{
    struct consensus_status st = {.leader = group_reachable_leader(n, g), .term = g->term};
    if (g->hosted) {
        consensus_status(g->consensus, &st);
    }
    return st;
}

/* Group 0 by its protocol's own words; what every protocol has stands first. */
static void http_consensus_state(struct http_call *h)
{
    if (http_lacks_right(h, "CLUSTER.GROUPS")) {
        return;
    }
    struct node *n = h->n;
    const struct node_group *g = &n->groups[0];
    struct consensus_status st = status_of(n, g);
    struct consensus_fact facts[32];
    struct http_answer a = {.n = n, .status = 200, .type = HTTP_JSON};
    struct buf *b = &a.body;
    buf_printf(b, "{\"protocol\":\"%s\",", consensus_name(n->opt.protocol));
    put_node(n, b, "node_id", n->opt.self);
    buf_printf(b, ",\"role\":\"%s\",", g->hosted ? st.role_name : "NONE");
    put_node(n, b, n->faults->leader_title, st.leader);
    buf_printf(b, ",\"term\":%llu,\"commit_index\":%llu,\"applied_index\":%llu", (unsigned long long)st.term, (unsigned long long)st.commit, (unsigned long long)g->applied);
    uint32_t count = g->hosted ? consensus_facts(g->consensus, facts, sizeof facts / sizeof facts[0]) : 0;
    for (uint32_t i = 0; i < count; i++) {
        buf_printf(b, ",\"%s\":%llu", facts[i].name, (unsigned long long)facts[i].value);
    }
    buf_put_u8(b, '}');
    http_send(h, &a);
}

/* The top level is group 0, where members and sessions live. */
static void http_raft_state(struct http_call *h)
{
    if (http_lacks_right(h, "CLUSTER.GROUPS")) {
        return;
    }
    struct node *n = h->n;
    const struct node_group *g = &n->groups[0];
    struct consensus_status st = status_of(n, g);
    struct http_answer a = {.n = n, .status = 200, .type = HTTP_JSON};
    struct buf *b = &a.body;
    buf_put_u8(b, '{');
    put_node(n, b, "node_id", n->opt.self);
    buf_printf(b, ",\"role\":\"%s\",\"term\":%llu,", g->is_primary && st.leads ? "LEADER" : st.stands ? "CANDIDATE" : "FOLLOWER", (unsigned long long)st.term);
    put_node(n, b, "leader", st.leader);
    buf_printf(b, ",\"commit_index\":%llu,\"applied_index\":%llu", (unsigned long long)st.commit, (unsigned long long)g->applied);
    put_groups(n, b);
    buf_put_u8(b, '}');
    http_send(h, &a);
}

static void http_openapi(struct http_call *h)
{
    struct http_answer a = {.n = h->n, .status = 200, .type = HTTP_JSON};
    buf_append(&a.body, openapi_json, openapi_json_bytes);
    http_send(h, &a);
}

static void http_cluster(struct http_call *h)
{
    if (http_lacks_right(h, "CLUSTER.NODES")) {
        return;
    }
    struct http_answer a = {.n = h->n, .status = 200, .type = HTTP_JSON};
    struct buf resp = {0};
    cluster_nodes(h->n, &resp);
    buf_append_str(&a.body, "{\"node_id\":");
    json_put_str(&a.body, node_name_of(h->n, h->n->opt.self));
    json_key(&a.body, "nodes");
    resp_to_json(&a.body, buf_slice(&resp), ID_KEYS);
    put_groups(h->n, &a.body);
    buf_put_u8(&a.body, '}');
    http_send(h, &a);
    buf_fini(&resp);
}

static const struct route ROUTES[] = {
    {"/livez", METHOD_GET, .fn = http_livez, .parameters = HTTP_ANY_PARAMETER},
    {"/readyz", METHOD_GET, .fn = http_readyz, .parameters = HTTP_ANY_PARAMETER},
    {"/servez", METHOD_GET, .fn = http_servez, .parameters = HTTP_ANY_PARAMETER},
    {"/health", METHOD_GET, .fn = http_health, .parameters = HTTP_ANY_PARAMETER},
    {"/openapi.json", METHOD_GET, .fn = http_openapi, .parameters = HTTP_ANY_PARAMETER},
    {"/raft/state", METHOD_GET, .fn = http_raft_state},
    {"/consensus/state", METHOD_GET, .fn = http_consensus_state},
    {"/cluster", METHOD_GET, .fn = http_cluster},
};
const struct route_table http_status_routes = ROUTE_TABLE(ROUTES);
