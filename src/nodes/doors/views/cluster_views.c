/* Builds two of the web console's JSON views: the cluster's nodes and groups, and each node's metrics. */
#include "nodes/base_node/observability/console_views.h"

#include "communication/json_merge.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/node_types.h"
#include "nodes/base_node/membership/zones.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/doors/views/connections_view.h"
#include "nodes/doors/http_door.h"
#include "nodes/node_state.h"

#include <stdio.h>

/* The cluster is shown as healthy only while every replica lags by fewer log entries than this. */
enum { LAG_OK = 1000 };

/* --- The "cluster" view */

static void put_services(struct node *n, struct buf *b, const struct node_member *m)
{
    struct buf names = {0};
    layout_service_names(node_types_of(n, m), ',', &names);
    buf_append_str(b, ",\"serves\":[");
    for (size_t at = 0; at < names.len;) {
        const uint8_t *comma = memchr(names.ptr + at, ',', names.len - at);
        size_t end = comma != NULL ? (size_t)(comma - names.ptr) : names.len;
        buf_append_str(b, at > 0 ? "," : "");
        json_put_string(b, slice_of(names.ptr + at, end - at));
        at = end + 1;
    }
    buf_put_u8(b, ']');
    buf_fini(&names);
}

static void put_node(struct node *n, struct buf *b, const struct node_member *m)
{
    bool self = m->id == n->opt.self;
    const struct node_peer *p = self ? NULL : node_peer_of(n, m->id);
    bool up = self || (p != NULL && peer_linked(p));
    buf_append_str(b, "{\"name\":");
    json_put_str(b, m->name);
    buf_printf(b, ",\"state\":\"%s\",\"self\":%s,\"host\":", up ? "up" : "down", self ? "true" : "false");
    json_put_str(b, self ? n->opt.client_host : p != NULL ? p->client_host : "");
    buf_printf(b, ",\"http_port\":%u,\"resp_port\":%u,\"leads\":%u",
               self        ? n->opt.http_port
               : p != NULL ? p->http_port
                           : 0,
               self        ? n->opt.resp_port
               : p != NULL ? p->resp_port
                           : 0,
               up ? groups_led_by(n, m->id) : 0);
    put_services(n, b, m);
    buf_append_str(b, ",\"zone\":");
    json_put_str(b, zone_of(n, m->id));
    buf_printf(b, ",\"silent_ms\":%llu}", (unsigned long long)(self || up || p == NULL ? 0 : n->now_ms - p->heard_ms));
}

static void put_local_view(struct node *n, struct buf *b)
{
    buf_append_str(b, "{\"self\":");
    json_put_str(b, node_name_of(n, n->opt.self));
    bool quorum = node_is_member(n, n->opt.self) && members_linked(n) >= members_quorum(n);
    buf_printf(b, ",\"version\":\"%s\",\"consensus\":\"%s\",\"quorum\":%s,\"nodes\":[", SYNAXIS_VERSION,
               consensus_name(n->opt.protocol), quorum ? "true" : "false");
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        buf_append_str(b, i > 0 ? "," : "");
        put_node(n, b, &n->opt.members[i]);
    }
    buf_append_str(b, "]}");
}

/* Appends the number of committed entries that a replica lacks, or null if this node cannot know it, and closes the
 * replica's JSON object. */
static void put_lag(struct node *n, struct buf *b, const struct node_group *g, node_id_t id,
                    const struct consensus_status *st)
{
    struct consensus_peer_status ps[CONSENSUS_MEMBERS_MAX];
    uint32_t count = g->hosted && group_is_primary(g) ? consensus_peers(g->consensus, ps, CONSENSUS_MEMBERS_MAX) : 0;
    uint64_t last_index = id == n->opt.self && views_reports_group(n, g) ? g->applied : UINT64_MAX;
    const struct node_peer *p = node_peer_of(n, id);
    for (uint32_t i = 0; i < count && p != NULL && peer_linked(p); i++) {
        last_index = ps[i].id == id && follower_position_is_known(&ps[i]) ? ps[i].match : last_index;
    }
    if (last_index == UINT64_MAX) {
        buf_append_str(b, ",\"lag\":null}");
    } else {
        buf_printf(b, ",\"lag\":%llu}", (unsigned long long)(st->commit > last_index ? st->commit - last_index : 0));
    }
}

static const char *role_of(const struct node *n, const struct node_group *g, const struct consensus_member *m,
                           const struct consensus_status *st)
{
    if (st->leader == 0) {
        return m->id == n->opt.self && st->stands ? "candidate" : "unknown";
    }
    return m->id == st->leader ? "leader" : m->voter ? "follower" : g->hosted ? "learner" : "unknown";
}

/* Appends a group as this node sees it. `reported` is false if this node stands in for a leader that sent no report, so
 * that the leader, term and commit index may be out of date. */
static void put_group(struct node *n, struct buf *b, const struct node_group *g, bool reported)
{
    struct consensus_status st = {.leader = group_reachable_leader(n, g), .term = g->term};
    if (g->hosted) {
        consensus_status(g->consensus, &st);
    }
    const struct consensus_config *c = g->hosted ? consensus_config_applied(g->consensus) : &g->placement;
    buf_printf(b, "{\"group\":%u,\"leader\":", g->id);
    if (st.leader != 0) {
        json_put_str(b, node_name_of(n, st.leader));
    } else {
        buf_append_str(b, "null");
    }
    buf_printf(b, ",\"reported\":%s", reported ? "true" : "false");
    if (reported) {
        struct redundancy r = redundancy_of(n, g);
        buf_printf(b, ",\"survives\":{\"nodes\":%u,\"zones\":%u,\"expected_nodes\":%u,\"expected_zones\":%u",
                   r.now.nodes, r.now.zones, r.expected.nodes, r.expected.zones);
        buf_printf(b, ",\"lacking\":%u}", redundancy_is_lost(r));
    }
    buf_printf(b, ",\"term\":%llu,\"commit\":%llu,\"replicas\":[", (unsigned long long)st.term,
               (unsigned long long)st.commit);
    for (uint32_t i = 0; i < c->count; i++) {
        buf_append_str(b, i > 0 ? ",{\"node\":" : "{\"node\":");
        json_put_str(b, node_name_of(n, c->members[i].id));
        buf_printf(b, ",\"role\":\"%s\"", role_of(n, g, &c->members[i], &st));
        put_lag(n, b, g, c->members[i].id, &st);
    }
    buf_append_str(b, "]}");
}

static void put_led_groups(struct node *n, struct buf *b)
{
    uint32_t count = 0;
    buf_append_str(b, "{\"groups\":[");
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (views_reports_group(n, &n->groups[i])) {
            buf_append_str(b, count++ > 0 ? "," : "");
            put_group(n, b, &n->groups[i], true);
        }
    }
    buf_append_str(b, "]}");
}

/* Returns true if every member reports that it is ready and reaches all others. */
static bool members_are_healthy(struct node *n)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        slice_t report = views_part_of(n, &NODES_VIEW, n->opt.members[i].id);
        if (report.len == 0 || json_number_of(report, "problems") > 0) {
            return false;
        }
    }
    return true;
}

/* Completes the view after the nodes' reports have been merged. Groups that no leader reported are added as this node
 * sees them, followed by a one-sentence summary of the cluster's health. */
static void finish_cluster_view(struct node *n, struct json_merge *all)
{
    uint32_t led = 0, missing = 0;
    struct buf more = {0};
    buf_append_str(&more, "{\"groups\":[");
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        led += group_reachable_leader(n, &n->groups[i]) != 0;
        if (!json_merge_has(all, "groups", "group", i)) {
            buf_append_str(&more, missing++ > 0 ? "," : "");
            put_group(n, &more, &n->groups[i], false);
        }
    }
    buf_append_str(&more, "]}");
    json_merge_add(all, buf_slice(&more));
    buf_fini(&more);
    json_merge_sort(all, "groups", NODE_GROUPS_MAX);
    uint64_t lag = json_merge_max(all, "lag");
    char sentence[128], largest[24] = "unknown";
    if (!json_merge_has_null(all, "lag")) {
        snprintf(largest, sizeof largest, "%llu", (unsigned long long)lag);
    }
    snprintf(sentence, sizeof sentence, "%u of %u nodes up, %u of %u groups have a leader, largest lag %s",
             members_linked(n), n->opt.n_members, led, n->opt.groups, largest);
    json_merge_set_string(all, "sentence", sentence);
    json_merge_set_bool(all, "ok",
                        members_are_healthy(n) && led == n->opt.groups && lag < LAG_OK &&
                            json_merge_max(all, "lacking") == 0);
}

static const struct view CLUSTER = {.name = "cluster",
                                    .command = "CLUSTER.NODES",
                                    .kind = VIEW_JOINED,
                                    .put = put_led_groups,
                                    .put_local = put_local_view,
                                    .needs = &NODES_VIEW,
                                    .after_join = finish_cluster_view};

/* --- The "metrics" view */

/* The byte budget for the names of gauges that are 0. It is separate, so that they cannot displace other samples. */
enum { ZEROS_BYTES = 16 * 1024 };

/* The state of converting Prometheus text into a part of the view. */
struct samples {
    struct buf *values; /* receives the samples that are not 0, as JSON members */
    struct buf zeros;   /* receives the names of the gauges that are 0, as JSON strings */
    uint32_t count, left_out;
    bool is_gauge; /* the type of the current metric */
};

/* Converts one line of Prometheus text, without its node_id label. Counters of value 0 are skipped. Once the view
 * exceeds VIEW_BYTES, samples are only counted. */
static void put_sample(struct samples *s, slice_t line)
{
    static const char node_label[] = "{node_id=\"";
    const uint8_t *end = line.ptr + line.len, *value = end;
    while (value > line.ptr && value[-1] != ' ') {
        value--;
    }
    bool zero = true;
    for (const uint8_t *at = value; at < end; at++) {
        zero = zero && (*at == '0' || *at == '.');
    }
    if (line.len == 0 || value == line.ptr) {
        return;
    }
    if (line.ptr[0] == '#') { /* The TYPE line is the last comment before a metric's samples. */
        s->is_gauge = slice_eq(slice_of(value, (size_t)(end - value)), SLICE_LIT("gauge"));
        return;
    }
    if (zero && (!s->is_gauge || s->zeros.len > ZEROS_BYTES)) {
        return;
    }
    if (!zero && s->values->len > VIEW_BYTES) {
        s->left_out++;
        return;
    }
    struct buf name = {0};
    slice_t key = slice_of(line.ptr, (size_t)(value - 1 - line.ptr));
    const uint8_t *at = memchr(key.ptr, '{', key.len), *stop = at;
    if (at != NULL && (size_t)(key.ptr + key.len - at) > sizeof node_label &&
        memcmp(at, node_label, sizeof node_label - 1) == 0) {
        for (stop = at + sizeof node_label - 1; *stop != '"' && stop < key.ptr + key.len; stop++) {
            stop += *stop == '\\';
        }
        buf_append(&name, key.ptr, (size_t)(at - key.ptr));
        stop++;
        if (*stop == ',') {
            buf_put_u8(&name, '{');
            buf_append(&name, stop + 1, (size_t)(key.ptr + key.len - stop - 1));
        }
        key = buf_slice(&name);
    }
    if (zero) {
        buf_append_str(&s->zeros, s->zeros.len > 0 ? "," : "");
        json_put_string(&s->zeros, key);
    } else {
        buf_append_str(s->values, s->count++ > 0 ? "," : "");
        json_put_string(s->values, key);
        buf_put_u8(s->values, ':');
        buf_append(s->values, value, (size_t)(end - value));
    }
    buf_fini(&name);
}

static void put_metrics(struct node *n, struct buf *b)
{
    struct buf text = {0};
    struct samples s = {.values = b};
    metrics_text(n, &text);
    buf_printf(b, "{\"at_ms\":%llu,\"values\":{", (unsigned long long)n->wall_ms);
    for (size_t at = 0; at < text.len;) {
        const uint8_t *newline = memchr(text.ptr + at, '\n', text.len - at);
        size_t end = newline != NULL ? (size_t)(newline - text.ptr) : text.len;
        put_sample(&s, slice_of(text.ptr + at, end - at));
        at = end + 1;
    }
    buf_printf(b, "},\"more\":%u,\"zeros\":[", s.left_out);
    buf_append_slice(b, buf_slice(&s.zeros));
    buf_append_str(b, "]}");
    buf_fini(&s.zeros);
    buf_fini(&text);
}

static const struct view METRICS = {.name = "metrics", .command = "INFO", .kind = VIEW_EACH, .put = put_metrics};

const struct view *const CLUSTER_VIEWS[] = {&NODES_VIEW, &CLUSTER, &METRICS, &CONNECTIONS_VIEW, NULL};
