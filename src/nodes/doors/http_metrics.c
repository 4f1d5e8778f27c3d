/* /metrics: the gauges are taken from the node when somebody looks; counters that others keep are mirrored. */
#include "nodes/base_node/gateways/gateway_report.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/zones.h"
#include "nodes/base_node/observability/usage_report.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/doors/service_api.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/http_door.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/doors/connections/spare_connections.h"
#include "nodes/service_calls.h"

#include <stdio.h>

bool follower_position_is_known(const struct consensus_peer_status *p)
{
    return p->match > 0 || p->amnesiac || (p->active && strcmp(p->state, "probe") != 0);
}

/* Exports how far each follower of a group that this node leads is behind `commit`. A new leader does not know a
 * follower's position until the follower answers, so that follower is left out instead of being shown with an empty log. */
static void fill_lag(struct node *n, uint32_t group, uint64_t commit)
{
    struct consensus_peer_status peers[CONSENSUS_MEMBERS_MAX];
    uint32_t count = consensus_peers(n->groups[group].consensus, peers, CONSENSUS_MEMBERS_MAX);
    char number[16];
    snprintf(number, sizeof number, "%u", group);
    for (uint32_t i = 0; i < count; i++) {
        const struct consensus_peer_status *p = &peers[i];
        if (follower_position_is_known(p) && p->id != n->opt.self) {
            metrics_set_named(&n->metrics, METRIC_CONSENSUS_REPLICA_LAG_ENTRIES, slice_str(number), slice_str(node_name_of(n, p->id)),
                              commit > p->match ? commit - p->match : 0);
        }
    }
}

/* Exports the lowest tolerance among the groups that this node leads. UINT32_MAX leaves a gauge out. */
static void fill_redundancy(struct node *n, bool leaderless)
{
    uint32_t none = leaderless ? 0 : UINT32_MAX, nodes = none, zones = none, lacking = 0;
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        if (g->hosted && group_is_acting_leader(n, g)) {
            struct redundancy r = redundancy_of(n, g);
            nodes = r.now.nodes < nodes ? r.now.nodes : nodes;
            zones = r.now.zones < zones ? r.now.zones : zones;
            lacking += redundancy_is_lost(r);
        }
    }
    metrics_set(&n->metrics, METRIC_NODE_FAILURES_TOLERATED, nodes);
    metrics_set(&n->metrics, METRIC_ZONE_FAILURES_TOLERATED, zones_in_use(n) ? zones : UINT32_MAX);
    metrics_set(&n->metrics, METRIC_GROUPS_LACKING_REDUNDANCY, lacking);
}

static void fill_groups(struct node *n)
{
    uint64_t led = 0, elections = 0, leaderless = 0, repairs = 0;
    bool halted = false;
    bool stalled = node_is_stalled(n);
    metrics_forget_named(&n->metrics, METRIC_CONSENSUS_REPLICA_LAG_ENTRIES);
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct node_group *g = &n->groups[i];
        leaderless += stalled || group_reachable_leader(n, g) == 0;
        if (!g->hosted) {
            metrics_group_drop(&n->metrics, i);
            continue;
        }
        struct consensus_status st;
        consensus_status(g->consensus, &st);
        bool leads = group_is_acting_leader(n, g);
        led += leads;
        if (leads) {
            fill_lag(n, i, st.commit);
        }
        halted = halted || st.halted;
        repairs += st.state_mismatches;
        elections += st.elections;
        for (uint32_t k = 0; k < CONSENSUS_REFUSALS; k++) {
            metrics_set_at(&n->metrics, METRIC_CONSENSUS_REFUSED_TOTAL, k, st.refused[k]);
        }
        metrics_group_set(&n->metrics, i, METRIC_GROUP_TERM, st.term);
        metrics_group_set(&n->metrics, i, METRIC_GROUP_ROLE, stalled ? 0 : st.role);
        metrics_group_set(&n->metrics, i, METRIC_GROUP_COMMIT_INDEX, st.commit);
        metrics_group_set(&n->metrics, i, METRIC_GROUP_APPLIED_INDEX, g->applied);
        metrics_group_set(&n->metrics, i, METRIC_GROUP_PENDING_ENTRIES, st.last > st.commit ? st.last - st.commit : 0);
        metrics_group_set(&n->metrics, i, METRIC_GROUP_HAS_LEADER, group_leader_hint(n, g) != 0);
        metrics_group_set(&n->metrics, i, METRIC_GROUP_LOG_ENTRIES, st.last > st.snapshot ? st.last - st.snapshot : 0);
    }
    fill_redundancy(n, leaderless > 0);
    metrics_set(&n->metrics, METRIC_CONSENSUS_GROUPS, n->opt.groups);
    metrics_set(&n->metrics, METRIC_CONSENSUS_GROUPS_LED, led);
    metrics_set(&n->metrics, METRIC_CONSENSUS_GROUPS_WITHOUT_LEADER, leaderless);
    metrics_set(&n->metrics, METRIC_REPLICA_DIVERGED, n->divergence.found || halted);
    metrics_set(&n->metrics, METRIC_REPLICA_REPAIRS_TOTAL, repairs);
    metrics_set(&n->metrics, n->faults->elections_metric, elections);
}

static void fill_node(struct node *n)
{
    uint64_t linked = 0, doors[METRIC_DOOR_COUNT] = {0};
    metrics_forget_named(&n->metrics, METRIC_PEER_ROUND_TRIP_SECONDS);
    metrics_forget_named(&n->metrics, METRIC_PEER_UP);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct node_peer *p = &n->peers[i];
        linked += peer_linked(p);
        if (node_is_member(n, p->member.id)) {
            metrics_set_named(&n->metrics, METRIC_PEER_UP, slice_str(p->member.name), SLICE_NONE, peer_linked(p));
        }
        if (peer_linked(p) && p->round_trip_us != 0) {
            metrics_set_named(&n->metrics, METRIC_PEER_ROUND_TRIP_SECONDS, slice_str(p->member.name), SLICE_NONE, p->round_trip_us);
        }
    }
    list_each(it, &n->doors->all) {
        doors[CONTAINER_OF(it, struct conn, all)->kind == DOOR_RESP ? METRIC_DOOR_RESP : METRIC_DOOR_HTTP]++;
    }
    struct metrics *m = &n->metrics;
    metrics_set(m, METRIC_PEER_LINKS, linked);
    gateways_fill_metrics(n);
    usage_report_fill_metrics(n);
    archive_registry_fill_metrics(n);
    metrics_set(m, METRIC_CLUSTER_NODES, n->opt.n_members);
    metrics_set(m, METRIC_CLUSTER_NODES_ALIVE, members_linked(n));
    metrics_set(m, METRIC_CLUSTER_VERSION, n->cluster_version);
    metrics_set(m, METRIC_CLUSTER_VERSION_SUPPORTED, cluster_version_supported(n));
    metrics_set(m, METRIC_SWITCH_SEALED, switch_refuses_clients(n));
    metrics_set(m, METRIC_CLUSTER_QUORUM, members_quorum(n));
    metrics_set_at(m, METRIC_CONNECTIONS, METRIC_DOOR_RESP, doors[METRIC_DOOR_RESP]);
    metrics_set_at(m, METRIC_CONNECTIONS, METRIC_DOOR_HTTP, doors[METRIC_DOOR_HTTP]);
    metrics_set(m, METRIC_CLIENT_BYTES, client_memory_used(n));
    metrics_set(m, METRIC_CLIENT_BOUND_BYTES, n->opt.client_memory_bytes);
    metrics_set(m, METRIC_MEMORY_LIMIT_BYTES, n->opt.memory_limit_bytes);
    struct request_counts requests = services_awaited_requests(n);
    metrics_set(m, METRIC_REQUESTS_IN_FLIGHT, requests.in_flight);
    metrics_set(m, METRIC_REQUESTS_PARKED, requests.parked);
    metrics_set(m, METRIC_REPLICA_DISPUTED_GROUPS, n->divergence.disputed);
    metrics_set(m, METRIC_WAL_SPACE_LOW, n->space_low);
    metrics_set(m, METRIC_DISK_HEADROOM_BYTES, space_headroom_bytes(n));
    metrics_set(m, METRIC_WAL_STALLED, disk_is_stalled(n));
    metrics_set(m, METRIC_WAL_UNWRITTEN_BYTES, disk_unwritten_bytes(n));
    metrics_set(m, METRIC_READY, node_is_ready(n));
}

static void fill_all(struct node *n, struct buf *out)
{
    apis_each(k) {
        if (k->metrics != NULL) {
            k->metrics(n, out);
        }
    }
    fill_groups(n);
    fill_node(n);
}

bool doors_measure(struct node *n)
{
    struct buf unused = {0};
    fill_all(n, &unused);
    buf_fini(&unused);
    return doors_are_full(n);
}

void metrics_text(struct node *n, struct buf *out)
{
    fill_all(n, out);
    metrics_render(&n->metrics, node_name_of(n, n->opt.self), out);
}

static void http_metrics(struct http_call *h)
{
    if (h->conn->authenticated && !access_may_scrape(h->n, h->conn)) {
        http_refuse(h, 403, "NOPERM", NULL, "this user may not read the metrics: it needs the ACL rules +info +queue.list alldbs");
        return;
    }
    struct http_answer a = {.n = h->n, .status = 200, .type = "text/plain; version=0.0.4; charset=utf-8"};
    metrics_text(h->n, &a.body);
    http_send(h, &a);
}

static const struct route ROUTES[] = {
    {"/metrics", METHOD_GET, .fn = http_metrics, .parameters = HTTP_ANY_PARAMETER},
};
const struct route_table http_metrics_routes = ROUTE_TABLE(ROUTES);
