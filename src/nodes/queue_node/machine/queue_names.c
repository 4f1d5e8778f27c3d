/* Indexes a group's topics by name, for scripts. After a topic is deleted and created again, the group may briefly have
 * both, and may learn of them in either order. The name refers to the newest one. */
#include "nodes/queue_node/machine/queue_internal.h"

#include "utils/hash.h"

static bool is_named(const struct map_node *n, const void *name)
{
    return slice_eq(topic_name(CONTAINER_OF(n, struct topic, by_any_name)), *(const slice_t *)name);
}

static struct topic *named(const struct queue_sm *sm, slice_t name)
{
    struct map_node *n = map_find((struct map *)&sm->names, hash_bytes(sm->opt.hash_key, name), &name, is_named);
    return n != NULL ? CONTAINER_OF(n, struct topic, by_any_name) : NULL;
}

static void put_first(struct queue_sm *sm, struct topic *t)
{
    map_insert(&sm->names, &t->by_any_name, hash_bytes(sm->opt.hash_key, topic_name(t)));
}

/* A stream that is attached to a key is found through that key instead. */
void queue_names_add(struct queue_sm *sm, struct topic *t)
{
    if (t->version == STREAM_ATTACHED) {
        return;
    }
    sm->n_unattached_elsewhere += topic_is_keyed(t) && database_of(topic_name(t)) != 0;
    struct topic *other = named(sm, topic_name(t));
    if (other == NULL || other->id < t->id) {
        if (other != NULL) {
            map_remove(&sm->names, &other->by_any_name);
        }
        t->older = other;
        put_first(sm, t);
        return;
    }
    while (other->older != NULL && other->older->id > t->id) {
        other = other->older;
    }
    t->older = other->older;
    other->older = t;
}

void queue_names_leave(struct queue_sm *sm, struct topic *t)
{
    if (t->version == STREAM_ATTACHED) {
        return;
    }
    sm->n_unattached_elsewhere -= topic_is_keyed(t) && database_of(topic_name(t)) != 0;
    struct topic *at = named(sm, topic_name(t));
    if (at == t) {
        map_remove(&sm->names, &t->by_any_name);
        if (t->older != NULL) {
            put_first(sm, t->older);
        }
        return;
    }
    while (at->older != t) {
        at = at->older;
    }
    at->older = t->older;
}

/* By its version: the id of one that was renamed says nothing of its age. */
const struct topic *queue_newest_named(const struct queue_sm *sm, slice_t name)
{
    const struct topic *newest = NULL;
    for (const struct topic *t = named(sm, name); t != NULL; t = t->older) {
        newest = !topic_is_flushed(sm, t) && (newest == NULL || t->version > newest->version) ? t : newest;
    }
    return newest;
}

const struct topic *queue_topic_named(const struct queue_sm *sm, slice_t name)
{
    uint64_t root = sm->key_streams && sm->opt.key_stream != NULL ? sm->opt.key_stream(sm->opt.lock_arg, name) : 0;
    return root != 0 ? topic_find_root(sm, root) : queue_newest_named(sm, name);
}

uint64_t queue_topic_id(const struct topic *t)
{
    return t->id;
}

uint32_t queue_topic_partitions(const struct topic *t)
{
    return t->config.partitions;
}

uint32_t queue_topic_part_here(const struct topic *t, uint64_t any)
{
    return t->n_parts > 0 ? t->parts[any % t->n_parts]->number : 0;
}
