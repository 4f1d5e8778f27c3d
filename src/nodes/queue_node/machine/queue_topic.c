/* Topics of a group: which there are, with which partitions. OPEN and DROP come from the leader of group 0, perhaps more than once and
 * perhaps late: both are idempotent, an older version changes nothing, and what was dropped lately is not made again.
 *
 * Not responsible for names or placement: topics.h. `ordered` and `stream` of a topic never change: messages were kept for them. */
#include "nodes/queue_node/machine/queue_internal.h"
#include "nodes/queue_node/machine/queue_stored.h"

#include "utils/alloc.h"
#include "utils/compare.h"
#include "utils/hash.h"

enum { DROPPED_MAX = 10000 }; /* remembered; by age like answered requests */

static bool topic_eq(const struct map_node *n, const void *key)
{
    return CONTAINER_OF(n, struct topic, by_id)->id == *(const uint64_t *)key;
}

static bool root_eq(const struct map_node *n, const void *key)
{
    return topic_root(CONTAINER_OF(n, struct topic, by_id)->id) == *(const uint64_t *)key;
}

struct topic *topic_find(const struct queue_sm *sm, uint64_t id)
{
    struct map_node *n = map_find((struct map *)&sm->topics, hash_u64(topic_root(id)), &id, topic_eq);
    struct topic *t = n != NULL ? CONTAINER_OF(n, struct topic, by_id) : NULL;
    return t != NULL && !topic_is_flushed(sm, t) ? t : NULL;
}

/* Its name is another's by now: it was ended or renamed, and this group has not heard of that. */
static bool is_former(const struct queue_sm *sm, const struct topic *t)
{
    return t->config.stream && !t->is_named && !topic_is_keyed(t) && sm->cluster_version >= FEATURE_STREAM_KEYS && queue_newest_named(sm, topic_name(t)) != t;
}

struct topic *topic_live(const struct queue_sm *sm, uint64_t id)
{
    struct topic *t = topic_find(sm, id);
    return t == NULL || (is_former(sm, t) && !MUTANT("Q11_FORMER")) ? NULL : t;
}

struct topic *topic_find_root(const struct queue_sm *sm, uint64_t id)
{
    uint64_t root = topic_root(id);
    struct map_node *n = map_find((struct map *)&sm->topics, hash_u64(root), &root, root_eq);
    return n != NULL ? CONTAINER_OF(n, struct topic, by_id) : NULL;
}

void topic_set_own_name(struct queue_sm *sm, struct topic *t, slice_t name)
{
    queue_sizes_move(sm, t, database_of(name));
    free(t->name);
    t->name = xmalloc(name.len + 1);
    t->name_len = (uint16_t)name.len;
    memcpy(t->name, name.ptr, name.len);
}

struct topic *topic_new(struct queue_sm *sm, uint64_t id, slice_t name, uint64_t version)
{
    struct topic *t = xcalloc(1, sizeof *t);
    t->id = id;
    list_init(&t->of_streams);
    t->version = version;
    topic_set_own_name(sm, t, name);
    map_insert(&sm->topics, &t->by_id, hash_u64(topic_root(id)));
    queue_names_add(sm, t);
    snap_add(&sm->snap_writer, &sm->topics_all, &t->all);
    sm->stats.topics++;
    queue_sizes_add(sm, t);
    return t;
}

/* Index of the first partition with this number or a higher one. */
static uint32_t part_index(const struct topic *t, uint32_t number)
{
    uint32_t low = 0, high = t->n_parts;
    while (low < high) {
        uint32_t mid = low + (high - low) / 2;
        if (t->parts[mid]->number < number) {
            low = mid + 1;
        } else {
            high = mid;
        }
    }
    return low;
}

struct partition *topic_part(const struct topic *t, uint32_t number)
{
    uint32_t i = part_index(t, number);
    return i < t->n_parts && t->parts[i]->number == number ? t->parts[i] : NULL;
}

struct partition *topic_add_part(struct queue_sm *sm, struct topic *t, uint32_t number)
{
    struct partition *p = xcalloc(1, sizeof *p);
    p->topic = t;
    p->number = number;
    /* The upper half of a delivery's number names the topic, so that no receipt fits another topic of the same name. */
    p->deliveries = sm->cluster_version >= FEATURE_UNIQUE_RECEIPTS ? (1 + topic_root(t->id) % INT32_MAX) << 32 : 0;
    p->serial = sm->next_serial++;
    p->age.kind = QDUE_AGE;
    timer_init(&p->age.timer);
    map_init(&p->positions);
    list_init(&p->positions_all);
    p->saved = sm->snap_writer.generation;
    list_init(&p->changed);
    queue_sizes_touch(sm, p);
    list_push_back(&sm->partitions, &p->all);
    sm->n_partitions++;
    uint32_t i = part_index(t, number);
    t->parts = xreallocarray(t->parts, t->n_parts + 1, sizeof(struct partition *));
    memmove(t->parts + i + 1, t->parts + i, (t->n_parts - i) * sizeof(struct partition *));
    t->parts[i] = p;
    t->n_parts++;
    return p;
}

void topic_free(struct queue_sm *sm, struct topic *t)
{
    if (t->config.stream) {
        stream_remove(sm, t);
    }
    for (uint32_t i = 0; i < t->n_parts; i++) {
        struct partition *p = t->parts[i];
        queue_snap_leave(sm, p);
        queue_sizes_drop(sm, p);
        sm->n_partitions--;
        part_fini(sm, p);
        free(p);
    }
    free(t->parts);
    queue_names_leave(sm, t);
    map_remove(&sm->topics, &t->by_id);
    snap_remove(&sm->snap_writer, &queue_table_topics, &t->all);
    sm->stats.topics--;
    queue_sizes_leave(sm, t);
    free(t->name);
    free(t);
}

static void drops_forget(struct queue_sm *sm)
{
    while (sm->dropped.len > 0) {
        const struct dropped *d = vec_at(&sm->dropped, 0, sizeof *d);
        if (sm->dropped.len <= DROPPED_MAX && sm->time_ms - d->time_ms < sm->opt.dedup_ms) {
            break;
        }
        vec_pop_front(&sm->dropped, 1, sizeof *d);
    }
}

static bool dropped_lately(const struct queue_sm *sm, uint64_t topic)
{
    for (size_t i = 0; i < sm->dropped.len; i++) {
        if (((const struct dropped *)vec_at(&sm->dropped, i, sizeof(struct dropped)))->topic == topic) {
            return true;
        }
    }
    return false;
}

uint64_t topic_first_offset(const struct topic *t)
{
    return max_u64(t->first_offset, topic_root(t->id) >= LATER_TOPICS && !topic_is_keyed(t) ? topic_root(t->id) : 0);
}

static void topic_configure(struct queue_sm *sm, struct topic *t, const struct queue_open *o, bool is_new)
{
    uint8_t ordered = is_new ? o->config.ordered : t->config.ordered;
    uint8_t stream = is_new ? o->config.stream : t->config.stream;
    bool was_log = topic_is_log(t);
    snap_touch(&sm->snap_writer, &queue_table_topics, &t->all);
    t->version = o->version;
    t->first_offset = is_new ? o->first_offset : t->first_offset;
    t->config = o->config;
    t->config.ordered = ordered;
    t->config.stream = stream;
    if (is_new && stream) {
        stream_add(sm, t);
    }
    for (uint32_t i = 0; i < o->n_parts; i++) {
        uint32_t number = le32_get(o->parts.ptr + (size_t)i * 4);
        if (topic_part(t, number) == NULL) {
            struct partition *p = topic_add_part(sm, t, number);
            p->start = p->floor = p->end = topic_first_offset(t);
        }
    }
    for (uint32_t i = 0; i < t->n_parts; i++) {
        queue_snap_touch(sm, t->parts[i]);
        part_dirty(sm, t->parts[i]);
        if (topic_is_log(t) != was_log) {
            part_change_retention(sm, t->parts[i]);
        }
    }
}

void topic_destroy(struct queue_sm *sm, struct topic *t)
{
    for (uint32_t i = 0; i < t->n_parts; i++) {
        queue_emit_trimmed(sm, t->parts[i], UINT64_MAX);
        queue_emit_woken(sm, t->parts[i]);
    }
    queue_fences_drop(sm, t->id);
    topic_free(sm, t);
}

void topic_drop_id(struct queue_sm *sm, uint64_t id)
{
    struct topic *t = topic_find_root(sm, id);
    if (t != NULL && t->id > id) {
        return; /* it was renamed since */
    }
    drops_forget(sm);
    if (!dropped_lately(sm, topic_root(id))) {
        *(struct dropped *)vec_push(&sm->dropped, sizeof(struct dropped)) = (struct dropped){topic_root(id), sm->time_ms};
    }
    for (uint32_t i = 0; t != NULL && i < t->n_parts && sm->cluster_version >= FEATURE_UNIQUE_OFFSETS; i++) {
        sm->dropped_end = max_u64(sm->dropped_end, t->parts[i]->end);
    }
    if (t != NULL) {
        topic_destroy(sm, t);
    }
}

uint64_t queue_sm_dropped_end(const struct queue_sm *sm)
{
    return sm->dropped_end;
}

void queue_op_open(struct queue_sm *sm, struct reader *r)
{
    struct queue_open o;
    if (!queue_get_open(r, &o) || o.name.len > LIMIT_KEY_BYTES) { /* Only the stream of a key has a longer name. */
        return;
    }
    drops_forget(sm);
    struct topic *t = topic_find_root(sm, o.topic);
    bool is_new = t == NULL && !dropped_lately(sm, topic_root(o.topic));
    if (is_new && o.config.stream && sm->key_streams) {
        /* A request in the older format made it in the directory. It becomes a key with its first message. */
        if (queue_topic_named(sm, o.name) == NULL &&
            (sm->opt.has_room == NULL || sm->opt.has_room(sm->opt.lock_arg, o.name, STREAM_OVERHEAD_BYTES))) {
            stream_new(sm, o.topic, o.name, STREAM_UNATTACHED);
        }
    } else if (is_new) {
        topic_configure(sm, topic_new(sm, o.topic, o.name, o.version), &o, true);
    } else if (t != NULL && o.version > t->version) {
        if (t->id != o.topic) {
            queue_keys_rename(sm, t, &o);
        }
        topic_configure(sm, t, &o, false);
    }
    queue_reply(sm, QUEUE_DONE);
}

void queue_op_drop(struct queue_sm *sm, struct reader *r)
{
    bool several = sm->cluster_version >= FEATURE_STREAM_KEYS && reader_left(r) % sizeof(uint64_t) == 0 && reader_left(r) > 0;
    if (!several && reader_left(r) != sizeof(uint64_t)) {
        return;
    }
    while (reader_left(r) > 0) {
        topic_drop_id(sm, reader_u64(r));
    }
    struct buf *reply = queue_reply(sm, QUEUE_DONE);
    if (sm->dropped_end > 0) {
        buf_put_u64(reply, sm->dropped_end);
    }
}

struct partition *part_or_refuse(struct queue_sm *sm, uint64_t topic, uint32_t number)
{
    struct topic *t = topic_live(sm, topic);
    struct partition *p = t != NULL ? topic_part(t, number) : NULL;
    if (p == NULL) {
        queue_reply(sm, QUEUE_NO_TOPIC);
        return NULL;
    }
    queue_snap_touch(sm, p);
    return p;
}
