/* Decides whether a node may be stopped (verdict.h). It may if every group keeps a quorum of replicas that are ready,
 * not lagging, and linked to each other. If a group's leader cannot be queried, the state of its replicas is unknown
 * and the verdict is no. */
#include "cli/cluster/verdict.h"

#include <inttypes.h>

enum { REASONS_MAX = 600, GROUPS_NAMED = 16 };

/* Why a node may not stop. A node is mentioned only once, even if it is unavailable in several groups. */
struct reasons {
    struct buf text;
    bool mentioned[VIEW_NODES_MAX];
};

/* Returns the buffer to which the next reason is appended, or NULL if it is to be left out. `m` may be NULL. */
static struct buf *next_reason(const struct view *view, struct reasons *reasons, const struct member *m)
{
    if (reasons->text.len >= REASONS_MAX || (m != NULL && reasons->mentioned[m - view->nodes])) {
        return NULL;
    }
    if (m != NULL) {
        reasons->mentioned[m - view->nodes] = true;
    }
    buf_append_str(&reasons->text, reasons->text.len > 0 ? ", " : "");
    return &reasons->text;
}

/* A node that does not answer may have frozen a moment ago, before its peers have given up their links to it. */
static bool is_available(const struct member *m)
{
    return m->state == NODE_UP && m->report != NULL && !m->changing_view && (m->removed || m->not_ready[0] == '\0');
}

static bool counts_in_quorum(const struct replica *r, const struct member *stopping)
{
    return r->node != stopping && r->voter && !r->behind && is_available(r->node);
}

static void describe_replica(const struct group *g, const struct replica *r, struct buf *out)
{
    if (r->node->changing_view && r->node->state == NODE_UP) {
        buf_printf(out, "%s is waiting for a view change to finish", r->node->id);
    } else if (!is_available(r->node)) {
        describe_node_problem(r->node, out);
    } else if (r->lag > 0 && r->lag != VIEW_UNKNOWN) {
        buf_printf(out, "%s is still catching up (group %u: %" PRIu64 " entries)", r->node->id, g->id, r->lag);
    } else {
        buf_printf(out, "%s is still catching up (group %u)", r->node->id, g->id);
    }
}

/* Adds why the group's other replicas do not make a quorum. */
static void add_replica_reasons(const struct view *view, const struct group *g, const struct member *stopping,
                                struct reasons *reasons)
{
    const struct replica *end = g->replicas + g->n_replicas;
    struct buf *out;
    for (const struct replica *r = g->replicas; r < end; r++) {
        if (!counts_in_quorum(r, stopping)) {
            if (r->node != stopping && (out = next_reason(view, reasons, r->node)) != NULL) {
                describe_replica(g, r, out);
            }
            continue;
        }
        for (const struct replica *other = r + 1; other < end; other++) {
            enum link_state link = view_link(view, r->node, other->node);
            if (link != LINK_UP && counts_in_quorum(other, stopping) &&
                (out = next_reason(view, reasons, r->node)) != NULL) {
                buf_printf(out, "%s and %s %s", r->node->id, other->node->id,
                           link == LINK_DOWN ? "cannot reach each other" : "are not linked yet");
            }
        }
    }
}

/* Describes a group whose leader did not answer. */
static void describe_unknown_group(const struct group *g, struct buf *out)
{
    if (g->leader == NULL || !describe_node_problem(g->leader, out)) {
        buf_printf(out, "group %u has no reachable leader", g->id);
    }
}

/* Returns true if the group still has a quorum without the node `stopping`. Raft needs one replica that is linked to a
 * quorum, to be the leader. Under PBFT each replica of the quorum needs that many links. */
static bool keeps_quorum(const struct view *view, const struct group *g, const struct member *stopping)
{
    const struct replica *end = g->replicas + g->n_replicas;
    uint32_t quorum = view_quorum(view, g), connected = 0;
    for (const struct replica *r = g->replicas; r < end; r++) {
        uint32_t links = 0;
        for (const struct replica *other = g->replicas; other < end; other++) {
            links += counts_in_quorum(other, stopping) && view_link(view, r->node, other->node) == LINK_UP;
        }
        connected += counts_in_quorum(r, stopping) && links >= quorum;
    }
    return group_replica(g, stopping) == NULL || (quorum > 0 && connected >= (view->pbft ? quorum : 1));
}

static bool all_groups_keep_quorum(const struct view *view, const struct member *m, struct buf *why)
{
    struct buf groups = {0}, *out;
    struct reasons reasons = {0};
    uint32_t lost = 0;
    for (const struct group *g = view->groups; g < view->groups + view->n_groups; g++) {
        if (g->by_leader && keeps_quorum(view, g, m)) {
            continue;
        }
        if (lost++ < GROUPS_NAMED) {
            buf_printf(&groups, "%s%u", lost > 1 ? ", " : "", g->id);
        }
        if (g->by_leader) {
            add_replica_reasons(view, g, m, &reasons);
        } else if ((out = next_reason(view, &reasons, g->leader)) != NULL) {
            describe_unknown_group(g, out);
        }
    }
    if (lost == 0) {
        buf_printf(why, "yes: all %u groups keep their majority without %s\n", view->n_groups, m->id);
    } else {
        slice_t text = reasons.text.len > 0 ? buf_slice(&reasons.text) : SLICE_LIT("there are too few nodes");
        buf_printf(why, "no: without %s %u of %u groups would have no majority (%.*s%s): %.*s\n", m->id, lost,
                   view->n_groups, (int)groups.len, (const char *)groups.ptr, lost > GROUPS_NAMED ? ", ..." : "",
                   (int)text.len, (const char *)text.ptr);
    }
    buf_fini(&groups);
    buf_fini(&reasons.text);
    return lost == 0;
}

/* A node that seems down may be serving on the other side of a partition. It is not if its host refuses connections,
 * or if each of its groups has a leader on this side. */
static bool is_certainly_out(const struct view *view, const struct member *m)
{
    bool led_here = true;
    for (const struct group *g = view->groups; g < view->groups + view->n_groups; g++) {
        led_here &= g->leader != NULL || group_replica(g, m) == NULL;
    }
    return led_here || (m->attempt != NULL && node_report_is_stopped(m->attempt));
}

bool has_left(struct view *view, const struct member *m, struct buf *why)
{
    /* A leader shows "?" for a replica on a former member whose name it has forgotten. */
    const struct member *nameless = view_node(view, "?");
    uint32_t replicas = m->replicas > 0 || nameless == NULL ? m->replicas : nameless->replicas;
    if (replicas > 0) {
        buf_printf(why, "%s was removed, but still has a replica of %u of %u groups", m->id, replicas, view->n_groups);
        return false;
    }
    for (const struct group *g = view->groups; g < view->groups + view->n_groups; g++) {
        if (!g->by_leader || !g->leader->same_members) {
            buf_printf(why, "%s was removed, but ", m->id);
            if (g->by_leader) {
                buf_printf(why, "%s has another member list", g->leader->id);
            } else {
                describe_unknown_group(g, why);
            }
            return false;
        }
        if (g->needs_removed_voter) {
            buf_printf(why, "%s was removed, but group %u has yet to confirm that", m->id, g->id);
            return false;
        }
    }
    return true;
}

static bool can_stop_removed(struct view *view, const struct member *m, struct buf *why)
{
    struct buf reason = {0};
    bool left = has_left(view, m, &reason);
    if (left) {
        buf_printf(why, "yes: %s is not a member, and no group has a replica on it\n", m->id);
    } else {
        buf_printf(why, "no: %.*s: wait with synaxis cluster remove %s --wait\n", (int)reason.len,
                   (const char *)reason.ptr, m->id);
    }
    buf_fini(&reason);
    return left;
}

bool can_stop(struct view *view, const struct member *m, struct buf *why)
{
    if (m->state == NODE_DOWN && (m->replicas > 0 || !m->removed) && is_certainly_out(view, m)) {
        buf_printf(why, "yes: %s is already down\n", m->id);
        return true;
    }
    if (m->removed) {
        return can_stop_removed(view, m, why);
    }
    if (m->state == NODE_DOWN) {
        buf_printf(why, "no: %s cannot be reached, but it may be serving on the other side of a network partition\n",
                   m->id);
        return false;
    }
    return all_groups_keep_quorum(view, m, why);
}
