/* Judges the health of a cluster (verdict.h). It is OK only if every node answered and nothing is wrong. */
#include "cli/cluster/verdict.h"

#include "cli/cluster/archive_status.h"
#include "cli/node_release.h"
#include "utils/database.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

enum { PROBLEMS_SHOWN = 4, TOPIC_BYTES_SHOWN = 100 };

/* The problems found so far. Only the first PROBLEMS_SHOWN reach the summary, so that it stays one line. */
struct problems {
    struct buf shown, rest;
    uint32_t count;
    bool degraded, unknown;
};

/* Returns the buffer to which the next problem is appended. */
static struct buf *next_problem(struct problems *p, enum health health)
{
    struct buf *out = p->count++ < PROBLEMS_SHOWN ? &p->shown : &p->rest;
    p->degraded |= health == HEALTH_DEGRADED;
    p->unknown |= health == HEALTH_UNKNOWN;
    buf_append_str(out, "; ");
    return out;
}

static void describe_silence(const struct member *m, struct buf *out)
{
    slice_t word = m->attempt != NULL ? resp_error_word(buf_slice(&m->attempt->refusal)) : SLICE_NONE;
    if (word.len > 0 && resp_is_at_maxclients(buf_slice(&m->attempt->refusal))) {
        buf_printf(out, "%s has reached MAXCLIENTS and refuses new clients", m->id);
    } else if (word.len > 0 &&
               memmem(m->attempt->refusal.ptr, m->attempt->refusal.len, "ACL_FILE", strlen("ACL_FILE")) != NULL) {
        buf_printf(out, "%s refuses clients, because its ACL_FILE was neither loaded nor saved", m->id);
    } else if (word.len > 0) {
        bool denied = !resp_worth_retrying(buf_slice(&m->attempt->refusal));
        buf_printf(out, "%s %s", m->id, denied ? "refuses this user or password" : "cannot check logins at present");
    } else if (m->attempt != NULL && channel_is_tls_refusal(m->attempt->why)) {
        buf_printf(out, "%s cannot be queried at %s", m->id, m->attempt->why);
    } else if (m->resp.port != 0) {
        buf_printf(out, "%s does not answer at %s:%u (if it has another address here, add that to --nodes)", m->id,
                   m->resp.host, m->resp.port);
    } else {
        buf_printf(out, "the address of %s is not known (add it to --nodes)", m->id);
    }
}

static bool runs_old_release(const struct member *m)
{
    return m->attempt != NULL && m->attempt->is_too_old;
}

/* A reason that names a group only repeats that it has no leader. Any other may be the cause. */
bool node_names_cause(const struct member *m)
{
    return m->not_ready[0] != '\0' && strncmp(m->not_ready, "group ", strlen("group ")) != 0;
}

bool describe_node_problem(const struct member *m, struct buf *out)
{
    if (runs_old_release(m)) {
        buf_printf(out, "%s runs a release before " NODE_RELEASE_MIN ", and needs that release's synaxis", m->id);
    } else if (m->state == NODE_DOWN) {
        buf_printf(out, "%s is down", m->id);
    } else if (m->state == NODE_CUT_OFF) {
        buf_printf(out, "%s is cut off from the other nodes", m->id);
        if (node_names_cause(m)) {
            buf_printf(out, " (%s)", m->not_ready);
        }
    } else if (m->changing_view) {
        buf_printf(out, "%s waits for a view and does not vote", m->id);
    } else if (m->not_ready[0] != '\0' && !m->removed) {
        buf_printf(out, "%s is not ready (%s)", m->id, m->not_ready);
    } else if (m->report == NULL) {
        describe_silence(m, out);
    } else if (m->warning[0] != '\0') {
        buf_printf(out, "%s %s", m->id, m->warning);
    } else {
        return false;
    }
    return true;
}

static bool is_in_use(const struct member *m)
{
    return !m->removed || m->replicas > 0;
}

/* Adds the problems of the nodes that are up, or of the others. */
static void add_node_problems(const struct view *view, bool up, struct problems *p)
{
    struct buf text = {0};
    for (const struct member *m = view->nodes; m < view->nodes + view->n_nodes; m++) {
        buf_clear(&text);
        if (is_in_use(m) && (m->state == NODE_UP) == up && describe_node_problem(m, &text)) {
            buf_append_slice(next_problem(p, up && m->report == NULL ? HEALTH_UNKNOWN : HEALTH_DEGRADED),
                             buf_slice(&text));
        }
    }
    buf_fini(&text);
}

static void add_link_problems(const struct view *view, struct problems *p)
{
    const struct member *end = view->nodes + view->n_members;
    for (const struct member *a = view->nodes; a < end; a++) {
        for (const struct member *b = a + 1; b < end; b++) {
            if (a->state == NODE_UP && b->state == NODE_UP && view_link(view, a, b) == LINK_DOWN) {
                buf_printf(next_problem(p, HEALTH_DEGRADED), "%s and %s cannot reach each other", a->id, b->id);
            }
        }
    }
}

/* Adds the first problem that a replica on `m` has, for a node that has none as a whole. */
static void add_replica_problem(const struct view *view, const struct member *m, struct problems *p)
{
    for (const struct group *g = view->groups; g < view->groups + view->n_groups; g++) {
        const struct replica *r = group_replica(g, m);
        if (r == NULL || !g->by_leader) {
            continue;
        }
        if (r->voter && view_is_detached(view, g, m)) {
            buf_printf(next_problem(p, HEALTH_DEGRADED), "%s does not follow %s, the leader of group %u", m->id,
                       g->leader->id, g->id);
            return;
        }
        if (r->behind) {
            buf_printf(next_problem(p, HEALTH_DEGRADED), "%s is catching up in group %u", m->id, g->id);
            return;
        }
    }
}

static void add_archive_problems(const struct view *view, struct problems *p)
{
    slice_t line;
    for (uint32_t i = 0; (line = archive_status_line(view, i)).len > 0; i++) {
        slice_t id = info_field(line, "id="), state = info_field(line, "state=");
        if (!slice_eq(state, SLICE_LIT("ok"))) {
            buf_printf(next_problem(p, HEALTH_DEGRADED), "the archive %.*s is unhealthy (%.*s)", (int)id.len,
                       (const char *)id.ptr, (int)state.len, (const char *)state.ptr);
        }
    }
}

static void find_problems(const struct view *view, struct problems *p)
{
    add_node_problems(view, false, p);
    add_link_problems(view, p);
    add_node_problems(view, true, p);
    for (const struct member *m = view->nodes; m < view->nodes + view->n_nodes; m++) {
        if (m->removed && m->replicas > 0) {
            buf_printf(next_problem(p, HEALTH_OK), "%s was removed, and still has a replica of %u of %u groups", m->id,
                       m->replicas, view->n_groups);
        } else if (!m->removed && m->state == NODE_UP && m->not_ready[0] == '\0' && !m->changing_view) {
            add_replica_problem(view, m, p);
        }
    }
    /* A node that is down or behind already explains the loss. */
    struct buf text = {0};
    if (!p->degraded && describe_lost_redundancy(view, &text)) {
        buf_append_slice(next_problem(p, HEALTH_DEGRADED), buf_slice(&text));
    }
    buf_fini(&text);
    if (view->gateways.warning[0] != '\0') {
        buf_append_str(next_problem(p, HEALTH_DEGRADED), view->gateways.warning);
    }
    add_archive_problems(view, p);
}

/* Names a database if some node refuses it the resource, and returns true in that case. */
static bool add_full_database(const struct view *view, uint32_t database, const char *resource, struct buf *summary)
{
    char name[32];
    snprintf(name, sizeof name, "database%u_%s", database, resource);
    bool is_full = false, pauses_workers = false;
    slice_t topic = SLICE_NONE;
    for (const struct member *m = view->nodes; m < view->nodes + view->n_members; m++) {
        slice_t line = m->state == NODE_UP && m->report != NULL ? node_report_info(m->report, name) : SLICE_NONE;
        is_full |= slice_eq(info_field(line, "full="), SLICE_LIT("1"));
        pauses_workers |= info_field(line, "workers_paused=").len > 0;
        topic = topic.len > 0 ? topic : info_field(line, "largest_topic=");
    }
    if (is_full) {
        buf_printf(summary, "; database %u is full (%s%s", database, resource, topic.len > 0 ? ", largest topic " : "");
        for (size_t i = 0; i < topic.len && i < TOPIC_BYTES_SHOWN; i++) {
            buf_put_u8(summary, isgraph(topic.ptr[i]) ? topic.ptr[i] : '?');
        }
        buf_append_str(summary, topic.len > TOPIC_BYTES_SHOWN ? "...)" : ")");
        buf_append_str(summary, pauses_workers ? ", and its workers get no new jobs" : "");
    }
    return is_full;
}

/* An operator may keep the old version in order to be able to go back, so this is no problem of the cluster. */
static void add_pending_upgrade(const struct view *view, struct buf *summary)
{
    uint64_t current = 0, supported = view->nodes[0].newest_version;
    for (const struct member *m = view->nodes; m < view->nodes + view->n_members; m++) {
        supported = m->newest_version == supported ? supported : VIEW_UNKNOWN;
        current = m->cluster_version != VIEW_UNKNOWN && m->cluster_version > current ? m->cluster_version : current;
    }
    if (view->n_led > 0 && supported != VIEW_UNKNOWN && current != 0 && current < supported) {
        buf_printf(summary, "; cluster version %" PRIu64 " can be raised to %" PRIu64 " (synaxis cluster upgrade)",
                   current, supported);
    }
}

/* Returns true if the cluster is sealed. A node that is cut off may not know that a switch was abandoned. */
static bool add_switch(const struct view *view, struct buf *summary)
{
    for (const struct member *m = view->nodes; m < view->nodes + view->n_members; m++) {
        bool is_current = m->state == NODE_UP && m->report != NULL;
        slice_t state = is_current ? node_report_info(m->report, "switch_state") : SLICE_NONE;
        if (state.len > 0 && !slice_eq(state, SLICE_LIT("none"))) {
            buf_printf(summary, "; a switch refuses all clients (%.*s)", (int)state.len, (const char *)state.ptr);
            return true;
        }
    }
    return false;
}

enum health view_health(const struct view *view, struct buf *summary)
{
    struct problems p = {.unknown = view->worst_lag == VIEW_UNKNOWN};
    uint32_t unknown = 0;
    for (uint32_t i = 0; i < view->n_groups; i++) {
        unknown += view->groups[i].unknown;
    }
    find_problems(view, &p);
    buf_printf(summary, "%u of %u nodes up, %u of %u groups have a leader", view->n_up, view->n_members, view->n_led,
               view->n_groups);
    if (unknown > 0) {
        buf_printf(summary, " (%u unknown)", unknown);
    }
    if (view->worst_lag == VIEW_UNKNOWN) {
        buf_append_str(summary, ", largest lag unknown");
    } else {
        buf_printf(summary, ", largest lag %" PRIu64 " entries", view->worst_lag);
    }
    buf_append_slice(summary, buf_slice(&p.shown));
    if (p.count > PROBLEMS_SHOWN) {
        buf_printf(summary, "; and %u more", p.count - PROBLEMS_SHOWN);
    }
    static const char *const RESOURCES[] = {"keys", "queues", "locks", "disk"};
    for (uint32_t database = 0; database < DATABASES; database++) {
        for (size_t i = 0; i < sizeof RESOURCES / sizeof *RESOURCES; i++) {
            p.degraded |= add_full_database(view, database, RESOURCES[i], summary);
        }
    }
    bool is_sealed = add_switch(view, summary);
    add_pending_upgrade(view, summary);
    buf_fini(&p.shown);
    buf_fini(&p.rest);
    for (const struct member *m = view->nodes; m < view->nodes + view->n_members; m++) {
        if (runs_old_release(m) && view->n_led < view->n_groups) {
            return HEALTH_UNKNOWN; /* The nodes of that release may lead the groups. */
        }
    }
    if (is_sealed || view->n_led + unknown < view->n_groups) {
        return HEALTH_NOT_SERVING;
    }
    if (p.degraded && unknown == 0) { /* DEGRADED promises that every group serves. */
        return HEALTH_DEGRADED;
    }
    return p.unknown ? HEALTH_UNKNOWN : HEALTH_OK;
}
