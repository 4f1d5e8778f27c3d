/* Removes what a child group does not own from its copy of the parent's locks (lock_sm_split.h). */
#include "nodes/lock_manager/machine/lock_sm_split.h"

#include "nodes/lock_manager/machine/lock_internal.h"

/* Another machine may be restoring the session's other groups, so it is attached to all their children. */
static void attach_to_children(struct session *s, const struct shard_map *map, uint32_t groups)
{
    uint32_t attached = s->n_groups;
    for (uint32_t child = 1; child < groups; child++) {
        uint32_t parent = shard_map_ancestor(map, child, map->n_splits - 1);
        bool was_used = parent == 0 && s->n_holders > 0;
        for (uint32_t i = 0; i < attached && !was_used; i++) {
            was_used = s->groups[i] == parent;
        }
        if (was_used) {
            session_attach(s, child);
        }
    }
}

/* Only group 0 expires sessions. A session without locks is adopted again when it next needs this group. */
static void keep_as_adopted(struct lock_sm *sm, struct session *s)
{
    due_clear(sm, &s->due);
    s->n_groups = 0;
    if (s->n_holders == 0) {
        session_end(sm, s);
    }
}

static void remove_foreign(struct lock_sm *sm, struct list *resources, resource_group_fn group_of, void *arg)
{
    list_each_safe (it, resources) {
        struct lock_view view;
        slice_t name = resource_name(resource_peek(CONTAINER_OF(it, struct snap_item, link), &view));
        if (group_of(arg, name) == sm->opt.group) {
            continue;
        }
        struct resource *r = resource_get(sm, name);
        list_each_safe (holder, &r->holders) {
            holder_free(sm, CONTAINER_OF(holder, struct holder, in_resource));
        }
        r->token = 0; /* A free resource without a token is forgotten. */
        regrant_mark(sm, r);
        regrant_all(sm);
    }
}

void lock_sm_keep_share(struct lock_sm *sm, const struct shard_map *map, uint32_t groups, resource_group_fn group_of,
                        void *arg)
{
    list_each_safe (it, &sm->waiters_all) {
        waiter_free(sm, CONTAINER_OF(it, struct waiter, all));
    }
    regrant_all(sm);
    if (sm->opt.group == 0) {
        list_each (it, &sm->sessions_all) {
            attach_to_children(CONTAINER_OF(it, struct session, all), map, groups);
        }
    }
    remove_foreign(sm, &sm->retained, group_of, arg);
    remove_foreign(sm, &sm->resources_all, group_of, arg);
    if (sm->opt.group != 0) {
        list_each_safe (it, &sm->sessions_all) {
            keep_as_adopted(sm, CONTAINER_OF(it, struct session, all));
        }
        list_each_safe (it, &sm->sessions_ended) {
            session_free(sm, CONTAINER_OF(it, struct session, all));
        }
    }
}
