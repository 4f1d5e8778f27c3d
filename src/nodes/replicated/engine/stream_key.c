/* Connects keys of type stream with the queue machine of their group (stream_key.h). */
#include "nodes/replicated/engine/stream_key.h"

#include "nodes/cache_node/machine/cache_sm_tenants.h"
#include "nodes/replicated/engine/ceiling.h"
#include "nodes/replicated/engine/disk_admission.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/engine/stream_records.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/replicated/engine/request_memory.h"
#include "nodes/replicated/engine/writer.h"
#include "utils/database.h"

enum {
    HANDLE_BYTES = sizeof(uint64_t), /* the root of the stream's ID */
    CREATE_WORK = 2000,
    COPY_OBJECT_WORK = 300, /* for each consumer group, consumer and pending message */
    RECORD_BYTES = 32,      /* what the message store adds to an entry */
};

uint64_t stream_handle_root(slice_t handle)
{
    return handle.len == HANDLE_BYTES ? le64_get(handle.ptr) : 0;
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
    s->sm = c->run->env.queue;
    if (s->key.type == KEY_STREAM) {
        s->topic = queue_sm_topic_now(s->sm, stream_handle_root(s->key.value));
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
    return queue_sm_topic_without_key(c->run->env.queue, name, &config) == 0 || config.stream ||
           command_error(c, "ERR",
                         "the new name belongs to a topic, which a stream cannot replace: nothing was done. Delete the "
                         "topic with QUEUE.DELETE first");
}

bool stream_exists_without_key(struct command_context *c, slice_t name)
{
    return used_unattached(c->run->env.queue, name) != 0;
}

/* --- Changing */

/* Begins a change of the queue machine, which end_change() completes. */
static struct queue_sm *begin_change(struct command_context *c, bool report_keys)
{
    execution_use_service(c->run, SERVICE_QUEUE);
    return writer_begin_queue_change(writer_of(c->run), report_keys);
}

static void end_change(struct command_context *c)
{
    writer_end_queue_change(writer_of(c->run));
}

/* Makes `key` refer to a new, empty stream, and returns that stream's ID. Returns 0 with an error in the reply. */
static uint64_t create_stream(struct command_context *c, struct key *key)
{
    const struct queue_sm *sm = c->run->env.queue;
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
    if (reuses) {
        queue_sm_attach_stream(begin_change(c, false), id);
    } else {
        queue_sm_create_stream(begin_change(c, false), id, key->name);
    }
    end_change(c);
    /* The key's guard pointed into the record that has just been replaced. */
    return key_open_write(c, key->name, KEY_STREAM, key) ? id : 0;
}

bool stream_create(struct command_context *c, struct stream *s)
{
    s->sm = c->run->env.queue;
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

/* The size of a request already bounds what its own XADD commands store. */
static bool stores_own_arguments(const struct command_context *c)
{
    return !c->in_script && strcmp(c->cmd->name, "XADD") == 0;
}

/* Entries stay in memory until their log entry has been applied, and only a script or COPY stores more than a unit. */
bool stream_charge_stored(struct command_context *c, uint64_t bytes, uint64_t cheap_bytes)
{
    uint64_t total = bytes + RECORD_BYTES + writer_of(c->run)->stream_bytes;
    if (!command_charge(c, total > cheap_bytes ? (bytes + RECORD_BYTES) * HELD_BYTE_WORK : bytes / 2) ||
        (!stores_own_arguments(c) && !(command_hold(c, bytes + RECORD_BYTES) && disk_add_messages(c, bytes)))) {
        return false;
    }
    writer_of(c->run)->stream_bytes = total;
    return true;
}

static bool has_chunks_for(struct command_context *c, uint64_t stored_bytes)
{
    const struct queue_sm_options *o = &c->run->env.queue->opt;
    /* A chunk has the size of a mark, and is at least half full on average. */
    return o->full == NULL || !o->full(o->assigned_arg, (uint32_t)(2 * stored_bytes / MARK_BYTES)) ||
           command_error(c, "BUSY", TOO_MANY_CHUNKS);
}

bool stream_may_store(struct command_context *c, uint64_t entries, uint64_t bytes)
{
    uint64_t stored = bytes + entries * RECORD_BYTES;
    return has_chunks_for(c, stored + MARK_BYTES) &&
           stream_charge_stored(c, stored, ceiling_of(c->run->env.engine).memory_bytes);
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

enum queue_log_got stream_read_message(const struct queue_sm *sm, struct queue_log *log, struct message_reader *r,
                                       uint64_t topic, uint32_t partition, uint64_t offset, struct queue_message *m)
{
    struct queue_appended small;
    if (!queue_sm_small_message(sm, topic, offset, &small)) {
        return r != NULL ? queue_log_read(log, r, topic, partition, offset, m)
                         : queue_log_get(log, topic, partition, offset, m);
    }
    *m = (struct queue_message){.offset = offset, .id = small.id, .flags = small.flags, .body = small.body};
    return QUEUE_LOG_OK;
}

enum queue_log_got stream_message_at(struct command_context *c, const struct stream *s, struct message_reader *r,
                                     uint64_t offset, struct queue_message *m)
{
    struct execution *x = c->run;
    if (!r->blocks) {
        bool at_hand =
            (!in_entry(x) || stream_is_small(s)) &&
            stream_read_message(x->env.queue, x->env.messages, NULL, s->topic, 0, offset, m) == QUEUE_LOG_OK &&
            !(m->flags & MESSAGE_CONTINUES);
        return at_hand ? QUEUE_LOG_OK : QUEUE_LOG_LOADING;
    }
    enum queue_log_got got = stream_read_message(x->env.queue, x->env.messages, r, s->topic, 0, offset, m);
    if (got != QUEUE_LOG_DAMAGED || x->env.is_salvaged) {
        return got == QUEUE_LOG_OK ? got : QUEUE_LOG_GONE;
    }
    report_unreadable_message(x);
    if (in_entry(x)) {
        x->current.work_left = 0;
    }
    command_error(c, "BUSY", "a node cannot read the stream's entries from its disk: nothing was done, retry");
    return got;
}

/* --- The generic key commands */

static uint64_t counted_bytes(const struct queue_sm *sm, slice_t handle)
{
    const struct topic *t = topic_live(sm, queue_sm_topic_now(sm, stream_handle_root(handle)));
    const struct partition *p = t != NULL ? topic_part(t, 0) : NULL;
    return p != NULL ? stream_counted_bytes(t) + part_counted_group_bytes(sm, p) : 0;
}

static uint64_t bytes(struct command_context *c, const struct key *key)
{
    const struct queue_sm *sm = c->run->env.queue;
    const struct topic *t = topic_live(sm, queue_sm_topic_now(sm, stream_handle_root(key->value)));
    const struct partition *p = t != NULL ? topic_part(t, 0) : NULL;
    return STREAM_OVERHEAD_BYTES +
           (p == NULL ? 0 : part_bytes(p) + (stream_has_old_limits(c) ? 0 : part_group_bytes(p)));
}

static void renamed(struct command_context *c, const struct key *key)
{
    queue_sm_rename_stream(begin_change(c, false), stream_handle_root(key->value), key->name);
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
           stream_charge_stored(c, stored, ceiling_of(c->run->env.engine).memory_bytes);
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
            queue_log_append_split(writer_of(c->run)->messages,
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

const struct key_type_info STREAM_TYPE = {
    .name = "stream", .counted_bytes = counted_bytes, .bytes = bytes, .renamed = renamed, .copy = copy};

/* --- Changes that begin in the queue */

static uint64_t root_in(const struct cache_item *item)
{
    return item->exists && item->type == KEY_STREAM - KEY_STRING ? stream_handle_root(item->value) : 0;
}

bool stream_has_room(struct cache_sm *store, slice_t name, uint64_t bytes)
{
    return cache_sm_has_room(store, database_of(name), bytes, 0) ||
           cache_sm_room_is_coming(store, database_of(name), bytes);
}

bool stream_has_free_room(const struct cache_sm *store, slice_t name, uint64_t bytes)
{
    return (cache_sm_bound_is_provisional(store) ? cache_sm_quota_admits : cache_sm_fits)(store, database_of(name),
                                                                                          bytes);
}

uint64_t stream_key_root(const struct cache_sm *store, slice_t name, uint64_t now_ms)
{
    struct cache_item item;
    struct store_position position;
    cache_sm_read(store, name, now_ms, &item, &position);
    return root_in(&item);
}

bool stream_key_prepare_update(const struct cache_sm *store, struct queue_sm *sm, slice_t name, uint64_t now_ms,
                               uint64_t ttl_ms, struct stream_key_update *u)
{
    struct store_position position;
    cache_sm_read(store, name, now_ms, &u->item, &position);
    uint64_t root = root_in(&u->item), unattached = u->item.exists ? 0 : used_unattached(sm, name);
    if (unattached != 0) {
        queue_sm_attach_stream(sm, unattached);
        root = topic_root(unattached);
        u->item.type = KEY_STREAM - KEY_STRING;
        u->item.expire_ms = ttl_ms != 0 ? now_ms + ttl_ms : 0;
    }
    le64_put(u->handle, root);
    u->item.value = slice_of(u->handle, sizeof u->handle);
    u->item.exists = true;
    if (root != 0 && queue_sm_topic_now(sm, root) == 0) {
        u->item = (struct cache_item){.guard = u->item.guard, .token = u->item.token};
    }
    return root != 0;
}

uint32_t unit_drained_databases(const struct execution *x)
{
    struct buf part = {0};
    bool is_valid = unit_service_part(x->current.unit, SERVICE_QUEUE, &part);
    uint32_t drained =
        is_valid && part.len > 0 ? queue_txn_drained_databases(x->env.queue, buf_slice(&part), false) : 0;
    buf_fini(&part);
    return drained;
}
