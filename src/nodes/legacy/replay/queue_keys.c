/* Looks up, lists and counts streams as Redis keys without the command engine (docs/internals/queue.md, "Streams
 * without the engine"). Their deletion and expiry are decided in the topic directory (topics_keys.c).
 *
 * The tables here are derived from the topics, so they are not part of snapshots or digests. */
#include "nodes/queue_node/machine/queue_internal.h"

#include "nodes/legacy/replay/queue_keys.h"
#include "utils/hash.h"

static bool name_eq(const struct map_node *m, const void *key)
{
    return slice_eq(topic_name(CONTAINER_OF(m, struct topic, by_name)), *(const slice_t *)key);
}

static struct topic *stream_named(const struct queue_sm *sm, slice_t name)
{
    struct map_node *m =
        map_find((struct map *)&sm->streams_by_name, hash_bytes(sm->opt.hash_key, name), &name, name_eq);
    return m != NULL ? CONTAINER_OF(m, struct topic, by_name) : NULL;
}

/* A stream that was deleted may still be here when the next of its name comes: the newer one counts. */
void queue_keys_name(struct queue_sm *sm, struct topic *t)
{
    if (!t->config.stream || topic_is_keyed(t)) {
        return; /* Only streams are keys, even if an OPEN renames another kind of topic. */
    }
    struct topic *other = stream_named(sm, topic_name(t));
    if (other != NULL && other->version > t->version) {
        return;
    }
    if (other != NULL) {
        map_remove(&sm->streams_by_name, &other->by_name);
        other->is_named = false;
        queue_keys_count(sm, other);
        queue_keys_notify(sm, other);
    }
    map_insert(&sm->streams_by_name, &t->by_name, hash_bytes(sm->opt.hash_key, topic_name(t)));
    t->is_named = true;
    queue_keys_notify(sm, t);
}

void queue_keys_unname(struct queue_sm *sm, struct topic *t)
{
    if (t->is_named) {
        map_remove(&sm->streams_by_name, &t->by_name);
    }
    if (t->is_key) {
        sm->keys[database_of(topic_name(t))]--;
    }
    t->is_named = t->is_key = false;
    queue_keys_notify(sm, t);
}

uint64_t queue_sm_key_count(struct queue_sm *sm, uint32_t database)
{
    queue_sm_measure(sm);
    return sm->keys[database];
}

static struct stream_key key_of(const struct topic *t)
{
    return (struct stream_key){.id = t->id, .bytes = part_bytes(t->parts[0]), .name = topic_name(t)};
}

bool queue_sm_key(const struct queue_sm *sm, slice_t name, struct stream_key *out)
{
    const struct topic *t = stream_named(sm, name);
    if (t != NULL && t->n_parts > 0) {
        *out = key_of(t);
    }
    return t != NULL && stream_is_directory_key(t);
}

void queue_keys_check(const struct queue_sm *sm)
{
    uint64_t keys[DATABASES] = {0}, named = 0;
    list_each (it, (struct list *)&sm->streams) {
        const struct topic *t = CONTAINER_OF(it, struct topic, of_streams);
        syn_assert(t->config.stream && (stream_named(sm, topic_name(t)) == t) == t->is_named);
        syn_assert(t->n_parts == 0 || !list_empty(&t->parts[0]->changed) || t->is_key == stream_is_directory_key(t));
        named += t->is_named;
        keys[database_of(topic_name(t))] += t->is_key;
    }
    syn_assert(named == sm->streams_by_name.count && memcmp(keys, sm->keys, sizeof keys) == 0);
}

/* --- Adoption */

void queue_sm_put_directory_streams(const struct queue_sm *sm, uint32_t count, struct buf *out)
{
    uint64_t left = count < sm->n_directory_streams ? count : sm->n_directory_streams;
    for (const struct list *it = sm->streams.next; left > 0; it = it->next) {
        const struct topic *t = CONTAINER_OF(it, struct topic, of_streams);
        if (!topic_is_keyed(t)) {
            buf_put_u64(out, t->id);
            left--;
        }
    }
}

bool queue_sm_adopt_stream(struct queue_sm *sm, uint64_t id, uint64_t new_id, slice_t name)
{
    struct topic *t = topic_find_root(sm, id);
    if (t == NULL || !t->config.stream || topic_is_keyed(t)) {
        return false;
    }
    if (topic_root(new_id) != topic_root(id) || t->n_parts == 0 || topic_is_flushed(sm, t)) {
        topic_destroy(sm, t);
        return true;
    }
    queue_keys_unname(sm, t);
    sm->n_directory_streams--;
    stream_count_bytes(sm, t, &sm->stream_bytes, stream_counted_bytes(t));
    stream_set_identity(sm, t, new_id, name, STREAM_UNATTACHED);
    queue_snap_touch(sm, t->parts[0]);
    part_dirty(sm, t->parts[0]);
    return true;
}
