/* Tells how many failures the cluster survives, now and after the removal of a member (verdict.h). */
#include "cli/cluster/verdict.h"

#include <string.h>

static struct tolerance lowest(struct tolerance a, struct tolerance b)
{
    return (struct tolerance){a.nodes < b.nodes ? a.nodes : b.nodes, a.zones < b.zones ? a.zones : b.zones};
}

bool view_tolerance(const struct view *view, struct tolerance *out)
{
    bool known = true;
    *out = (struct tolerance){UINT32_MAX, UINT32_MAX};
    for (const struct group *g = view->groups; g < view->groups + view->n_groups; g++) {
        if (g->leader == NULL && !g->unknown) {
            *out = (struct tolerance){0, 0};
            return true;
        }
        known &= g->by_leader && g->has_tolerance;
        *out = lowest(*out, g->tolerance);
    }
    return known && view->n_groups > 0;
}

bool describe_lost_redundancy(const struct view *view, struct buf *out)
{
    const struct group *worst = NULL;
    uint32_t count = 0;
    for (const struct group *g = view->groups; g < view->groups + view->n_groups; g++) {
        if (g->by_leader && g->has_tolerance &&
            (g->tolerance.nodes < g->expected.nodes || g->tolerance.zones < g->expected.zones)) {
            worst = worst == NULL || g->tolerance.nodes < worst->tolerance.nodes ? g : worst;
            count++;
        }
    }
    if (worst != NULL) {
        buf_printf(out, "%u of %u groups have lost redundancy: group %u survives ", count, view->n_groups, worst->id);
        tolerance_describe(worst->tolerance, view->zoned, out);
        buf_append_str(out, " instead of ");
        tolerance_describe(worst->expected, view->zoned, out);
    }
    return worst != NULL;
}

/* Returns true if the member runs all services of the group. Both are lists of names, separated by commas. */
static bool can_host(const struct view *view, const struct member *m, const struct group *g)
{
    for (const char *name = g->serves; view->typed && *name != '\0'; name += *name == ',') {
        size_t len = strcspn(name, ",");
        if (memmem(m->type, strlen(m->type), name, len) == NULL) {
            return false;
        }
        name += len;
    }
    return true;
}

/* What a group or a cluster has once its replicas have moved, and all members are up. */
struct outlook {
    struct tolerance tolerance;
    uint32_t copies;
};

/* Returns the group's outlook without the member `gone`, which may be NULL. */
static struct outlook outlook_of(const struct view *view, const struct group *g, const struct member *gone)
{
    const char *zones[ENDPOINTS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < view->n_members && i < ENDPOINTS_MAX; i++) {
        const struct member *m = &view->nodes[i];
        if (m != gone && can_host(view, m, g)) {
            zones[count++] = m->zone;
        }
    }
    uint32_t copies = g->n_replicas < count ? g->n_replicas : count;
    return (struct outlook){tolerance_if_spread(zones, count, copies), copies};
}

bool describe_removal_risk(const struct view *view, const struct member *m, struct buf *out)
{
    struct outlook before = {{UINT32_MAX, UINT32_MAX}, UINT32_MAX}, after = before;
    for (const struct group *g = view->groups; g < view->groups + view->n_groups; g++) {
        struct outlook with = outlook_of(view, g, NULL), without = outlook_of(view, g, m);
        /* The cluster refuses a removal that would leave no copy. */
        bool weaker = without.tolerance.nodes < with.tolerance.nodes ||
                      without.tolerance.zones < with.tolerance.zones || (without.copies == 1 && with.copies > 1);
        if (weaker && without.copies > 0) {
            before.tolerance = lowest(before.tolerance, with.tolerance);
            after.tolerance = lowest(after.tolerance, without.tolerance);
            after.copies = without.copies < after.copies ? without.copies : after.copies;
        }
    }
    if (after.copies == UINT32_MAX) {
        return false;
    }
    buf_printf(out, "removing %s reduces redundancy: ", m->id);
    if (after.copies == 1) {
        buf_append_str(out, "only one copy of the data will remain, so the cluster will survive no node failure");
    } else {
        buf_append_str(out, "the cluster will survive ");
        tolerance_describe(after.tolerance, view->zoned, out);
        buf_append_str(out, " instead of ");
        tolerance_describe(before.tolerance, view->zoned, out);
    }
    buf_append_str(out, ". Add another node to restore it");
    return true;
}
