/* Restores a stream. It is read into a plan, checked and paid for, and then built with the queue machine's operations.
 *
 * A pending entry needs an offset even if its entry has been deleted. Such an ID gets an empty entry, which is erased
 * once the groups have claimed it. */
#include "nodes/replicated/commands/dump/dump.h"

#include "nodes/replicated/commands/streams/stream_state.h"
#include "nodes/replicated/engine/request_memory.h"
#include "utils/slice_order.h"

/* The work of planning, sorting and applying one entry, group, consumer or pending entry. */
enum { RECORD_WORK = 4 * ENTRY_WORK };

/* A part of stream_plan.bytes. */
struct extent {
    size_t start, len;
};

struct planned_entry {
    struct stream_id id;
    struct extent body; /* empty if the entry has been deleted */
};

/* A group, a consumer or a pending entry, in the order of rdb.h. The slices in the union are not valid. */
struct planned_record {
    enum rdb_item_kind kind;
    struct extent name;
    union {
        struct rdb_stream_group group;
        struct rdb_stream_consumer consumer;
        struct rdb_stream_pending pending;
    };
};

struct stream_plan {
    struct restore *restore;
    struct command_context *c;
    struct buf bytes;
    struct planned_entry *entries;
    struct planned_record *records;
    uint32_t n_entries, cap_entries, n_records, cap_records;
    struct rdb_stream_info info;
    uint64_t body_bytes, group_bytes;
    struct stream stream;
    uint64_t first_offset;
};

static struct stream_id own_id(struct rdb_stream_id id)
{
    return (struct stream_id){id.ms, id.seq};
}

static slice_t bytes_of(const struct stream_plan *p, struct extent extent)
{
    return slice_of(p->bytes.ptr + extent.start, extent.len);
}

/* --- Planning */

/* What a planned entry counts as temporary data, besides its body. */
enum { PLANNED_ENTRY_BYTES = 12 };

static bool plan_entry(struct stream_plan *p, const struct rdb_stream_entry *entry)
{
    struct extent body = {.start = p->bytes.len};
    buf_put_u32(&p->bytes, entry->n_strings);
    for (uint32_t i = 0; i < entry->n_strings; i++) {
        buf_put_bytes(&p->bytes, entry->strings[i]);
    }
    body.len = p->bytes.len - body.start;
    p->body_bytes += body.len;
    *array_push(p->entries, p->n_entries, p->cap_entries) = (struct planned_entry){own_id(entry->id), body};
    return command_charge(p->c, entry->n_strings * sizeof(uint32_t) * HELD_BYTE_WORK) &&
           command_may_borrow(p->c, p->body_bytes + (uint64_t)p->n_entries * PLANNED_ENTRY_BYTES) &&
           restore_element_fits(p->restore, body.len, command_value_limit(p->c) + LIMIT_VALUE_BYTES);
}

static bool plan_name(struct stream_plan *p, slice_t name, const char *what, struct extent *extent)
{
    *extent = (struct extent){p->bytes.len, name.len};
    buf_append_slice(&p->bytes, name);
    return stream_arg_name(p->c, name, what);
}

static bool plan_record(struct stream_plan *p, const struct rdb_item *item)
{
    struct planned_record *record = array_push(p->records, p->n_records, p->cap_records);
    *record = (struct planned_record){.kind = item->kind};
    if (item->kind == RDB_STREAM_GROUP) {
        record->group = item->group;
        p->group_bytes += STREAM_GROUP_BYTES + item->group.name.len;
        return plan_name(p, item->group.name, "the group", &record->name);
    }
    if (!command_charge(p->c, item->group.name.len + item->consumer.name.len)) {
        return false;
    }
    if (item->kind == RDB_STREAM_CONSUMER) {
        record->consumer = item->consumer;
        p->group_bytes += STREAM_CONSUMER_BYTES + item->consumer.name.len;
        return plan_name(p, item->consumer.name, "the consumer", &record->name);
    }
    struct stream_id id = own_id(item->pending.id);
    record->pending = item->pending;
    p->group_bytes += STREAM_PEND_BYTES + pend_name_bytes(item->consumer.name.len);
    *array_push(p->entries, p->n_entries, p->cap_entries) = (struct planned_entry){.id = id};
    return ((id.ms > 0 || id.seq > 0) && !stream_id_less(own_id(p->info.last_id), id)) ||
           restore_refuse(p->restore, "a pending entry has an ID that the stream cannot have had");
}

static bool plan_item(struct stream_plan *p, const struct rdb_item *item)
{
    if (item->kind == RDB_STREAM_INFO) {
        p->info = item->info;
        return true;
    }
    return command_charge(p->c, RECORD_WORK) &&
           (item->kind == RDB_STREAM_ENTRY ? plan_entry(p, &item->entry) : plan_record(p, item));
}

/* The name of a group has the scope 0, and that of a consumer has the number of its group. */
struct scoped_name {
    uint32_t scope;
    slice_t name;
};

static int compare_names(const void *a, const void *b)
{
    const struct scoped_name *x = a, *y = b;
    return x->scope != y->scope ? (x->scope > y->scope) - (x->scope < y->scope) : slice_compare(x->name, y->name);
}

static bool names_are_unique(struct stream_plan *p)
{
    struct scoped_name *names = xcalloc(p->n_records + 1, sizeof *names);
    uint32_t n = 0, groups = 0;
    for (uint32_t i = 0; i < p->n_records; i++) {
        bool is_group = p->records[i].kind == RDB_STREAM_GROUP;
        groups += is_group;
        if (p->records[i].kind != RDB_STREAM_PENDING) {
            names[n++] = (struct scoped_name){is_group ? 0 : groups, bytes_of(p, p->records[i].name)};
        }
    }
    qsort(names, n, sizeof *names, compare_names);
    bool unique = true;
    for (uint32_t i = 1; i < n && unique; i++) {
        unique = compare_names(&names[i - 1], &names[i]) != 0;
    }
    free(names);
    return unique || restore_refuse(p->restore, "a group or consumer is repeated");
}

static int compare_entries(const void *a, const void *b)
{
    return stream_id_cmp(((const struct planned_entry *)a)->id, ((const struct planned_entry *)b)->id);
}

/* Merges the IDs of the pending entries into the entries, so that each ID remains once, with its body if it has one. */
static void merge_pending_ids(struct stream_plan *p)
{
    if (p->n_entries == p->info.length) {
        return;
    }
    qsort(p->entries, p->n_entries, sizeof *p->entries, compare_entries);
    uint32_t n = 0;
    for (uint32_t i = 0; i < p->n_entries; i++) {
        if (n == 0 || compare_entries(&p->entries[n - 1], &p->entries[i]) != 0) {
            p->entries[n++] = p->entries[i];
        } else if (p->entries[i].body.len > 0) {
            p->entries[n - 1] = p->entries[i];
        }
    }
    p->n_entries = n;
}

/* --- Building */

static bool apply(struct stream_plan *p, enum queue_op_kind kind, struct buf *take_op)
{
    struct reader result;
    bool done = stream_change(p->c, &p->stream, kind, take_op, &result);
    buf_fini(take_op);
    return done;
}

static bool add_entry(struct stream_plan *p, uint32_t index)
{
    const struct planned_entry *entry = &p->entries[index];
    slice_t body = entry->body.len > 0 ? bytes_of(p, entry->body) : SLICE_LIT("\0\0\0\0");
    struct buf op = {0};
    queue_put_publish(&op, 1);
    queue_put_item(&op, &(struct publish_item){.topic = p->stream.topic,
                                               .flags = MESSAGE_FIELDS | MESSAGE_ID,
                                               .id = entry->id,
                                               .trim_maxlen = UINT64_MAX,
                                               .body = body});
    return apply(p, QUEUE_OP_PUBLISH, &op) &&
           (stream_partition(&p->stream)->end > p->first_offset + index ||
            command_error(p->c, "ERR", "the message store filled up, and the key is now absent: delete some messages"));
}

/* Returns the milliseconds since a Unix time, which is first limited to the range from 0 to now. */
static uint64_t age_ms(const struct command_context *c, int64_t unix_ms)
{
    return unix_ms <= 0 ? c->wall_ms : (uint64_t)unix_ms < c->wall_ms ? c->wall_ms - (uint64_t)unix_ms : 0;
}

static bool add_pending(struct stream_plan *p, const struct queue_group *owner, const struct rdb_stream_pending *from)
{
    uint8_t offset[sizeof(uint64_t)];
    struct buf op = {0};
    le64_put(offset, queue_sm_find_id(p->stream.sm, p->stream.topic, 0, own_id(from->id)));
    queue_put_take(&op, &(struct queue_take){
                            .topic = p->stream.topic,
                            .group = owner->group,
                            .consumer = owner->consumer,
                            .idle_ms = age_ms(p->c, from->delivered_ms),
                            .retries = from->deliveries < UINT32_MAX ? (uint32_t)from->deliveries : UINT32_MAX - 1,
                            .force = true,
                            .n = 1,
                            .offsets = slice_of(offset, sizeof offset),
                        });
    return apply(p, QUEUE_OP_TAKE, &op);
}

/* Creates a record. `owner` holds the names of the latest group and consumer. */
static bool add_record(struct stream_plan *p, const struct planned_record *record, struct queue_group *owner)
{
    if (record->kind == RDB_STREAM_PENDING) {
        return add_pending(p, owner, &record->pending);
    }
    bool is_group = record->kind == RDB_STREAM_GROUP;
    struct buf op = {0};
    *(is_group ? &owner->group : &owner->consumer) = bytes_of(p, record->name);
    owner->action = is_group ? GROUP_CREATE : GROUP_CREATE_CONSUMER;
    queue_put_group(&op, owner);
    return apply(p, QUEUE_OP_GROUP, &op);
}

static bool erase_deleted_entries(struct stream_plan *p)
{
    struct buf offsets = {0}, op = {0};
    struct queue_erase erase = {.topic = p->stream.topic, .trims = true};
    for (uint32_t i = 0; i < p->n_entries; i++) {
        if (p->entries[i].body.len == 0) {
            buf_put_u64(&offsets, p->first_offset + i);
            erase.n++;
        }
    }
    erase.offsets = buf_slice(&offsets);
    queue_put_erase(&op, &erase);
    buf_fini(&offsets);
    return apply(p, QUEUE_OP_ERASE, &op);
}

static bool set_counters(struct stream_plan *p)
{
    struct buf op = {0};
    queue_put_set_id(&op, &(struct queue_set_id){.topic = p->stream.topic,
                                                 .id = own_id(p->info.last_id),
                                                 .max_deleted = own_id(p->info.max_deleted_id),
                                                 .added = p->info.entries_added,
                                                 .may_lower = true});
    return apply(p, QUEUE_OP_SET_ID, &op);
}

/* No operation sets these times. The consumer was created by this command, so no snapshot in progress includes it. */
static void set_times(const struct command_context *c, struct consumer *consumer,
                      const struct rdb_stream_consumer *from)
{
    uint64_t active_ms = c->now_ms - age_ms(c, from->active_ms);
    consumer->seen_ms = c->now_ms - age_ms(c, from->seen_ms);
    consumer->active_ms = from->active_ms < 0 ? UINT64_MAX : active_ms == UINT64_MAX ? 0 : active_ms;
}

/* Sets the positions of the groups and the times of the consumers, which the other operations would have disturbed. */
static bool set_progress(struct stream_plan *p)
{
    const struct stream *s = &p->stream;
    const struct position *group = NULL;
    bool ok = true;
    for (uint32_t i = 0; ok && i < p->n_records; i++) {
        const struct planned_record *record = &p->records[i];
        slice_t name = bytes_of(p, record->name);
        if (record->kind == RDB_STREAM_GROUP) {
            struct stream_id id = own_id(record->group.last_id);
            uint64_t read = record->group.lacks_entries_read ? part_entries_up_to(stream_partition(s), id)
                                                             : (uint64_t)record->group.entries_read;
            ok = stream_set_group_id(p->c, s, name, id, read);
            group = stream_find_group(s, name);
        } else if (record->kind == RDB_STREAM_CONSUMER) {
            set_times(p->c, consumer_find(s->sm, group, name), &record->consumer);
        }
    }
    return ok;
}

static bool fill(struct stream_plan *p)
{
    struct queue_group owner = {.topic = p->stream.topic, .start = SEEK_END};
    bool ok = true;
    p->first_offset = stream_partition(&p->stream)->end;
    for (uint32_t i = 0; ok && i < p->n_entries; i++) {
        ok = add_entry(p, i);
    }
    for (uint32_t i = 0; ok && i < p->n_records; i++) {
        ok = add_record(p, &p->records[i], &owner);
    }
    return ok && erase_deleted_entries(p) && set_counters(p) && set_progress(p);
}

static bool store(struct stream_plan *p)
{
    struct command_context *c = p->c;
    uint64_t small_bytes = p->body_bytes <= SMALL_STREAM_BYTES ? p->body_bytes : 0;
    merge_pending_ids(p);
    p->stream.key = p->restore->key;
    p->stream.key.expire_ms = p->restore->expire_ms;
    if (!stream_may_take_name(c, p->stream.key.name) || !stream_may_store(c, p->n_entries, p->body_bytes) ||
        !command_has_room(c, c->argv[1], small_bytes + p->group_bytes) || !stream_create(c, &p->stream)) {
        return false;
    }
    bool filled = fill(p);
    if (!filled) {
        key_delete(c, &p->stream.key);
    }
    return filled;
}

bool restore_stream(struct restore *r)
{
    struct stream_plan p = {.restore = r, .c = r->c};
    const struct rdb_item *item;
    do {
        item = restore_next(r);
    } while (item != NULL && plan_item(&p, item));
    bool ok = r->complete && names_are_unique(&p) && (r->is_absent || store(&p));
    buf_fini(&p.bytes);
    free(p.entries);
    free(p.records);
    return ok;
}
