/* Raises old data to the floor version. */
#include "nodes/base_node/membership/version_floor.h"

#include "nodes/node_state.h"

bool floor_is_reached(const struct node *n)
{
    return n->cluster_version >= CLUSTER_VERSION_FLOOR;
}

bool floor_covers_replica(const struct node_group *g)
{
    return g->cluster_version >= CLUSTER_VERSION_FLOOR;
}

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

bool floor_may_be_raised(struct node *n, struct buf *why)
{
    uint32_t missing = 0;
    for (const struct node_member *m = n->opt.members; m < n->opt.members + n->opt.n_members; m++) {
        const struct node_peer *p = node_peer_of(n, m->id);
        bool is_present = p != NULL && peer_linked(p) && p->version_max >= CLUSTER_VERSION_FLOOR;
        if (m->id == n->opt.self || is_present || floor_skips_member(n, m->name)) {
            continue;
        }
        if (why != NULL) {
            buf_printf(why, "%s%s", missing > 0 ? ", " : "waiting for ", m->name);
        }
        missing++;
    }
    return missing == 0;
}
