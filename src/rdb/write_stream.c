/* Writes streams, in the format that read_stream.c describes. */
#include "rdb/packed.h"
#include "rdb/writer_state.h"
#include "utils/array.h"
#include "utils/slice_order.h"

/* These are Redis' default limits for a node. */
enum { NODE_ENTRIES_MAX = 100, NODE_BYTES_MAX = 4096 };

struct consumer_writer {
    struct buf name, pending_ids;
    int64_t seen_ms;
};

struct group_writer {
    struct buf name;
    struct rdb_stream_id last_id;
    int64_t entries_read;
    struct consumer_writer *consumers;
    struct rdb_stream_pending *pending;
    uint32_t n_consumers, cap_consumers, n_pending, cap_pending;
};

struct stream_writer {
    /* The unfinished node. `node_fields` are those of its first entry, and `node_values` counts the listpack. */
    struct rdb_stream_id node_id;
    struct buf node_fields, node_entries, scratch;
    uint64_t node_length, node_values;

    struct rdb_stream_id first_id;
    uint64_t length;
    struct rdb_stream_info info;
    struct group_writer *groups;
    uint32_t n_groups, cap_groups;
};

static struct stream_writer *stream_of(struct rdb_value *v)
{
    if (v->stream == NULL) {
        v->stream = xcalloc(1, sizeof *v->stream);
    }
    return v->stream;
}

static void put_raw_id(struct buf *out, struct rdb_stream_id id)
{
    buf_put_u64(out, __builtin_bswap64(id.ms));
    buf_put_u64(out, __builtin_bswap64(id.seq));
}

static void put_id(struct buf *out, struct rdb_stream_id id)
{
    rdb_put_length(out, id.ms);
    rdb_put_length(out, id.seq);
}

static void end_node(struct rdb_value *v)
{
    struct stream_writer *s = v->stream;
    struct buf *head = &s->scratch;
    buf_clear(head);
    listpack_put_integer(head, (int64_t)s->node_length);
    listpack_put_integer(head, 0); /* deleted entries */
    buf_append_slice(head, buf_slice(&s->node_fields));
    listpack_put_integer(head, 0);

    size_t bytes = head->len + s->node_entries.len;
    rdb_put_length(&v->body, STREAM_ID_BYTES);
    put_raw_id(&v->body, s->node_id);
    rdb_put_length(&v->body, bytes + LISTPACK_OVERHEAD_BYTES);
    listpack_put_header(&v->body, bytes, s->node_values + 3);
    buf_append_slice(&v->body, buf_slice(head));
    buf_append_slice(&v->body, buf_slice(&s->node_entries));
    buf_put_u8(&v->body, PACKED_END);

    v->count++;
    s->node_length = 0;
    buf_clear(&s->node_entries);
}

/* Replaces the contents of `out` with the counted list of an entry's fields. */
static slice_t encode_fields(struct buf *out, const struct rdb_stream_entry *entry)
{
    buf_clear(out);
    listpack_put_integer(out, entry->n_strings / 2);
    for (uint32_t i = 0; i < entry->n_strings; i += 2) {
        listpack_put_string(out, entry->strings[i]);
    }
    return buf_slice(out);
}

void rdb_add_entry(struct rdb_value *v, const struct rdb_stream_entry *entry)
{
    struct stream_writer *s = stream_of(v);
    struct buf *out = &s->node_entries;
    uint32_t n_fields = entry->n_strings / 2;
    if (s->length++ == 0) {
        s->first_id = entry->id;
    }
    if (s->node_length++ == 0) {
        s->node_id = entry->id;
        s->node_values = 1 + n_fields;
        encode_fields(&s->node_fields, entry);
    }
    bool shares_fields = slice_eq(encode_fields(&s->scratch, entry), buf_slice(&s->node_fields));
    listpack_put_integer(out, shares_fields ? ENTRY_SHARES_FIELDS : 0);
    listpack_put_integer(out, (int64_t)(entry->id.ms - s->node_id.ms));
    listpack_put_integer(out, (int64_t)(entry->id.seq - s->node_id.seq));
    if (!shares_fields) {
        listpack_put_integer(out, n_fields);
    }
    for (uint32_t i = 0; i < entry->n_strings; i++) {
        if (!shares_fields || i % 2 == 1) {
            listpack_put_string(out, entry->strings[i]);
        }
    }
    uint32_t n_values = 3 + (shares_fields ? n_fields : 1 + entry->n_strings);
    listpack_put_integer(out, n_values);
    s->node_values += n_values + 1;
    if (s->node_length == NODE_ENTRIES_MAX || s->node_fields.len + out->len >= NODE_BYTES_MAX) {
        end_node(v);
    }
}

void rdb_set_stream_info(struct rdb_value *v, const struct rdb_stream_info *info)
{
    stream_of(v)->info = *info;
}

void rdb_add_group(struct rdb_value *v, const struct rdb_stream_group *group)
{
    struct stream_writer *s = stream_of(v);
    struct group_writer *added = array_push(s->groups, s->n_groups, s->cap_groups);
    *added = (struct group_writer){.last_id = group->last_id, .entries_read = group->entries_read};
    buf_append_slice(&added->name, group->name);
}

static struct group_writer *latest_group(const struct rdb_value *v)
{
    syn_assert(v->stream != NULL && v->stream->n_groups > 0);
    return &v->stream->groups[v->stream->n_groups - 1];
}

void rdb_add_consumer(struct rdb_value *v, const struct rdb_stream_consumer *consumer)
{
    struct group_writer *g = latest_group(v);
    struct consumer_writer *added = array_push(g->consumers, g->n_consumers, g->cap_consumers);
    *added = (struct consumer_writer){.seen_ms = consumer->seen_ms};
    buf_append_slice(&added->name, consumer->name);
}

static int compare_consumer(const void *name, const void *consumer)
{
    return slice_compare(*(const slice_t *)name, buf_slice(&((const struct consumer_writer *)consumer)->name));
}

bool rdb_add_pending(struct rdb_value *v, slice_t consumer, const struct rdb_stream_pending *pending)
{
    struct group_writer *g = latest_group(v);
    struct consumer_writer *owner = g->n_consumers > 0 ? &g->consumers[g->n_consumers - 1] : NULL;
    if (owner != NULL && compare_consumer(&consumer, owner) != 0) {
        owner = bsearch(&consumer, g->consumers, g->n_consumers - 1, sizeof *owner, compare_consumer);
    }
    if (owner != NULL) {
        put_raw_id(&owner->pending_ids, pending->id);
        *array_push(g->pending, g->n_pending, g->cap_pending) = *pending;
    }
    return owner != NULL;
}

static int compare_pending(const void *a, const void *b)
{
    return rdb_stream_id_compare(((const struct rdb_stream_pending *)a)->id,
                                 ((const struct rdb_stream_pending *)b)->id);
}

static void put_group(struct buf *out, struct group_writer *g, bool with_counters)
{
    rdb_put_string(out, buf_slice(&g->name));
    put_id(out, g->last_id);
    if (with_counters) {
        rdb_put_length(out, (uint64_t)g->entries_read);
    }
    if (g->n_pending > 0) {
        qsort(g->pending, g->n_pending, sizeof *g->pending, compare_pending);
    }
    rdb_put_length(out, g->n_pending);
    for (uint32_t i = 0; i < g->n_pending; i++) {
        put_raw_id(out, g->pending[i].id);
        buf_put_u64(out, (uint64_t)g->pending[i].delivered_ms);
        rdb_put_length(out, g->pending[i].deliveries);
    }
    rdb_put_length(out, g->n_consumers);
    for (uint32_t i = 0; i < g->n_consumers; i++) {
        const struct consumer_writer *consumer = &g->consumers[i];
        rdb_put_string(out, buf_slice(&consumer->name));
        buf_put_u64(out, (uint64_t)consumer->seen_ms);
        rdb_put_length(out, consumer->pending_ids.len / STREAM_ID_BYTES);
        buf_append_slice(out, buf_slice(&consumer->pending_ids));
    }
}

/* Returns true if the stream has a counter that Redis would not derive from the encoding without counters. */
static bool needs_counters(const struct stream_writer *s)
{
    bool needed = s->info.entries_added > s->length || s->info.max_deleted_id.ms > 0 || s->info.max_deleted_id.seq > 0;
    for (uint32_t i = 0; i < s->n_groups && !needed; i++) {
        const struct group_writer *g = &s->groups[i];
        bool read_all = rdb_stream_id_compare(g->last_id, s->info.last_id) == 0;
        needed = g->entries_read != (read_all ? (int64_t)s->length : -1);
    }
    return needed;
}

void rdb_end_stream(struct rdb_value *v)
{
    struct stream_writer *s = stream_of(v);
    bool with_counters = needs_counters(s);
    v->encoding = with_counters ? ENCODING_STREAM_COUNTERS : ENCODING_STREAM;
    v->version = with_counters ? VERSION_REDIS_7_0 : VERSION_REDIS_5_0;
    if (s->node_length > 0) {
        end_node(v);
    }
    rdb_put_length(&v->body, s->length);
    put_id(&v->body, s->info.last_id);
    if (with_counters) {
        put_id(&v->body, s->first_id);
        put_id(&v->body, s->info.max_deleted_id);
        /* XADD can take the counter beyond the signed range that XSETID and the reader accept. */
        uint64_t added = s->info.entries_added < INT64_MAX ? s->info.entries_added : INT64_MAX;
        rdb_put_length(&v->body, added > s->length ? added : s->length);
    }
    rdb_put_length(&v->body, s->n_groups);
    for (uint32_t i = 0; i < s->n_groups; i++) {
        put_group(&v->body, &s->groups[i], with_counters);
    }
}

void rdb_free_stream(struct stream_writer *s)
{
    if (s == NULL) {
        return;
    }
    for (uint32_t i = 0; i < s->n_groups; i++) {
        struct group_writer *g = &s->groups[i];
        for (uint32_t j = 0; j < g->n_consumers; j++) {
            buf_fini(&g->consumers[j].name);
            buf_fini(&g->consumers[j].pending_ids);
        }
        buf_fini(&g->name);
        free(g->consumers);
        free(g->pending);
    }
    buf_fini(&s->node_fields);
    buf_fini(&s->node_entries);
    buf_fini(&s->scratch);
    free(s->groups);
    free(s);
}
