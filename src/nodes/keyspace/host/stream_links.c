/* Implements stream_links.h. */
#include "nodes/keyspace/host/stream_links.h"

#include "nodes/cache_node/command_writes.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/replicated/engine/stream_key.h"
#include "nodes/service_calls.h"

void group_release_stream(void *group, uint8_t type, slice_t handle)
{
    const struct group_cache *q = group_cache(group);
    syn_assert(KEY_STRING + type == KEY_STREAM);
    settled_raise_barrier(group, q->applying->index); /* The stream's readers notice that it is gone. */
    queue_sm_drop_stream(queue_direct_begin(q->n, group, q->applying, false), stream_handle_root(handle));
    queue_direct_end(q->n, group, q->applying);
}

void group_release_streams(void *group)
{
    const struct group_cache *q = group_cache(group);
    if (queue_sm_has_key_streams(queue_machine(group)->sm)) {
        queue_sm_flush_streams(queue_direct_begin(q->n, group, q->applying, false));
        queue_direct_end(q->n, group, q->applying);
    }
}

uint64_t group_stream_bytes(void *group)
{
    return queue_machine(group) != NULL ? queue_sm_stream_bytes(queue_machine(group)->sm) : 0;
}

uint64_t group_database_stream_bytes(void *group, uint32_t database)
{
    return queue_machine(group) != NULL ? queue_sm_database_stream_bytes(queue_machine(group)->sm, database) : 0;
}

bool group_has_streams_without_keys(void *group)
{
    return queue_sm_has_streams_without_keys(queue_machine(group)->sm);
}

uint64_t group_stream_root(void *group, slice_t name)
{
    return stream_key_root(cache_machine(group), name, ((const struct node_group *)group)->applied_time);
}

bool group_stream_has_room(void *group, slice_t name, uint64_t bytes)
{
    return stream_has_room(cache_machine(group), name, bytes);
}

bool group_stream_has_free_room(void *group, slice_t name, uint64_t bytes)
{
    return stream_has_free_room(cache_machine(group), name, bytes);
}

bool stream_name_is_collection(const struct node_group *g, slice_t name)
{
    struct cache_item item;
    struct store_position position;
    cache_sm_read(cache_machine(g), name, g->applied_time, &item, &position);
    return item.exists && item.type != 0 && item.type != KEY_STREAM - KEY_STRING;
}

void stream_key_update(struct node *n, struct node_group *g, const struct applied_op *e, slice_t name, uint64_t ttl_ms)
{
    struct stream_key_update update;
    if (stream_key_prepare_update(cache_machine(g), queue_machine(g)->sm, name, e->time_ms, ttl_ms, &update)) {
        bool encloses = group_cache(g)->applying == NULL;
        if (encloses) {
            cache_commands_begin(g, e);
        }
        cache_sm_write(cache_machine(g), name, &update.item, NULL, STORE_UNBOUNDED);
        if (encloses) {
            cache_commands_end(n, g);
        }
    }
    /* A cached copy records only that the key exists, but CLIENT TRACKING relies on its invalidation. */
    cache_key_changed(n, g, name, e->index);
}
