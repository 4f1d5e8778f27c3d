/* Connects keys of type stream with the queue machine of their group (stream_key.h). */
#include "nodes/replicated/engine/stream_key.h"

#include "nodes/base_node/replica/settled_index.h"
#include "nodes/cache_node/command_writes.h"
#include "nodes/cache_node/machine/cache_sm_tenants.h"
#include "nodes/replicated/engine/ceiling.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/engine/stream_records.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/service_calls.h"
#include "utils/database.h"

enum {
    HANDLE_BYTES = sizeof(uint64_t), /* the root of the stream's ID */
    CREATE_WORK = 2000,
    COPY_OBJECT_WORK = 300, /* for each consumer group, consumer and pending message */
    RECORD_BYTES = 32,      /* what the message store adds to an entry */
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
    c->run->saw_topic |= s->topic != 0;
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
    s->sm = sm_of(c->run->g);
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

/* Entries stay in memory until their log entry has been applied, and only a script or COPY stores more than a unit. */
bool stream_charge_stored(struct command_context *c, uint64_t bytes, uint64_t cheap_bytes)
{
    struct queue_machine *m = queue_machine(c->run->g);
    uint64_t total = bytes + RECORD_BYTES + (m->stored_index == c->run->entry->index ? m->stored_bytes : 0);
    if (!command_charge(c, total > cheap_bytes ? (bytes + RECORD_BYTES) * HELD_BYTE_WORK : bytes / 2)) {
        return false;
    }
    m->stored_index = c->run->entry->index;
    m->stored_bytes = total;
    return true;
}

static bool has_chunks_for(struct command_context *c, uint64_t stored_bytes)
{
    const struct queue_sm_options *o = &sm_of(c->run->g)->opt;
    /* A chunk has the size of a mark, and is at least half full on average. */
    return o->full == NULL || !o->full(o->assigned_arg, (uint32_t)(2 * stored_bytes / MARK_BYTES)) ||
           command_error(c, "BUSY", TOO_MANY_CHUNKS);
}

bool stream_may_store(struct command_context *c, uint64_t entries, uint64_t bytes)
{
    uint64_t stored = bytes + entries * RECORD_BYTES;
    return has_chunks_for(c, stored + MARK_BYTES) &&
           stream_charge_stored(c, stored, group_ceiling(c->run->g).memory_bytes);
}

/* --- Reading messages */

uint64_t stream_next_entry(const struct partition *p, uint64_t offset)
{
    offset = part_skip_gap(p, offset);
    for (size_t run; p->erased.len > 0 && (run = offset_set_run(&p->erased, offset, false)) > 0;) {
        offset = part_skip_gap(p, offset + run);
    }
    return offset;
}

bool stream_is_small(const struct stream *s)
{
    return queue_sm_stream_is_small(s->sm, s->topic);
}

enum queue_log_got stream_message_at(struct command_context *c, const struct stream *s, struct message_reader *r,
                                     uint64_t offset, struct queue_message *m)
{
    struct execution *x = c->run;
    if (!r->blocks) {
        bool at_hand = (x->entry == NULL || stream_is_small(s)) &&
                       queue_get_message(x->g, NULL, s->topic, 0, offset, m) == QUEUE_LOG_OK &&
                       !(m->flags & MESSAGE_CONTINUES);
        return at_hand ? QUEUE_LOG_OK : QUEUE_LOG_LOADING;
    }
    enum queue_log_got got = queue_get_message(x->g, r, s->topic, 0, offset, m);
    if (got != QUEUE_LOG_DAMAGED || x->n->opt.salvages) {
        return got == QUEUE_LOG_OK ? got : QUEUE_LOG_GONE;
    }
    x->g->damaged = true;
    if (x->entry != NULL) {
        x->n->unreadable = x->g;
        x->current.work_left = 0;
    }
    command_error(c, "BUSY", "a node cannot read the stream's entries from its disk: nothing was done, retry");
    return got;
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

static uint64_t counted_bytes(const struct node_group *g, slice_t handle)
{
    const struct queue_sm *sm = sm_of(g);
    const struct topic *t = topic_live(sm, queue_sm_topic_now(sm, root_of(handle)));
    const struct partition *p = t != NULL ? topic_part(t, 0) : NULL;
    return p != NULL ? stream_counted_bytes(t) + part_counted_group_bytes(sm, p) : 0;
}

static uint64_t bytes(struct command_context *c, const struct key *key)
{
    const struct queue_sm *sm = sm_of(c->run->g);
    const struct topic *t = topic_live(sm, queue_sm_topic_now(sm, root_of(key->value)));
    const struct partition *p = t != NULL ? topic_part(t, 0) : NULL;
    return STREAM_OVERHEAD_BYTES +
           (p == NULL ? 0 : part_bytes(p) + (stream_has_old_limits(c) ? 0 : part_group_bytes(p)));
}

static void renamed(struct command_context *c, const struct key *key)
{
    queue_sm_rename_stream(begin_change(c, false), root_of(key->value), key->name);
    end_change(c);
}

/* Checks the memory, the work and the room in the message store that a copy of the stream needs. */
static bool may_copy(struct command_context *c, const struct stream *s, slice_t name)
{
    const struct partition *p = stream_partition(s);
    uint64_t stored = part_bytes(p) + part_live(p) * RECORD_BYTES;
    return (p->is_small || has_chunks_for(c, stored)) &&
           command_has_room(c, name, p->small.len + part_group_bytes(p)) &&
           command_charge(c, (part_live(p) + p->erased.len) * ENTRY_WORK) &&
           stream_charge_stored(c, stored, group_ceiling(c->run->g).memory_bytes);
}

static bool copy_messages(struct command_context *c, const struct stream *from, uint64_t to)
{
    const struct partition *p = stream_partition(from);
    struct message_reader reader = {.blocks = true};
    enum queue_log_got got = QUEUE_LOG_OK;
    for (uint64_t at = p->floor; got != QUEUE_LOG_DAMAGED && (at = stream_next_entry(p, at)) < p->end; at++) {
        struct queue_message m;
        got = stream_message_at(c, from, &reader, at, &m);
        if (got == QUEUE_LOG_OK) {
            queue_log_append_split(queue_machine(c->run->g)->log,
                                   &(struct queue_appended){to, 0, at, m.id, m.flags, m.body});
        }
    }
    buf_fini(&reader.body);
    return got != QUEUE_LOG_DAMAGED;
}

static bool copy(struct command_context *c, const struct key *from, struct key *to)
{
    struct stream original = {.key = *from};
    if (!find_stream(c, &original) || !stream_may_take_name(c, to->name)) {
        return false;
    }
    if (!stream_is_small(&original) && stream_has_old_limits(c)) {
        return command_error(c, "ERR",
                             "COPY supports only small streams, of up to %d KiB: read this one with XRANGE and write "
                             "its entries with XADD",
                             SMALL_STREAM_BYTES / 1024);
    }
    uint64_t work = SMALL_STREAM_BYTES + COPY_OBJECT_WORK * queue_sm_stream_objects(original.sm, original.topic);
    to->expire_ms = from->expire_ms;
    uint64_t id = command_charge(c, work) && (stream_has_old_limits(c) || may_copy(c, &original, to->name))
                      ? create_stream(c, to)
                      : 0;
    if (id != 0) {
        queue_sm_copy_stream(begin_change(c, false), original.topic, id);
        end_change(c);
    }
    return id != 0 && (stream_is_small(&original) || copy_messages(c, &original, id));
}

const struct key_type_info STREAM_TYPE = {.name = "stream",
                                          .release = release,
                                          .release_all = release_all,
                                          .total_bytes = total_bytes,
                                          .counted_bytes = counted_bytes,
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

uint64_t stream_database_bytes(void *group, uint32_t database)
{
    return queue_machine(group) != NULL ? queue_sm_database_stream_bytes(sm_of(group), database) : 0;
}

bool stream_has_room(void *group, slice_t name, uint64_t bytes)
{
    struct cache_sm *store = cache_machine(group);
    return cache_sm_has_room(store, database_of(name), bytes, 0) ||
           cache_sm_room_is_coming(store, database_of(name), bytes);
}

bool stream_has_free_room(void *group, slice_t name, uint64_t bytes)
{
    const struct cache_sm *store = cache_machine(group);
    return (cache_sm_bound_is_provisional(store) ? cache_sm_quota_admits : cache_sm_fits)(store, database_of(name),
                                                                                          bytes);
}

uint64_t stream_key_root(void *group, slice_t name)
{
    const struct node_group *g = group;
    struct cache_item item;
    struct store_position position;
    cache_sm_read(cache_machine(g), name, g->applied_time, &item, &position);
    return root_in(&item);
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

uint32_t unit_drained_databases(const struct execution *x)
{
    struct buf part = {0};
    bool is_valid =
        queue_machine(x->g) != NULL && unit_service_part(x->n, x->current.unit, service_by_id(SERVICE_QUEUE), &part);
    uint32_t drained =
        is_valid && part.len > 0 ? queue_txn_drained_databases(queue_machine(x->g)->sm, buf_slice(&part), false) : 0;
    buf_fini(&part);
    return drained;
}
