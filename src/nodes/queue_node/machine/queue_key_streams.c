/* Creates, renames, copies and deletes the streams that belong to keys (queue_key_streams.h). */
#include "nodes/queue_node/machine/queue_internal.h"

#include "nodes/legacy/replay/queue_keys.h"
#include "nodes/queue_node/machine/topics.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "utils/hash.h"

/* The root of a stream's ID is FIRST_ROOT plus the group's number (10 bits) and a serial number. The directory's IDs
 * are log indexes, which never lie in that range: it is between the two scales of restored clusters
 * (io/offline/reseed_common.c). */
enum { SERIAL_BITS = 36 };
static const uint64_t FIRST_ROOT = UINT64_C(3) << 45;

void queue_sm_enable_key_streams(struct queue_sm *sm, bool enabled)
{
    sm->key_streams = enabled;
}

bool queue_sm_has_key_streams(const struct queue_sm *sm)
{
    return sm->key_streams;
}

void queue_sm_begin(struct queue_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, bool report_keys,
                    struct queue_out *out)
{
    queue_apply_begin(sm, index, term, time_ms, 0, SLICE_LIT(""), out);
    sm->hides_keys = !report_keys;
}

void queue_sm_end(struct queue_sm *sm)
{
    queue_apply_end(sm);
    sm->hides_keys = false;
}

void queue_sm_execute(struct queue_sm *sm, enum queue_op_kind kind, uint64_t wall_ms, slice_t body, struct buf *result)
{
    struct reader r = reader_of(body);
    sm->digest = hash_u64(sm->digest ^ hash_bytes(kind, body));
    queue_head_apply(sm, &(struct queue_head){.kind = kind, .wall_ms = wall_ms});
    sm->replies = result;
    sm->in_command = true;
    queue_dispatch(sm, &r);
    sm->in_command = false;
    sm->replies = NULL;
}

/* --- Streams as the key table sees them */

bool stream_is_directory_key(const struct topic *t)
{
    return t->is_named && stream_is_used(t);
}

void queue_keys_notify(struct queue_sm *sm, struct topic *t)
{
    bool changed = topic_is_keyed(t) ? !topic_is_flushed(sm, t) : stream_is_directory_key(t) != t->notified_is_key;
    t->notified_is_key = sm->out != NULL ? stream_is_directory_key(t) : t->notified_is_key;
    if (changed && sm->out != NULL && !sm->hides_keys) {
        buf_put_bytes(&sm->out->keys, topic_name(t));
    }
}

bool queue_keys_refused(const struct queue_sm *sm, const struct topic *t)
{
    bool is_new =
        topic_is_keyed(t) ? t->version == STREAM_UNATTACHED && !stream_is_used(t) : !stream_is_directory_key(t);
    return t->config.stream && is_new && sm->opt.has_string != NULL &&
           sm->opt.has_string(sm->opt.lock_arg, topic_name(t));
}

void queue_keys_count(struct queue_sm *sm, struct topic *t)
{
    bool now = stream_is_directory_key(t);
    if (now != t->is_key) {
        t->is_key = now;
        sm->keys[database_of(topic_name(t))] += now ? 1 : UINT64_MAX;
    }
}

static uint64_t groups_counted_bytes(const struct queue_sm *sm, const struct topic *t)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < t->n_parts; i++) {
        bytes += t->parts[i]->serial >= sm->flushed_serial ? part_counted_group_bytes(sm, t->parts[i]) : 0;
    }
    return bytes;
}

/* Renames a stream. If that changes its database, its consumer groups count there from now on. */
static void set_name(struct queue_sm *sm, struct topic *t, slice_t name)
{
    uint32_t from = database_of(topic_name(t)), to = database_of(name);
    uint64_t moved = from != to ? groups_counted_bytes(sm, t) : 0;
    sm->key_memory[from] -= moved;
    sm->key_memory[to] += moved;
    topic_set_own_name(sm, t, name);
}

void queue_keys_rename(struct queue_sm *sm, struct topic *t, const struct queue_open *o)
{
    snap_touch(&sm->snap_writer, &queue_table_topics, &t->all);
    for (uint32_t i = 0; i < t->n_parts; i++) {
        queue_emit_woken(sm, t->parts[i]);
    }
    struct stream_key other = {0};
    queue_sm_key(sm, o->name, &other);
    if (other.id != 0 && other.id != t->id) {
        topic_drop_id(sm, other.id);
    }
    queue_fences_drop(sm, t->id);
    queue_keys_unname(sm, t);
    queue_names_leave(sm, t);
    t->id = o->topic;
    queue_due_renamed(sm, t);
    t->version = o->version;
    set_name(sm, t, o->name);
    queue_keys_name(sm, t);
    queue_names_add(sm, t);
}

uint64_t queue_sm_directory_streams(const struct queue_sm *sm)
{
    return sm->n_directory_streams;
}

/* --- Accounting */

uint64_t stream_counted_bytes(const struct topic *t)
{
    return STREAM_OVERHEAD_BYTES + t->name_len + (t->n_parts > 0 ? t->parts[0]->small.len : 0);
}

uint64_t queue_sm_stream_bytes(const struct queue_sm *sm)
{
    return sm->stream_bytes + (sm->key_streams && sm->cluster_version >= FEATURE_LONG_COMMANDS ? sm->group_bytes : 0);
}

uint64_t queue_sm_database_stream_bytes(const struct queue_sm *sm, uint32_t database)
{
    return sm->key_memory[database];
}

void streams_measure(const struct queue_sm *sm, uint64_t key_memory[DATABASES])
{
    memset(key_memory, 0, sizeof sm->key_memory);
    list_each (it, (struct list *)&sm->streams) {
        const struct topic *t = CONTAINER_OF(it, struct topic, of_streams);
        key_memory[database_of(topic_name(t))] +=
            groups_counted_bytes(sm, t) + (topic_is_keyed(t) && !topic_is_flushed(sm, t) ? stream_counted_bytes(t) : 0);
    }
}

uint64_t queue_sm_stream_count(const struct queue_sm *sm)
{
    return sm->n_streams - sm->n_directory_streams;
}

void stream_add(struct queue_sm *sm, struct topic *t)
{
    list_push_back(&sm->streams, &t->of_streams);
    sm->n_streams++;
    if (!topic_is_keyed(t)) {
        sm->n_directory_streams++;
        queue_keys_name(sm, t);
    }
}

void stream_remove(struct queue_sm *sm, struct topic *t)
{
    stream_count_bytes(sm, t, &sm->stream_bytes,
                       topic_is_keyed(t) && !topic_is_flushed(sm, t) ? -stream_counted_bytes(t) : 0);
    sm->n_streams--;
    sm->n_directory_streams -= !topic_is_keyed(t);
    if (sm->keys_at == t) {
        sm->keys_at =
            t->of_streams.prev != &sm->streams ? CONTAINER_OF(t->of_streams.prev, struct topic, of_streams) : NULL;
    }
    list_remove(&t->of_streams);
    if (t->is_named || t->is_key) {
        queue_keys_unname(sm, t);
    } else {
        queue_keys_notify(sm, t);
    }
}

bool stream_bytes_are_correct(const struct queue_sm *sm)
{
    uint64_t bytes = 0;
    list_each (it, (struct list *)&sm->streams) {
        const struct topic *t = CONTAINER_OF(it, struct topic, of_streams);
        bytes += topic_is_keyed(t) && !topic_is_flushed(sm, t) ? stream_counted_bytes(t) : 0;
    }
    return bytes == sm->stream_bytes;
}

void queue_key_streams_check(const struct queue_sm *sm)
{
    uint64_t all = 0, keyed = 0;
    list_each (it, (struct list *)&sm->streams) {
        keyed += topic_is_keyed(CONTAINER_OF(it, struct topic, of_streams));
        all++;
    }
    uint64_t group_bytes = 0;
    list_each (it, (struct list *)&sm->partitions) {
        const struct partition *p = CONTAINER_OF(it, struct partition, all);
        group_bytes += p->serial >= sm->flushed_serial ? part_counted_group_bytes(sm, p) : 0;
    }
    uint64_t key_memory[DATABASES];
    streams_measure(sm, key_memory);
    syn_assert(group_bytes == sm->group_bytes && memcmp(key_memory, sm->key_memory, sizeof key_memory) == 0);
    syn_assert(stream_bytes_are_correct(sm) && all == sm->n_streams && keyed == queue_sm_stream_count(sm));
    if (sm->n_directory_streams > 0) {
        queue_keys_check(sm);
    } else {
        static const uint64_t no_keys[DATABASES];
        syn_assert(sm->streams_by_name.count == 0 && memcmp(sm->keys, no_keys, sizeof no_keys) == 0);
    }
}

/* --- Creating */

uint64_t queue_sm_next_stream_id(const struct queue_sm *sm)
{
    for (uint64_t serial = sm->next_serial;; serial++) {
        uint64_t id = FIRST_ROOT + ((uint64_t)sm->opt.group << SERIAL_BITS) + serial % (UINT64_C(1) << SERIAL_BITS);
        if (topic_find_root(sm, id) == NULL) {
            return id;
        }
    }
}

void stream_new(struct queue_sm *sm, uint64_t id, slice_t name, uint64_t version)
{
    struct topic *t = topic_new(sm, id, name, version);
    t->config = (struct topic_config){.partitions = 1, .stream = 1};
    struct partition *p = topic_add_part(sm, t, 0);
    p->start = p->floor = p->end = sm->index >= LATER_TOPICS ? sm->index : 0;
    p->is_small = true;
    stream_add(sm, t);
    stream_count_bytes(sm, t, &sm->stream_bytes, stream_counted_bytes(t));
    sm->digest = hash_u64(sm->digest ^ id);
    queue_emit_woken(sm, p); /* A blocking XREAD may be waiting for the name. */
}

/* Invalidates the ID of an unattached stream whose name another stream has taken. A request that still carries that ID
 * would otherwise succeed, and its message would stay hidden until the name is free again. A stream that was used keeps
 * its contents under a new ID. */
static void displace_unattached(struct queue_sm *sm, slice_t name)
{
    const struct topic *named = queue_newest_named(sm, name);
    if (named == NULL || named->version != STREAM_UNATTACHED) {
        return;
    }
    struct topic *t = topic_find_root(sm, named->id);
    if (stream_is_used(t)) {
        stream_set_identity(sm, t, topic_renamed(t->id), name, STREAM_UNATTACHED);
    } else {
        topic_destroy(sm, t);
    }
}

void queue_sm_create_stream(struct queue_sm *sm, uint64_t id, slice_t name)
{
    stream_new(sm, id, name, STREAM_ATTACHED);
    displace_unattached(sm, name);
}

static void copy_vec(struct vec *to, const struct vec *from, size_t width)
{
    for (size_t i = 0; i < from->len; i++) {
        memcpy(vec_push(to, width), vec_at(from, i, width), width);
    }
}

static void copy_pend(struct queue_sm *sm, struct position *pos, const struct pend *from)
{
    struct pend *r = pend_new(sm, pos, from->offset, from->id);
    r->delivery = from->delivery;
    r->generation = from->generation;
    r->delivered_ms = from->delivered_ms;
    r->visibility_ms = from->visibility_ms;
    r->not_before_ms = from->not_before_ms;
    r->deliveries = from->deliveries;
    if (from->state == PEND_AVAILABLE) {
        pend_set_available(r);
    } else if (from->state == PEND_WAITING) {
        pend_set_waiting(sm, r);
    } else if (from->state == PEND_DEAD) {
        pend_set_dead(sm, r, from->note->wall_ms, slice_of(from->note->reason, from->note->len));
    }
}

static void copy_position(struct queue_sm *sm, struct partition *p, struct position *from)
{
    struct position *pos = position_new(sm, p, position_name(from));
    pos->generation = from->generation;
    pos->next = from->next;
    pos->last_id = from->last_id;
    pos->entries_read = from->entries_read;
    pos->delivered = from->delivered;
    pos->redelivered = from->redelivered;
    pos->acked = from->acked;
    list_each (it, &from->pends) {
        copy_pend(sm, pos, CONTAINER_OF(it, struct pend, all));
    }
    list_each (it, &from->consumers) {
        struct consumer *original = CONTAINER_OF(it, struct consumer, all);
        struct consumer *c = consumer_get(sm, pos, consumer_name(original));
        list_each (in, &original->pends) {
            const struct pend *r = CONTAINER_OF(in, struct pend, in_consumer);
            uint64_t deadline_ms = timer_armed(&r->due.timer) ? r->due.timer.at_ms : UINT64_MAX;
            pend_set_in_flight(sm, pend_find(pos, r->offset), c, deadline_ms);
        }
        c->seen_ms = original->seen_ms;
        c->active_ms = original->active_ms;
    }
}

void queue_sm_copy_stream(struct queue_sm *sm, uint64_t from_id, uint64_t to_id)
{
    struct partition *from = topic_find(sm, from_id)->parts[0], *p = topic_find(sm, to_id)->parts[0];
    p->topic->config = from->topic->config;
    p->start = from->start;
    p->floor = from->floor;
    p->end = from->end;
    p->deliveries = from->deliveries;
    p->last_id = from->last_id;
    p->max_deleted_id = from->max_deleted_id;
    p->entries_added = from->entries_added;
    p->bytes_total = from->bytes_total;
    ids_copy(&p->ids, &from->ids);
    copy_vec(&p->marks, &from->marks, sizeof(struct mark));
    for (size_t i = 0; i < from->erased.len; i++) {
        offset_set_add(&p->erased, offset_set_at(&from->erased, i));
    }
    copy_vec(&p->gaps, &from->gaps, sizeof(struct gap));
    small_load(p, slice_of(from->small.ptr, from->small.len));
    p->is_small = from->is_small;
    stream_count_bytes(sm, p->topic, &sm->stream_bytes, p->small.len);
    for (size_t i = 0; i < from->delayed.len; i++) {
        const struct delayed *d = *(struct delayed **)vec_at(&from->delayed, i, sizeof d);
        if (!d->gone) {
            part_delay(sm, p, d->offset, d->due.timer.at_ms);
        }
    }
    list_each (it, &from->positions_all) {
        copy_position(sm, p, CONTAINER_OF(it, struct position, all));
    }
}

/* --- Changing */

/* Sets the fields by which a stream is found. Its root stays the same. */
void stream_set_identity(struct queue_sm *sm, struct topic *t, uint64_t id, slice_t name, uint64_t version)
{
    snap_touch(&sm->snap_writer, &queue_table_topics, &t->all);
    queue_names_leave(sm, t);
    if (id != t->id) {
        queue_emit_woken(sm, t->parts[0]);
        queue_fences_drop(sm, t->id);
        stream_count_bytes(sm, t, &sm->stream_bytes, -stream_counted_bytes(t));
        set_name(sm, t, name);
        stream_count_bytes(sm, t, &sm->stream_bytes, stream_counted_bytes(t));
    }
    t->id = id;
    queue_due_renamed(sm, t);
    t->version = version;
    queue_names_add(sm, t);
}

void queue_sm_rename_stream(struct queue_sm *sm, uint64_t root, slice_t name)
{
    struct topic *t = topic_find_root(sm, root);
    if (t != NULL) {
        stream_set_identity(sm, t, topic_renamed(t->id), name, STREAM_ATTACHED);
        displace_unattached(sm, name);
    }
}

void queue_sm_attach_stream(struct queue_sm *sm, uint64_t id)
{
    stream_set_identity(sm, topic_find(sm, id), id, SLICE_NONE, STREAM_ATTACHED);
}

void queue_sm_drop_stream(struct queue_sm *sm, uint64_t root)
{
    struct topic *t = topic_find_root(sm, root);
    if (t != NULL) {
        topic_destroy(sm, t);
    }
}

void queue_op_manage_stream(struct queue_sm *sm, struct reader *r)
{
    struct topic *t = topic_live(sm, reader_u64(r));
    struct topic_config config;
    bool deletes = r->ok && reader_left(r) == 0;
    if (!sm->key_streams || (!deletes && !(topic_get_config(r, &config) && reader_done(r)))) {
        return;
    }
    bool found = t != NULL && t->config.stream;
    if (found && deletes) {
        topic_destroy(sm, t);
    } else if (found && config.stream && !config.ordered) {
        snap_touch(&sm->snap_writer, &queue_table_topics, &t->all);
        t->config = config;
    }
    queue_reply(sm, found ? QUEUE_DONE : QUEUE_NO_TOPIC);
}

/* Streams are listed in the order of their creation, so the flushed ones come first. */
struct topic *stream_first_flushed(const struct queue_sm *sm)
{
    struct topic *t = list_empty(&sm->streams) ? NULL : CONTAINER_OF(sm->streams.next, struct topic, of_streams);
    return t != NULL && topic_is_flushed(sm, t) ? t : NULL;
}

void streams_free_flushed(struct queue_sm *sm)
{
    struct topic *t;
    for (uint32_t i = 0; i < LIMIT_DUE_PER_ENTRY && (t = stream_first_flushed(sm)) != NULL; i++) {
        topic_destroy(sm, t);
    }
}

void queue_sm_flush_streams(struct queue_sm *sm)
{
    sm->flushed_serial = sm->next_serial;
    sm->stream_bytes = sm->group_bytes = 0;
    memset(sm->key_memory, 0, sizeof sm->key_memory);
    streams_free_flushed(sm);
}

/* --- Queries */

bool queue_sm_has_streams_without_keys(const struct queue_sm *sm)
{
    return sm->key_streams && sm->n_unattached_elsewhere + sm->n_directory_streams > 0;
}

uint64_t queue_sm_topic_without_key(const struct queue_sm *sm, slice_t name, struct topic_config *config)
{
    const struct topic *t = queue_newest_named(sm, name);
    *config = t != NULL ? t->config : (struct topic_config){0};
    return t != NULL ? t->id : 0;
}

bool stream_is_used(const struct topic *t)
{
    const struct partition *p = t->n_parts > 0 ? t->parts[0] : NULL;
    return p != NULL && (p->entries_added > 0 || p->last_id.ms > 0 || p->last_id.seq > 0 || p->n_positions > 0);
}

bool queue_sm_stream_is_used(const struct queue_sm *sm, uint64_t id)
{
    return stream_is_used(topic_find(sm, id));
}

uint64_t queue_sm_stream_objects(const struct queue_sm *sm, uint64_t id)
{
    uint64_t n = 0;
    list_each (it, &topic_find(sm, id)->parts[0]->positions_all) {
        const struct position *pos = CONTAINER_OF(it, struct position, all);
        n += 1 + pos->n_consumers + position_unsettled(pos) + pos->n_dead;
    }
    return n;
}

/* The serial number of a stream's partition is the same on every replica, and ascends in the list. */
uint64_t stream_cursor(const struct topic *t)
{
    return t->n_parts > 0 ? t->parts[0]->serial : 0;
}

static const struct list *streams_after(const struct queue_sm *sm, uint64_t cursor)
{
    bool resumes = sm->keys_at != NULL && stream_cursor(sm->keys_at) <= cursor && cursor > 0;
    const struct list *it = resumes ? sm->keys_at->of_streams.next : sm->streams.next;
    while (it != &sm->streams && cursor > 0 && stream_cursor(CONTAINER_OF(it, struct topic, of_streams)) <= cursor) {
        it = it->next;
    }
    return it;
}

uint64_t queue_sm_list_streams(struct queue_sm *sm, uint64_t cursor, uint32_t count, void (*fn)(void *arg, uint64_t id),
                               void *arg)
{
    const struct list *it = streams_after(sm, cursor);
    for (uint32_t i = 0; it != &sm->streams && i < count; it = it->next, i++) {
        sm->keys_at = CONTAINER_OF(it, struct topic, of_streams);
        cursor = stream_cursor(sm->keys_at);
        if (topic_live(sm, sm->keys_at->id) != NULL) {
            fn(arg, sm->keys_at->id);
        }
    }
    return it == &sm->streams ? 0 : cursor;
}
