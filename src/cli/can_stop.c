/* Implements `synaxis status --can-stop`. A node may be stopped if every group keeps a quorum of replicas that are up
 * and not lagging. If a group's leader cannot be queried, the state of its replicas is unknown and the verdict is
 * no. */
#include "cli/status.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { REASONS_MAX = 600 };

static bool is_up(struct view *view, const char *id)
{
    const struct member *m = view_member(view, id);
    return m != NULL && strcmp(m->state, "down") != 0;
}

static bool is_changing_view(struct view *view, const char *id)
{
    const struct member *m = view_member(view, id);
    return m != NULL && m->changing_view;
}

static bool counts_in_quorum(struct view *view, const struct replica *r)
{
    return r->voter && !r->behind && is_up(view, r->id) && !is_changing_view(view, r->id);
}

/* Appends to `reasons` why each of the group's other replicas does not count towards the quorum. A node is mentioned
 * only once, even if it is unavailable in several groups. */
static void append_reasons(struct view *view, const struct group *g, const struct member *stopping, struct buf *reasons)
{
    for (uint32_t i = 0; i < g->n_all; i++) {
        const struct replica *r = &g->all[i];
        char text[160];
        if (strcmp(r->id, stopping->id) == 0 || counts_in_quorum(view, r)) {
            continue;
        }
        if (!is_up(view, r->id)) {
            snprintf(text, sizeof text, "%s is down", r->id);
        } else if (is_changing_view(view, r->id)) {
            snprintf(text, sizeof text, "%s is waiting for a view change to finish", r->id);
        } else if (r->lag > 0) {
            snprintf(text, sizeof text, "%s is still catching up (group %" PRIu64 ": %" PRIu64 " entries)", r->id,
                     g->id, r->lag);
        } else {
            snprintf(text, sizeof text, "%s is still catching up (group %" PRIu64 ")", r->id, g->id);
        }
        size_t name = strlen(r->id) + sizeof " is" - 1;
        if (reasons->len < REASONS_MAX &&
            (reasons->len == 0 || memmem(reasons->ptr, reasons->len, text, name) == NULL)) {
            buf_append_str(reasons, reasons->len > 0 ? ", " : "");
            buf_append_str(reasons, text);
        }
    }
}

/* Returns true if the group still has a quorum without the node `stopping`. */
static bool keeps_quorum(struct view *view, const struct group *g, const struct member *stopping)
{
    uint32_t voters = 0, remaining = 0;
    bool has_replica = false;
    for (uint32_t i = 0; i < g->n_all; i++) {
        const struct replica *r = &g->all[i];
        bool leaving = strcmp(r->id, stopping->id) == 0;
        has_replica |= leaving;
        voters += r->voter;
        remaining += !leaving && counts_in_quorum(view, r);
    }
    uint32_t quorum = strcmp(g->role, "PRIMARY") == 0 ? voters - (voters - 1) / 3 : voters / 2 + 1;
    return !has_replica || (voters > 0 && remaining >= quorum);
}

bool can_stop(struct view *view, const struct member *m, struct buf *why)
{
    struct buf groups = {0}, reasons = {0};
    uint32_t lost = 0;
    if (strcmp(m->state, "down") == 0) {
        buf_printf(why, "yes: %s is already down\n", m->id);
        return true;
    }
    for (uint32_t i = 0; i < view->n_groups; i++) {
        const struct group *g = &view->groups[i];
        bool known = g->known && g->by_leader && g->leader[0] != '\0';
        if (known && keeps_quorum(view, g, m)) {
            continue;
        }
        if (lost++ < 16) {
            buf_printf(&groups, "%s%u", lost > 1 ? ", " : "", i);
        }
        if (known) {
            append_reasons(view, g, m, &reasons);
        } else if (reasons.len < REASONS_MAX) {
            buf_printf(&reasons, "%sgroup %u has no reachable leader", reasons.len > 0 ? ", " : "", i);
        }
    }
    if (lost == 0 && view->n_groups > 0) {
        buf_printf(why, "yes: all %u groups keep their majority without %s\n", view->n_groups, m->id);
    } else {
        buf_printf(why, "no: without %s %u of %u groups would have no majority (%.*s%s): %.*s\n", m->id, lost,
                   view->n_groups, (int)groups.len, (const char *)groups.ptr, lost > 16 ? ", ..." : "",
                   (int)reasons.len, reasons.len > 0 ? (const char *)reasons.ptr : "");
        if (reasons.len == 0) {
            why->len -= 3; /* There are no reasons to list, so this removes the trailing ": " and newline. */
            buf_append_str(why, ": there are too few nodes\n");
        }
    }
    buf_fini(&groups);
    buf_fini(&reasons);
    return lost == 0 && view->n_groups > 0;
}

bool is_leaving(const struct view *view, const char *id, struct buf *why)
{
    uint32_t groups = 0;
    for (uint32_t i = 0; i < view->n_groups; i++) {
        const struct group *g = &view->groups[i];
        bool has_replica = strcmp(g->leader, id) == 0;
        for (uint32_t j = 0; j < g->n_all; j++) {
            has_replica |= strcmp(g->all[j].id, id) == 0;
        }
        groups += has_replica;
    }
    if (groups > 0) {
        buf_printf(why,
                   "no: %s was removed, but still has a replica of %u of %u groups: wait until synaxis status shows no "
                   "replicas on it\n",
                   id, groups, view->n_groups);
    }
    return groups > 0;
}
