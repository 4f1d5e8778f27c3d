/* Implements version_floor.h.
 *
 * Invariants under Raft:
 * - A node raises itself only while it is linked to all members that are not excused, and they run this release. An
 *   older release would exit on learning the version, and the previous one would adopt it without its operator.
 * - Until then the node stores nothing, so its former release still starts on its data directory.
 * - A group's leader is not ready until an entry of the floor version has been applied. */
#include "nodes/base_node/membership/version_floor.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/version_reports.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/mutant.h"

#include <stdio.h>

enum { REPEAT_INTERVAL_MS = 1000, WARN_INTERVAL_MS = 10000, NAMES_BYTES_MAX = 120 };
enum { STOPPED_MS = 3000 }; /* A refused member that has not connected again within this time has stopped. */
/* Healthy PBFT members have reported their versions this long after all have linked and this node has caught up. */
enum { REPORTED_MS = 3000 };

bool floor_is_reached(const struct node *n)
{
    return n->cluster_version >= CLUSTER_VERSION_FLOOR;
}

bool floor_covers_replica(const struct node_group *g)
{
    return g->cluster_version >= CLUSTER_VERSION_FLOOR;
}

bool floor_converts_replica(const struct node_group *g)
{
    return g->hosted && g->applied > 0 && (!floor_covers_replica(g) || streams_await_adoption(g));
}

bool floor_is_dormant(const struct node *n)
{
    return !floor_is_reached(n) && !n->opt.is_gateway && !consensus_is_bft(n->opt.protocol);
}

/* An empty node takes its version from the cluster that it joins or creates. */
static bool has_old_data(const struct node *n)
{
    return !n->bootstrap.started_empty || n->cluster_version > n->faults->first_version;
}

bool floor_preserves_directory(const struct node *n)
{
    /* An empty PBFT replica passes through the old versions while it fetches the state, and may store them. */
    return !floor_is_reached(n) && !n->opt.is_gateway &&
           (floor_is_dormant(n) ? has_old_data(n) : !n->bootstrap.started_empty);
}

/* The snapshot format of the first version is only read. */
bool floor_allows_snapshot(const struct node *n, const struct node_group *g)
{
    return g->cluster_version > CLUSTER_VERSION_FIRST && !floor_is_dormant(n);
}

/* --- The members */

bool floor_skips_member(const struct node *n, const char *name)
{
    const char *list = n->opt.upgrade_without;
    size_t len = strlen(name);
    for (const char *at = strstr(list, name); at != NULL; at = strstr(at + 1, name)) {
        if ((at == list || at[-1] == ',') && (at[len] == '\0' || at[len] == ',')) {
            return true;
        }
    }
    return false;
}

enum presence { MEMBER_PRESENT, MEMBER_OLDER, MEMBER_MISSING, MEMBER_EXCUSED };

/* A member that is seen to run an older release is not lost, whatever UPGRADE_WITHOUT says. */
static enum presence presence_of(struct node *n, const struct node_member *m)
{
    const struct node_peer *p = node_peer_of(n, m->id);
    if (m->id == n->opt.self || (p != NULL && peer_linked(p) && p->version_max > CLUSTER_VERSION_FLOOR)) {
        return MEMBER_PRESENT;
    }
    bool was_refused = p != NULL && p->runs_older_release && n->now_ms < p->exchange.paused_until_ms + STOPPED_MS;
    if (was_refused || (p != NULL && peer_linked(p))) {
        return MEMBER_OLDER;
    }
    return floor_skips_member(n, m->name) ? MEMBER_EXCUSED : MEMBER_MISSING;
}

static void append_name(char names[static NAMES_BYTES_MAX], const char *name)
{
    size_t len = strlen(names);
    snprintf(names + len, NAMES_BYTES_MAX - len, "%s%s", len > 0 ? ", " : "", name);
}

/* Returns the number of members with the given presence, and lists their names. */
static uint32_t list_members(struct node *n, enum presence presence, char names[static NAMES_BYTES_MAX])
{
    uint32_t count = 0;
    names[0] = '\0';
    for (const struct node_member *m = n->opt.members; m < n->opt.members + n->opt.n_members; m++) {
        if (presence_of(n, m) == presence) {
            append_name(names, m->name);
            count++;
        }
    }
    return count;
}

#define UPGRADE_FIRST "first upgrade the cluster to " FLOOR_RELEASE " and run its `synaxis cluster upgrade`"

/* Returns true, with the remedy in `why`, if members run a cluster that this node cannot join. */
static bool explain_older_members(struct node *n, struct buf *why)
{
    char names[NAMES_BYTES_MAX];
    if (list_members(n, MEMBER_OLDER, names) == 0) {
        return false;
    }
    buf_printf(why,
               "an older release runs on %s, below cluster version %u. Stop all nodes and start them with this "
               "release, or put this node's release back and " UPGRADE_FIRST,
               names, CLUSTER_VERSION_FLOOR);
    return true;
}

static bool explain_missing_members(struct node *n, struct buf *why)
{
    char names[NAMES_BYTES_MAX];
    if (list_members(n, MEMBER_MISSING, names) > 0) {
        buf_printf(why,
                   "the data has cluster version %u, and is raised to %u once all members run this release: start %s "
                   "with it, or name a member that is lost for good in UPGRADE_WITHOUT",
                   n->cluster_version, CLUSTER_VERSION_FLOOR, names);
    } else if (list_members(n, MEMBER_PRESENT, names) < members_quorum(n)) {
        list_members(n, MEMBER_EXCUSED, names);
        buf_printf(why,
                   "raising the data to cluster version %u needs %u members, in spite of UPGRADE_WITHOUT: start %s",
                   CLUSTER_VERSION_FLOOR, members_quorum(n), names);
    }
    return why->len > 0;
}

/* Under PBFT, a member that is linked but unwell or faulty also keeps the cluster below the floor. */
static void explain_missing_reports(const struct node *n, struct buf *why)
{
    char names[NAMES_BYTES_MAX] = "";
    for (const struct node_member *m = n->opt.members; m < n->opt.members + n->opt.n_members; m++) {
        if (version_reports_await_member(n, m)) {
            append_name(names, m->name);
        }
    }
    if (names[0] != '\0') {
        buf_printf(why,
                   "the data is raised to cluster version %u once all members have agreed, and still waits for %s: "
                   "see the log there, or name a faulty member in UPGRADE_WITHOUT",
                   CLUSTER_VERSION_FLOOR, names);
    }
}

bool floor_may_be_raised(struct node *n, struct buf *why)
{
    struct buf text = {0};
    bool may = !explain_older_members(n, &text) && !explain_missing_members(n, &text);
    if (why != NULL) {
        buf_append_slice(why, buf_slice(&text));
    }
    buf_fini(&text);
    return may;
}

/* --- The node */

const char *floor_problem(const struct node *n)
{
    if (floor_is_reached(n)) {
        return NULL;
    }
    if (n->opt.is_gateway && n->cluster_version > n->faults->first_version) {
        return "the cluster's version is too old for this gateway: " UPGRADE_FIRST;
    }
    return n->floor.problem[0] != '\0' ? n->floor.problem : NULL;
}

static void set_problem(struct node *n, slice_t text)
{
    struct version_floor *f = &n->floor;
    snprintf(f->problem, sizeof f->problem, "%.*s", (int)text.len, text.len > 0 ? (const char *)text.ptr : "");
    /* The first warning waits for the links, which take a moment after the start. */
    if (text.len > 0 && n->now_ms >= f->warn_ms && n->now_ms >= n->started_ms + REPEAT_INTERVAL_MS) {
        f->warn_ms = n->now_ms + WARN_INTERVAL_MS;
        node_log(n, LOG_WARN, ABOUT(VERSION), "not serving: %s", f->problem);
    }
}

static bool is_caught_up(const struct node_group *g)
{
    struct consensus_status st = {.catching_up = true};
    if (g->consensus != NULL) {
        consensus_status(g->consensus, &st);
    }
    return !st.catching_up;
}

static void wait_or_raise(struct node *n)
{
    struct buf why = {0};
    if (!has_old_data(n)) {
        explain_older_members(n, &why);
    } else if ((floor_may_be_raised(n, &why) || MUTANT("FLOOR_WAIT")) && floor_is_dormant(n)) {
        cluster_version_raise(n, CLUSTER_VERSION_FLOOR);
    }
    if (why.len > 0 || !is_caught_up(&n->groups[0])) {
        n->floor.report_ms = n->now_ms + REPORTED_MS;
    } else if (!n->bootstrap.started_empty && n->now_ms >= n->floor.report_ms) {
        explain_missing_reports(n, &why);
    }
    set_problem(n, buf_slice(&why));
    buf_fini(&why);
}

/* Newer versions count more memory for the same data, so the data is exempt from eviction as after a restore. */
void floor_on_reached(struct node *n)
{
    if (!n->bootstrap.started_empty && !n->opt.is_gateway && n->meta.restored.phase == RESTORE_OVER) {
        n->meta.restored.phase = RESTORE_SPREADING;
    }
    for (struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        if (g->consensus != NULL && !consensus_is_bft(n->opt.protocol)) {
            rejoin_update_vote(n, g);
            group_touch(n, g);
        }
    }
}

/* --- The groups */

bool floor_admits_leader(struct node *n, struct node_group *g)
{
    if (consensus_is_bft(n->opt.protocol)) {
        return floor_is_reached(n) && floor_covers_replica(g); /* The members' reports raise it (version_reports.h). */
    }
    if (floor_covers_replica(g) || MUTANT("FLOOR_ENTRY")) {
        return true;
    }
    struct consensus_status st;
    consensus_status(g->consensus, &st);
    if (st.last == g->applied) {
        cluster_version_propose(n, g, n->cluster_version);
    }
    return false;
}

/* A leader of the previous release leaves an idle group at its old version. A replica of such a group could not serve
 * reads, so it asks that leader for an entry. */
static void ask_leader_to_raise(struct node *n, const struct node_group *g)
{
    static const uint8_t op[] = {SERVICE_META, META_UPGRADE};
    struct node_peer *leader = g->hosted && !floor_covers_replica(g) ? node_peer_of(n, g->leader) : NULL;
    if (leader == NULL || !peer_linked(leader) || leader->version_max != CLUSTER_VERSION_FLOOR) {
        return;
    }
    struct consensus_status st;
    consensus_status(g->consensus, &st);
    if (!st.catching_up && st.last == g->applied) {
        struct peer_forward write = {.kind = FORWARD_WRITE, .group = g->id, .payload = slice_of(op, sizeof op)};
        links_send(n, leader, &(struct peer_msg){.kind = PEER_FORWARD, .u.forward = write});
    }
}

void floor_duty(struct node *n)
{
    if (!floor_is_reached(n)) {
        wait_or_raise(n);
    }
    if (n->now_ms < n->floor.repeat_ms || consensus_is_bft(n->opt.protocol)) {
        return;
    }
    n->floor.repeat_ms = n->now_ms + REPEAT_INTERVAL_MS;
    for (uint32_t i = 0; i < n->opt.groups && floor_is_reached(n); i++) {
        ask_leader_to_raise(n, &n->groups[i]);
    }
    /* A peer that has been raised answers with its own report, in case this node has missed it. */
    for (uint32_t i = 0; i < n->n_peers && !floor_is_reached(n); i++) {
        if (peer_linked(&n->peers[i])) {
            cluster_version_send(n, &n->peers[i]);
        }
    }
}
