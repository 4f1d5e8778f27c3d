/* Moves restored state to a node with more groups (reshard.h). Each new group has one parent, whose log index, clocks
 * and cluster version it inherits, so deadlines, versions and tokens keep their meaning without conversion. */
#include "nodes/base_node/recovery/reshard.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

enum { PIECE_BYTES = 256 * 1024 };

/* --- Settings */

static bool layout_of(const struct node_options *o, struct service_layout *out)
{
    return layout_parse(layout_find_line(slice_str(o->creation_settings)), o->groups, out);
}

static bool has_prefix(const char *line, const char *prefix)
{
    return strncmp(line, prefix, strlen(prefix)) == 0;
}

/* Appends the old settings, with another number of groups and another layout. */
static void put_settings(const char *old, uint32_t groups, const struct service_layout *layout, struct buf *out)
{
    const char *old_layout = (const char *)layout_find_line(slice_str(old)).ptr;
    for (size_t len; *old != '\0'; old += len + (old[len] == '\n')) {
        len = strcspn(old, "\n");
        if (has_prefix(old, "GROUPS=")) {
            buf_printf(out, "GROUPS=%u\n", groups);
        } else if (!has_prefix(old, "KEYSPACE=") && old != old_layout) {
            buf_printf(out, "%.*s\n", (int)len, old);
        }
    }
    layout_format(layout, out);
}

bool reshard_settings(const struct node_options *old, uint32_t shards, struct buf *settings, struct buf *error)
{
    struct service_layout layout;
    struct shard_map *map = &layout.splits;
    bool is_known = layout_of(old, &layout);
    if (map->n_splits == 0) {
        map->shards[0] = old->keyspace == KEYSPACE_SINGLE ? 1 : old->groups;
    }
    uint32_t now = map->shards[map->n_splits], most = (NODE_GROUPS_MAX - old->groups + now) / now * now;
    if (consensus_is_bft(old->protocol)) {
        buf_append_str(error, "a PBFT cluster cannot be resharded, because it has only one group: leave out --shards");
    } else if (!is_known) {
        buf_append_str(error, "the cluster has a layout that this release does not support: use a newer one");
    } else if (layout.n_classes > 0) {
        buf_append_str(error, "this cluster cannot be resharded, because NODE_TYPE has fixed the groups of each "
                              "service: leave out --shards, or copy the keys to a new cluster with `synaxis import`");
    } else if (shards > most) {
        buf_printf(error, "--shards can be at most %u here, because a cluster has at most %d groups", most,
                   NODE_GROUPS_MAX);
    } else if (shards < now || shards % now != 0) {
        buf_printf(error,
                   "database 0 has %u shards, which can only be split into equal parts, and never merged: --shards "
                   "must be a multiple of %u",
                   now, now);
    } else if (shards == now) {
        buf_append_str(settings, old->creation_settings);
        return true;
    } else {
        map->shards[++map->n_splits] = shards;
        put_settings(old->creation_settings, old->groups + shards - now, &layout, settings);
        return true;
    }
    return false;
}

uint32_t reshard_parent(const struct node_options *resharded, uint32_t group)
{
    struct service_layout layout;
    bool is_resharded = layout_of(resharded, &layout) && layout.splits.n_splits > 0;
    syn_assert(is_resharded);
    return shard_map_ancestor(&layout.splits, group, layout.splits.n_splits - 1);
}

/* --- State */

void split_fail(struct group_split *s, enum store_status status, const char *why)
{
    if (s->status == STORE_OK) {
        s->status = status;
        buf_printf(s->error, "group %u cannot be split: %s", s->parent->id, why);
    }
}

/* Completing one write may queue another, so the list can grow during the loop. */
static void write_messages(struct group_split *s, struct node *n)
{
    for (uint32_t i = 0; i < n->fx->count && s->status == STORE_OK; i++) {
        const struct effect *e = &n->fx->items[i];
        if (e->type != EF_BACKLOG_WRITE) {
            continue;
        }
        enum store_status st = store_backlog_write(s->store, e->group, e->index, e->offset, buf_slice(&e->data));
        struct event ev = {.type = EV_BACKLOG_WRITTEN, .index = e->index, .offset = e->offset, .ok = true};
        if (st == STORE_OK) {
            queue_on_disk(n, &n->groups[e->group], &ev);
        } else {
            split_fail(s, st, store_error(s->store, STORE_UPKEEP));
        }
    }
    effects_clear(n->fx);
}

void split_write_messages(struct group_split *s)
{
    write_messages(s, s->old);
    write_messages(s, s->n);
}

bool split_copy_machine(struct group_split *s, struct node_group *child, uint8_t service)
{
    const struct machine_ops *ops = service_by_id(service)->machine;
    void *from = s->parent->machine[service], *to = child->machine[service];
    struct buf bytes = {0}, files = {0};
    ops->snapshot_begin(from, &bytes, &files);
    split_write_messages(s);
    struct reader head = reader_of(buf_slice(&bytes));
    bool ok = true;
    for (uint32_t part = 0; part < ops->n_head_parts && ok; part++) {
        ok = ops->restore_head(to, part, reader_bytes(&head));
    }
    for (bool is_last = false; !is_last;) {
        uint8_t id = 0;
        buf_clear(&bytes);
        is_last = ops->snapshot_step(from, PIECE_BYTES, &bytes, &id);
        ok = ok && (bytes.len == 0 || ops->restore_piece(to, id, buf_slice(&bytes)));
    }
    if (!ok || !ops->restore_end(to)) {
        split_fail(s, STORE_CORRUPT, "its data is malformed");
    }
    buf_fini(&bytes);
    buf_fini(&files);
    return s->status == STORE_OK;
}

static void add_child(struct group_split *s, struct node_group *child)
{
    const struct node_group *parent = s->parent;
    syn_assert(parent->hosted && !child->hosted);
    child->hosted = true;
    child->recover = parent->recover;
    child->applied = parent->applied;
    child->applied_term = parent->applied_term;
    child->applied_time = child->last_time = parent->applied_time;
    group_host_machines(s->n, child);
    cluster_version_advance(s->n, child, parent->cluster_version, parent->applied_time);
    s->children[s->n_children++] = child;
}

static void split_group(struct group_split *s)
{
    services_each (service) {
        if (s->status == STORE_OK && (*service)->split != NULL) {
            (*service)->split(s);
        } else if (s->status == STORE_OK && s->children[0]->id == s->parent->id) {
            split_copy_machine(s, s->children[0], (*service)->id);
        }
    }
    for (uint32_t i = 0; i < s->n_children; i++) {
        group_clock_set(s->children[i], &s->parent->clock);
    }
}

enum store_status node_reshard(struct node *old, struct node *n, const bool *wanted, struct store *store,
                               struct buf *error)
{
    struct node_group *children[NODE_GROUPS_MAX];
    struct group_split s = {.old = old, .n = n, .children = children, .store = store, .error = error};
    const struct shard_map *map = &n->layout.splits;
    struct effects old_fx = {0}, fx = {0};
    old->fx = &old_fx;
    n->fx = &fx;
    n->processors = old->processors;
    n->acl_version = old->acl_version;
    for (uint32_t parent = 0; parent < old->opt.groups && s.status == STORE_OK; parent++) {
        s.parent = &old->groups[parent];
        s.n_children = 0;
        for (uint32_t i = 0; i < n->opt.groups; i++) {
            if (wanted[i] && shard_map_ancestor(map, i, map->n_splits - 1) == parent) {
                add_child(&s, &n->groups[i]);
            }
        }
        if (s.n_children > 0) {
            split_group(&s);
        }
    }
    old->fx = n->fx = NULL;
    effects_fini(&old_fx);
    effects_fini(&fx);
    return s.status;
}
