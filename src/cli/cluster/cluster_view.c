/* Merges node reports into a view of the cluster (cluster_view.h).
 *
 * Any one node may be cut off or outdated, so none is believed alone. The member list comes from the node that has
 * applied most of group 0. A group is described by its leader, because only a leader knows how far its followers are,
 * and a node counts as leader only while a quorum follows it. */
#include "cli/cluster/cluster_view.h"

#include "communication/resp_fields.h"
#include "communication/resp_values.h"
#include "utils/alloc.h"
#include "utils/config.h"
#include "utils/settings/units.h"

#include <stdio.h>
#include <stdlib.h>

enum { GROUPS_MAX = 4096 };

/* --- Reading replies */

/* Copies text from a node. Anything but printable ASCII becomes '?', because the text is shown on a terminal. */
static void copy_text(slice_t text, char *out, size_t size)
{
    size_t len = text.len < size ? text.len : size - 1;
    for (size_t i = 0; i < len; i++) {
        out[i] = text.ptr[i] >= ' ' && text.ptr[i] <= '~' ? (char)text.ptr[i] : '?';
    }
    out[len] = '\0';
}

static bool field_is(slice_t map, const char *key, const char *value)
{
    return slice_eq(resp_field_text(map, key), slice_str(value));
}

static uint64_t field_number(slice_t map, const char *key)
{
    struct resp_value v;
    return resp_map_get(map, key, &v) && v.type == RT_INT && v.num > 0 ? (uint64_t)v.num : 0;
}

static uint64_t parse_number(slice_t text)
{
    uint64_t value;
    slice_t unit;
    return text.len > 0 && units_digits(text, &value, &unit) ? value : VIEW_UNKNOWN;
}

/* Returns a reader of the elements of an array, for next_row. */
static struct reader rows_of(slice_t array)
{
    struct reader r = reader_of(array);
    struct resp_value v;
    return resp_next(&r, &v) && v.type == RT_ARRAY ? r : reader_of(SLICE_NONE);
}

static bool next_row(struct reader *r, slice_t *row)
{
    *row = resp_take_value(r);
    return row->len > 0;
}

/* Returns the value that follows `key` in an INFO value such as "id=n1,state=up". */
static slice_t info_part(slice_t line, const char *key)
{
    const uint8_t *at = memmem(line.ptr, line.len, key, strlen(key)), *end = line.ptr + line.len;
    if (at == NULL) {
        return SLICE_NONE;
    }
    at += strlen(key);
    const uint8_t *comma = memchr(at, ',', (size_t)(end - at));
    return slice_of(at, (size_t)((comma != NULL ? comma : end) - at));
}

/* --- Nodes */

struct member *view_node(struct view *view, const char *id)
{
    for (uint32_t i = 0; i < view->n_nodes; i++) {
        if (strcmp(view->nodes[i].id, id) == 0) {
            return &view->nodes[i];
        }
    }
    return NULL;
}

/* Finds a node, or adds it as a removed one. Returns NULL if the name is empty or the view is full. */
static struct member *intern_node(struct view *view, slice_t name)
{
    char id[sizeof view->nodes[0].id];
    copy_text(name, id, sizeof id);
    struct member *m = view_node(view, id);
    if (m == NULL && name.len > 0 && view->n_nodes < VIEW_NODES_MAX) {
        m = &view->nodes[view->n_nodes++];
        memcpy(m->id, id, sizeof id);
        m->removed = true;
        m->silent_ms = m->newest_version = m->cluster_version = m->groups_moving = VIEW_UNKNOWN;
    }
    return m;
}

static void read_member_list(struct view *view, const struct node_report *r)
{
    slice_t row;
    struct resp_value zone;
    for (struct reader rows = rows_of(buf_slice(&r->nodes)); next_row(&rows, &row);) {
        struct member *m = intern_node(view, resp_field_text(row, "id"));
        if (m != NULL) {
            m->removed = false;
            copy_text(resp_field_text(row, "address"), m->peer_address, sizeof m->peer_address);
            copy_text(resp_field_text(row, "node_type"), m->type, sizeof m->type);
            copy_text(resp_field_text(row, "zone"), m->zone, sizeof m->zone);
            m->awaits_zone = resp_map_get(row, "zone", &zone) && zone.type == RT_NULL;
            view->zoned |= m->zone[0] != '\0';
            /* The type is empty for a node whose type is not recorded yet. */
            view->typed |= strcmp(m->type, setting_table[SETTING_NODE_TYPE].fallback) != 0;
        }
    }
    view->n_members = view->n_nodes;
}

/* Returns the name of the node that made the report. A removed node is missing from its own member list. */
static slice_t reporter_name(const struct node_report *r)
{
    slice_t row;
    for (struct reader rows = rows_of(buf_slice(&r->nodes)); next_row(&rows, &row);) {
        if (field_is(row, "state", "self")) {
            return resp_field_text(row, "id");
        }
    }
    return node_report_info(r, "node_id");
}

/* Records what `from` says about its link to `m`. An address learned over a live link replaces one from memory. */
static void note_link(struct view *view, struct member *from, struct member *m, bool up, slice_t host, uint64_t port)
{
    from->links[m - view->nodes] = up ? LINK_UP : LINK_DOWN;
    if (host.len > 0 && port > 0 && port <= UINT16_MAX && (up || m->resp.port == 0)) {
        copy_text(host, m->resp.host, sizeof m->resp.host);
        m->resp.port = (uint16_t)port;
    }
}

static void read_links(struct view *view, struct member *from)
{
    uint32_t listed = 0, members = 0;
    slice_t row;
    for (struct reader rows = rows_of(buf_slice(&from->report->nodes)); next_row(&rows, &row); listed++) {
        char id[sizeof from->id];
        copy_text(resp_field_text(row, "id"), id, sizeof id);
        struct member *m = view_node(view, id);
        if (m == NULL) {
            continue;
        }
        struct resp_value zone;
        bool awaits_zone = resp_map_get(row, "zone", &zone) && zone.type == RT_NULL;
        members +=
            !m->removed && (!view->typed || field_is(row, "node_type", m->type)) && awaits_zone == m->awaits_zone;
        bool up = !field_is(row, "state", "down");
        uint64_t port = field_number(row, "resp_port"), silent_ms = field_number(row, "silent_ms");
        note_link(view, from, m, up, resp_field_text(row, "client_host"), port);
        if (m != from && port > 0 && silent_ms < m->silent_ms) { /* Without a port, `from` has never heard from it. */
            m->silent_ms = silent_ms;
        }
        if (m == from || (up && m->report == NULL)) {
            m->newest_version = field_number(row, "newest_version");
        }
    }
    from->same_members = listed == members && members == view->n_members;
}

static void read_removed(struct view *view, struct member *from)
{
    for (uint32_t i = 0;; i++) {
        char name[32];
        snprintf(name, sizeof name, "removed_member%u", i);
        slice_t line = node_report_info(from->report, name);
        struct member *m = line.len > 0 ? intern_node(view, info_part(line, "id=")) : NULL;
        if (m == NULL) {
            return;
        }
        note_link(view, from, m, slice_eq(info_part(line, "state="), SLICE_LIT("up")), info_part(line, "client_host="),
                  parse_number(info_part(line, "resp_port=")));
    }
}

/* Raises *highest to a number in a node's INFO. Returns true if that number is now the highest. */
static bool keep_highest(const struct node_report *r, const char *field, uint64_t *highest)
{
    uint64_t value = parse_number(node_report_info(r, field));
    *highest = value != VIEW_UNKNOWN && value > *highest ? value : *highest;
    return value == *highest;
}

static void read_gateways(struct gateway_totals *t, const struct node_report *r)
{
    slice_t releases = node_report_info(r, "gateways_releases"), failure = node_report_info(r, "gateways_last_failure");
    t->is_detailed |= keep_highest(r, "gateways_failed_requests", &t->failed_requests);
    keep_highest(r, "gateways_not_reporting", &t->not_reporting);
    keep_highest(r, "gateways_old_secret", &t->old_secret);
    if (keep_highest(r, "gateways_linked", &t->linked) && releases.len > 0) {
        copy_text(releases, t->releases, sizeof t->releases);
    }
    if (keep_highest(r, "gateways_broken_links", &t->broken_links) || t->warning[0] == '\0') {
        copy_text(node_report_info(r, "gateways_warning"), t->warning, sizeof t->warning);
    }
    if (parse_number(failure) < parse_number(slice_str(t->last_failure))) { /* The text begins with its age. */
        copy_text(failure, t->last_failure, sizeof t->last_failure);
    }
}

static void attach_report(struct view *view, const struct node_report *r)
{
    static const char not_ready[] = "not ready: ";
    struct member *m = intern_node(view, reporter_name(r));
    if (m == NULL || m->report != NULL) {
        return;
    }
    m->report = r;
    copy_text(node_report_info(r, "synaxis_version"), m->version, sizeof m->version);
    m->cluster_version = parse_number(node_report_info(r, "cluster_version"));
    m->groups_moving = parse_number(node_report_info(r, "groups_moving"));
    read_gateways(&view->gateways, r);
    slice_t status = node_report_info(r, "node_status"), row;
    size_t prefix = sizeof not_ready - 1;
    if (status.len > prefix && memcmp(status.ptr, not_ready, prefix) == 0) {
        copy_text(slice_of(status.ptr + prefix, status.len - prefix), m->not_ready, sizeof m->not_ready);
    }
    copy_text(node_report_info(r, "node_warning"), m->warning, sizeof m->warning);
    m->rows = xcalloc(view->n_groups, sizeof *m->rows);
    struct reader rows = rows_of(buf_slice(&r->groups));
    for (uint32_t g = 0; g < view->n_groups && next_row(&rows, &row); g++) {
        m->rows[g] = row;
    }
    row = m->rows[0];
    m->changing_view = field_is(row, "role", "VIEW_CHANGE");
    view->pbft |= m->changing_view || field_is(row, "role", "PRIMARY") || field_is(row, "role", "BACKUP") ||
                  field_is(row, "role", "LOST");
    if (view->keyspace[0] == '\0' || strcmp(view->keyspace, "pending") == 0) {
        copy_text(resp_field_text(row, "keyspace"), view->keyspace, sizeof view->keyspace);
    }
}

enum link_state view_link(const struct view *view, const struct member *a, const struct member *b)
{
    uint8_t there = a->links[b - view->nodes], back = b->links[a - view->nodes];
    if (a == b) {
        return LINK_UP;
    }
    if (there == LINK_DOWN || back == LINK_DOWN) {
        return LINK_DOWN;
    }
    return there == LINK_UP || back == LINK_UP ? LINK_UP : LINK_UNKNOWN;
}

static bool is_running(const struct member *m)
{
    return m->report != NULL || (m->attempt != NULL && m->attempt->refusal.len > 0);
}

static enum node_state node_state_of(const struct view *view, const struct member *m)
{
    bool unlinked = false, others_run = false;
    for (const struct member *other = view->nodes; other < view->nodes + view->n_nodes; other++) {
        if (other == m) {
            continue;
        }
        enum link_state link = view_link(view, m, other);
        if (link == LINK_UP) {
            return NODE_UP;
        }
        unlinked |= link == LINK_DOWN;
        others_run |= !other->removed && is_running(other);
    }
    if (is_running(m)) {
        return unlinked && others_run ? NODE_CUT_OFF : NODE_UP;
    }
    return unlinked ? NODE_DOWN : NODE_UP;
}

static void find_attempt(struct member *m, const struct node_report *reports, uint32_t n)
{
    for (const struct node_report *r = reports; r < reports + n && m->report == NULL; r++) {
        if (r->endpoint.port == m->resp.port && strcmp(r->endpoint.host, m->resp.host) == 0) {
            m->attempt = r;
        }
    }
}

/* --- Groups */

const struct replica *group_replica(const struct group *g, const struct member *m)
{
    for (uint32_t i = 0; i < g->n_replicas; i++) {
        if (g->replicas[i].node == m) {
            return &g->replicas[i];
        }
    }
    return NULL;
}

uint32_t view_quorum(const struct view *view, const struct group *g)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < g->n_replicas; i++) {
        voters += g->replicas[i].voter;
    }
    if (voters == 0) {
        return 0;
    }
    return view->pbft ? voters - (voters - 1) / 3 : voters / 2 + 1;
}

bool view_has_quorum_up(const struct view *view, const struct group *g)
{
    uint32_t up = 0, quorum = view_quorum(view, g);
    for (uint32_t i = 0; i < g->n_replicas; i++) {
        up += g->replicas[i].voter && g->replicas[i].node->state == NODE_UP;
    }
    return up >= quorum;
}

bool view_is_detached(const struct view *view, const struct group *g, const struct member *m)
{
    return view_link(view, g->leader, m) == LINK_DOWN ||
           (m->report != NULL &&
            (!field_is(m->rows[g->id], "leader", g->leader->id) || field_is(m->rows[g->id], "role", "LOST")));
}

static void read_replicas(struct view *view, struct group *g, const struct member *from)
{
    slice_t list = resp_map_bytes(from->rows[g->id], "replicas"), row;
    g->worst_lag = g->by_leader ? 0 : VIEW_UNKNOWN;
    for (struct reader rows = rows_of(list); g->n_replicas < REPLICAS_MAX && next_row(&rows, &row);) {
        struct replica r = {.node = intern_node(view, resp_field_text(row, "id")), .lag = VIEW_UNKNOWN};
        uint64_t match = r.node == from ? g->commit : field_number(row, "match");
        if (r.node == NULL) {
            continue;
        }
        /* A leader starts with a match index of 0 for each follower, until that follower replies. */
        if (g->by_leader && (match > 0 || view_link(view, from, r.node) == LINK_UP)) {
            r.lag = g->commit > match ? g->commit - match : 0;
        }
        r.voter = field_is(row, "kind", "voter");
        r.behind = r.lag > LAG_MAX || field_is(row, "state", "snapshot") || field_is(row, "state", "readback") ||
                   field_is(row, "state", "LOST");
        g->worst_lag = r.lag > g->worst_lag ? r.lag : g->worst_lag;
        g->replicas[g->n_replicas++] = r;
    }
}

static void read_tolerance(struct group *g, slice_t row)
{
    slice_t map = SLICE_NONE;
    struct resp_value nodes;
    g->has_tolerance = resp_map_value(row, "survives", &map) && resp_map_get(map, "nodes", &nodes);
    if (g->has_tolerance) {
        g->tolerance = (struct tolerance){(uint32_t)field_number(map, "nodes"), (uint32_t)field_number(map, "zones")};
        g->expected = (struct tolerance){(uint32_t)field_number(map, "expected_nodes"),
                                         (uint32_t)field_number(map, "expected_zones")};
    }
}

/* Clears g->leader, and says why, unless the leader confirms its role or cannot be asked, and has a quorum. */
static void verify_leader(const struct view *view, struct group *g)
{
    uint32_t following = 0, quorum = view_quorum(view, g);
    const struct member *leader = g->leader;
    for (uint32_t i = 0; i < g->n_replicas; i++) {
        const struct member *m = g->replicas[i].node;
        following += g->replicas[i].voter && m->state != NODE_DOWN && !view_is_detached(view, g, m);
    }
    if (leader->state == NODE_DOWN) {
        snprintf(g->why, sizeof g->why, "%s is down", leader->id);
    } else if (g->by_replica && following < quorum) {
        snprintf(g->why, sizeof g->why, "%s has only %u of the %u votes that it needs", leader->id, following, quorum);
    } else if (!g->by_leader && leader->report != NULL) {
        snprintf(g->why, sizeof g->why, "%s does not lead it any more", leader->id);
    } else if (g->by_replica) {
        return;
    }
    g->leader = NULL;
    g->by_leader = false;
    g->worst_lag = VIEW_UNKNOWN;
}

/* Returns the group as node `from` describes it. */
static struct group read_group(struct view *view, uint32_t id, const struct member *from)
{
    slice_t row = from->rows[id];
    struct group g = {.id = id, .term = field_number(row, "term"), .commit = VIEW_UNKNOWN, .applied = VIEW_UNKNOWN};
    g.by_leader = field_is(row, "role", "LEADER") || field_is(row, "role", "PRIMARY");
    g.by_replica = g.by_leader || (!from->removed && !field_is(row, "role", "NONE"));
    if (g.by_replica) {
        g.commit = field_number(row, "commit_index");
        g.applied = field_number(row, "applied_index");
    }
    copy_text(resp_field_text(row, "why_no_leader"), g.why, sizeof g.why);
    copy_text(resp_field_text(row, "serves"), g.serves, sizeof g.serves);
    read_replicas(view, &g, from);
    read_tolerance(&g, row);
    struct resp_value flag;
    g.needs_removed_voter = resp_map_get(row, "needs_removed_voter", &flag) && flag.num != 0;
    g.leader = intern_node(view, resp_field_text(row, "leader"));
    if (g.leader != NULL) {
        verify_leader(view, &g);
    }
    return g;
}

static bool is_better(const struct group *a, const struct group *b)
{
    int rank_a = a->by_leader + (a->leader != NULL) + a->by_replica;
    int rank_b = b->by_leader + (b->leader != NULL) + b->by_replica;
    return rank_a != rank_b ? rank_a > rank_b : a->term > b->term;
}

static void merge_group(struct view *view, uint32_t id)
{
    struct group *g = &view->groups[id];
    bool found = false, all_asked = true;
    *g = (struct group){
        .id = id, .term = VIEW_UNKNOWN, .commit = VIEW_UNKNOWN, .applied = VIEW_UNKNOWN, .worst_lag = VIEW_UNKNOWN};
    for (const struct member *m = view->nodes; m < view->nodes + view->n_nodes; m++) {
        all_asked &= m->report != NULL || m->state != NODE_UP;
        if (m->report != NULL && m->rows[id].len > 0) {
            struct group told = read_group(view, id, m);
            if (!found || is_better(&told, g)) {
                *g = told;
            }
            found = true;
        }
    }
    g->unknown = !g->by_replica && !all_asked && view_has_quorum_up(view, g);
    for (uint32_t i = 0; i < g->n_replicas; i++) {
        g->replicas[i].node->replicas++;
    }
    if (g->leader != NULL) {
        g->leader->leads++;
        view->n_led++;
    }
    view->worst_lag = g->worst_lag > view->worst_lag ? g->worst_lag : view->worst_lag;
}

/* --- The view */

static bool belongs_to(const struct node_report *r, slice_t cluster_id)
{
    slice_t id = node_report_info(r, "cluster_id");
    return r->answered && (id.len == 0 || slice_eq(id, cluster_id));
}

/* Returns the report with the latest member list, which is that of the node that has applied most of group 0. */
static const struct node_report *latest_report(const struct node_report *reports, uint32_t n, slice_t cluster_id)
{
    const struct node_report *latest = NULL;
    uint64_t latest_index = 0;
    for (const struct node_report *r = reports; r < reports + n; r++) {
        slice_t row;
        struct reader rows = rows_of(buf_slice(&r->groups));
        if (belongs_to(r, cluster_id) && next_row(&rows, &row) &&
            (latest == NULL || field_number(row, "applied_index") > latest_index)) {
            latest = r;
            latest_index = field_number(row, "applied_index");
        }
    }
    return latest;
}

static void read_nodes(struct view *view, const struct node_report *reports, uint32_t n)
{
    for (struct member *m = view->nodes; m < view->nodes + view->n_nodes; m++) {
        if (m->report != NULL) {
            read_removed(view, m);
        }
    }
    for (struct member *m = view->nodes; m < view->nodes + view->n_nodes; m++) {
        if (m->report != NULL) {
            read_links(view, m);
        }
    }
    for (struct member *m = view->nodes; m < view->nodes + view->n_nodes; m++) {
        find_attempt(m, reports, n);
    }
    for (struct member *m = view->nodes; m < view->nodes + view->n_nodes; m++) {
        m->state = node_state_of(view, m);
        m->silent_ms = m->report != NULL && m->state == NODE_UP ? 0 : m->silent_ms;
        view->n_up += !m->removed && m->state == NODE_UP;
    }
}

bool view_build(struct view *view, const struct node_report *reports, uint32_t n)
{
    slice_t cluster_id = SLICE_NONE, row;
    view_clear(view);
    for (uint32_t i = 0; i < n && cluster_id.len == 0; i++) {
        cluster_id = node_report_info(&reports[i], "cluster_id");
    }
    const struct node_report *latest = latest_report(reports, n, cluster_id);
    if (latest == NULL) {
        return false;
    }
    for (struct reader rows = rows_of(buf_slice(&latest->groups));
         view->n_groups < GROUPS_MAX && next_row(&rows, &row);) {
        view->n_groups++;
    }
    view->groups = xcalloc(view->n_groups, sizeof *view->groups);
    read_member_list(view, latest);
    for (uint32_t i = 0; i < n; i++) {
        if (belongs_to(&reports[i], cluster_id)) {
            attach_report(view, &reports[i]);
        }
    }
    read_nodes(view, reports, n);
    for (uint32_t i = 0; i < view->n_groups; i++) {
        merge_group(view, i);
    }
    return true;
}

void view_clear(struct view *view)
{
    for (uint32_t i = 0; i < view->n_nodes; i++) {
        free(view->nodes[i].rows);
    }
    free(view->groups);
    memset(view, 0, sizeof *view);
}
