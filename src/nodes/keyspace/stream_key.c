/* Connects keys of type stream with the queue machine of their group (stream_key.h). */
#include "nodes/keyspace/stream_key.h"

#include "nodes/base_node/replica/settled_index.h"
#include "nodes/cache_node/command_writes.h"
#include "nodes/keyspace/execution.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "utils/database.h"

enum {
    HANDLE_BYTES = sizeof(uint64_t), /* the root of the stream's ID */
    CREATE_WORK = 2000,
    COPY_OBJECT_WORK = 300, /* for each consumer group, consumer and pending message */
};

static uint64_t root_of(slice_t handle)
{
    return handle.len == HANDLE_BYTES ? le64_get(handle.ptr) : 0;
}

static struct queue_sm *sm_of(const struct node_group *g)
{
    return queue_machine(g)->sm;
}

static uint64_t topic_version(const struct queue_sm *sm, uint64_t topic)
{
    uint64_t version = 0;
    queue_sm_topic(sm, topic, NULL, NULL, &version);
    return version;
}

/* Returns the ID of the name's unattached stream, or 0 if it has none that was used. */
static uint64_t used_unattached(const struct queue_sm *sm, slice_t name)
{
    struct topic_config config;
    uint64_t id = queue_sm_topic_without_key(sm, name, &config);
    return topic_version(sm, id) == STREAM_UNATTACHED && queue_sm_stream_is_used(sm, id) ? id : 0;
}

/* --- Opening */

static bool find_stream(struct command_context *c, struct stream *s)
{
    struct topic_config config;
    s->sm = sm_of(c->run->g);
    if (s->key.type == KEY_STREAM) {
        s->topic = queue_sm_topic_now(s->sm, root_of(s->key.value));
        return s->topic != 0 ||
               command_error(c, "ERR", "the stream's data was lost when the cluster was restored: delete the key");
    }
    s->topic = queue_sm_topic_without_key(s->sm, s->key.name, &config);
    if (s->topic != 0 && config.stream && !queue_sm_stream_is_used(s->sm, s->topic)) {
        s->topic = 0;
    }
    return s->topic == 0 || config.partitions == 1 ||
           command_error(c, "WRONGTYPE",
                         "the topic has %u partitions, and stream commands need one: use the QUEUE.* commands",
                         config.partitions);
}

bool stream_open_read(struct command_context *c, slice_t name, struct stream *s)
{
    return key_open_read(c, name, KEY_STREAM, &s->key) && find_stream(c, s);
}

bool stream_open_write(struct command_context *c, slice_t name, struct stream *s)
{
    return key_open_write(c, name, KEY_STREAM, &s->key) && find_stream(c, s);
}

bool stream_may_take_name(struct command_context *c, slice_t name)
{
    struct topic_config config;
    if (database_name(name).len == 0) {
        return command_error(c, "ERR", "the name of a stream must not be empty: nothing was done");
    }
    return queue_sm_topic_without_key(sm_of(c->run->g), name, &config) == 0 || config.stream ||
           command_error(c, "ERR",
                         "the new name belongs to a topic, which a stream cannot replace: nothing was done. Delete the "
                         "topic with QUEUE.DELETE first");
}

bool stream_exists_without_key(struct command_context *c, slice_t name)
{
    return used_unattached(sm_of(c->run->g), name) != 0;
}

/* --- Changing */

/* Begins a change of the queue machine, which queue_direct_end() completes. */
static struct queue_sm *begin_change(struct command_context *c, bool report_keys)
{
    execution_use_service(c->run, SERVICE_QUEUE);
    return queue_direct_begin(c->run->n, c->run->g, c->run->entry, report_keys);
}

static void end_change(struct command_context *c)
{
    queue_direct_end(c->run->n, c->run->g, c->run->entry);
}

/* Makes `key` refer to a new, empty stream, and returns that stream's ID. Returns 0 with an error in the reply. */
static uint64_t create_stream(struct command_context *c, struct key *key)
{
    struct queue_sm *sm = sm_of(c->run->g);
    struct topic_config config;
    uint64_t unused = queue_sm_topic_without_key(sm, key->name, &config), id = queue_sm_next_stream_id(sm);
    bool reuses = unused != 0 && topic_version(sm, unused) == STREAM_UNATTACHED && !queue_sm_stream_is_used(sm, unused);
    uint8_t handle[HANDLE_BYTES];
    id = reuses ? unused : id;
    le64_put(handle, topic_root(id));
    struct key created = *key;
    created.type = KEY_STREAM;
    created.value = slice_of(handle, sizeof handle);
    created.large = false;
    created.grows = true;
    if (!command_charge(c, CREATE_WORK) || !key_modified(c, &created)) {
        return 0;
    }
    begin_change(c, false);
    if (reuses) {
        queue_sm_attach_stream(sm, id);
    } else {
        queue_sm_create_stream(sm, id, key->name);
    }
    end_change(c);
    /* The key's guard pointed into the record that has just been replaced. */
    return key_open_write(c, key->name, KEY_STREAM, key) ? id : 0;
}

bool stream_create(struct command_context *c, struct stream *s)
{
    s->topic = create_stream(c, &s->key);
    return s->topic != 0;
}

/* An unattached stream reports its change, so that it gets a key. */
void stream_apply(struct command_context *c, const struct stream *s, enum queue_op_kind kind, slice_t body,
                  struct buf *result)
{
    queue_sm_execute(begin_change(c, s->key.type == KEY_ABSENT), kind, c->wall_ms, body, result);
    end_change(c);
}

void stream_modified(struct command_context *c, struct stream *s)
{
    uint8_t handle[HANDLE_BYTES];
    struct key key = s->key;
    le64_put(handle, topic_root(s->topic));
    key.value = slice_of(handle, sizeof handle);
    if (key.type == KEY_STREAM) {
        key_modified(c, &key);
    }
}

/* --- Reading messages */

bool stream_is_small(const struct stream *s)
{
    return queue_sm_stream_is_small(s->sm, s->topic);
}

bool stream_message_at(struct command_context *c, const struct stream *s, uint64_t offset, struct stream_message *m)
{
    struct queue_message found;
    if ((c->run->entry != NULL && !stream_is_small(s)) ||
        queue_get_message(c->run->g, s->topic, 0, offset, &found) != QUEUE_LOG_OK) {
        return false;
    }
    *m = (struct stream_message){.id = found.id, .flags = found.flags, .body = found.body};
    return true;
}

/* --- The generic key commands */

static void release(struct node_group *g, slice_t handle)
{
    const struct group_cache *q = group_cache(g);
    settled_raise_barrier(g, q->applying->index); /* The stream's readers notice that it is gone. */
    queue_sm_drop_stream(queue_direct_begin(q->n, g, q->applying, false), root_of(handle));
    queue_direct_end(q->n, g, q->applying);
}

static void release_all(struct node_group *g)
{
    const struct group_cache *q = group_cache(g);
    if (queue_sm_has_key_streams(sm_of(g))) {
        queue_sm_flush_streams(queue_direct_begin(q->n, g, q->applying, false));
        queue_direct_end(q->n, g, q->applying);
    }
}

static uint64_t total_bytes(const struct node_group *g)
{
    return queue_machine(g) != NULL ? queue_sm_stream_bytes(sm_of(g)) : 0;
}

static uint64_t bytes(struct command_context *c, const struct key *key)
{
    const struct queue_sm *sm = sm_of(c->run->g);
    struct partition_info info = {0};
    queue_sm_partition(sm, queue_sm_topic_now(sm, root_of(key->value)), 0, &info);
    return STREAM_OVERHEAD_BYTES + info.bytes;
}

static void renamed(struct command_context *c, const struct key *key)
{
    queue_sm_rename_stream(begin_change(c, false), root_of(key->value), key->name);
    end_change(c);
}

static bool copy(struct command_context *c, const struct key *from, struct key *to)
{
    struct stream original = {.key = *from};
    if (!find_stream(c, &original) || !stream_may_take_name(c, to->name)) {
        return false;
    }
    if (!stream_is_small(&original)) {
        return command_error(c, "ERR",
                             "COPY supports only small streams, of up to %d KiB: read this one with XRANGE and write "
                             "its entries with XADD",
                             SMALL_STREAM_BYTES / 1024);
    }
    uint64_t work = SMALL_STREAM_BYTES + COPY_OBJECT_WORK * queue_sm_stream_objects(original.sm, original.topic);
    to->expire_ms = from->expire_ms;
    uint64_t id = command_charge(c, work) ? create_stream(c, to) : 0;
    if (id != 0) {
        queue_sm_copy_stream(begin_change(c, false), original.topic, id);
        end_change(c);
    }
    return id != 0;
}

const struct key_type_info STREAM_TYPE = {.name = "stream",
                                          .release = release,
                                          .release_all = release_all,
                                          .total_bytes = total_bytes,
                                          .bytes = bytes,
                                          .renamed = renamed,
                                          .copy = copy};

/* --- Changes that begin in the queue */

static uint64_t root_in(const struct cache_item *item)
{
    return item->exists && item->type == KEY_STREAM - KEY_STRING ? root_of(item->value) : 0;
}

bool stream_may_lack_key(void *group)
{
    return queue_sm_has_streams_without_keys(sm_of(group));
}

bool stream_has_room(void *group, uint64_t bytes)
{
    return cache_sm_has_room(cache_machine(group), bytes, 0);
}

uint64_t stream_key_root(void *group, slice_t name)
{
    const struct node_group *g = group;
    struct cache_item item;
    struct store_position position;
    cache_sm_read(cache_machine(g), name, g->applied_time, &item, &position);
    return root_in(&item);
}

void stream_key_update(struct node *n, struct node_group *g, const struct applied_op *e, slice_t name, uint64_t ttl_ms)
{
    struct queue_sm *sm = sm_of(g);
    struct cache_item item;
    struct store_position position;
    uint8_t handle[HANDLE_BYTES];
    cache_sm_read(cache_machine(g), name, e->time_ms, &item, &position);
    uint64_t root = root_in(&item), unattached = item.exists ? 0 : used_unattached(sm, name);
    if (unattached != 0) {
        queue_sm_attach_stream(sm, unattached);
        root = topic_root(unattached);
        item.type = KEY_STREAM - KEY_STRING;
        item.expire_ms = ttl_ms != 0 ? e->time_ms + ttl_ms : 0;
    }
    if (root != 0) {
        bool encloses = group_cache(g)->applying == NULL;
        le64_put(handle, root);
        item.value = slice_of(handle, sizeof handle);
        item.exists = queue_sm_topic_now(sm, root) != 0;
        if (encloses) {
            cache_commands_begin(g, e);
        }
        struct cache_item deleted = {.guard = item.guard, .token = item.token};
        cache_sm_write(cache_machine(g), name, item.exists ? &item : &deleted, NULL, STORE_UNBOUNDED);
        if (encloses) {
            cache_commands_end(n, g);
        }
    }
    /* A cached copy records only that the key exists, but CLIENT TRACKING relies on its invalidation. */
    cache_key_changed(n, g, name, e->index);
}
