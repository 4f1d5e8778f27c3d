/* Keeps the messages of small streams in the replicated state (docs/internals/queue.md, "Small streams").
 *
 * partition.small holds a record for each message from the partition's floor on: u64 offset, u8 flags and the
 * length-prefixed body. Its allocation has no spare room, because there may be millions of such streams. */
#include "nodes/queue_node/machine/queue_internal.h"

#include "utils/alloc.h"

enum { RECORD_HEAD_BYTES = sizeof(uint64_t) + 1 + sizeof(uint32_t) };

/* Without a cache, streams stay small only while a group's streams count less than this many full ones (64 MiB). Their
 * messages would otherwise use up the memory that new streams need. */
enum { FULL_STREAMS_WITHOUT_CACHE = 2048 };

static struct reader records_of(const struct partition *p)
{
    return reader_of(p->small.len > 0 ? slice_of(p->small.ptr, p->small.len) : SLICE_LIT(""));
}

/* Reads the next record, except for its ID. Returns false at the end, and if the record is malformed. */
static bool next_record(struct reader *r, struct queue_appended *m)
{
    if (reader_left(r) == 0) {
        return false;
    }
    m->offset = reader_u64(r);
    m->flags = reader_u8(r);
    m->body = reader_bytes(r);
    return r->ok;
}

static void resize(struct partition *p, size_t len)
{
    if (len == 0) {
        free(p->small.ptr);
    }
    p->small.ptr = len > 0 ? xreallocarray(p->small.ptr, len, 1) : NULL;
    p->small.len = (uint32_t)len;
}

/* Hands all messages over to the message store. Their bodies must outlive the operation. */
static void spill(struct queue_sm *sm, struct partition *p)
{
    struct queue_appended m = {.topic = p->topic->id};
    struct id_cursor cursor = {0};
    for (struct reader r = records_of(p); next_record(&r, &m);) {
        m.id = ids_get(&p->ids, &cursor, m.offset);
        queue_emit_appended(sm, &m);
    }
    *(uint8_t **)vec_push(&sm->spilled, sizeof p->small.ptr) = p->small.ptr;
    stream_count_bytes(sm, p->topic, &sm->stream_bytes, -(uint64_t)p->small.len);
    p->small.ptr = NULL;
    p->small.len = 0;
    p->is_small = false;
}

void small_free_spilled(struct queue_sm *sm)
{
    for (size_t i = 0; i < sm->spilled.len; i++) {
        free(*(uint8_t **)vec_at(&sm->spilled, i, sizeof(uint8_t *)));
    }
    vec_fini(&sm->spilled);
}

bool small_append(struct queue_sm *sm, struct partition *p, const struct queue_appended *m)
{
    size_t at = p->small.len, bytes = RECORD_HEAD_BYTES + m->body.len;
    if (bound_reached(sm->opt.bounds, BOUND_SMALL_STREAM_BYTES, at + bytes - 1) ||
        (sm->opt.without_cache &&
         sm->stream_bytes >= FULL_STREAMS_WITHOUT_CACHE * bound_of(sm->opt.bounds, BOUND_SMALL_STREAM_BYTES)) ||
        (sm->opt.has_room != NULL && !sm->opt.has_room(sm->opt.lock_arg, topic_name(p->topic), bytes))) {
        spill(sm, p);
        return false;
    }
    resize(p, at + bytes);
    le64_put(p->small.ptr + at, m->offset);
    p->small.ptr[at + sizeof(uint64_t)] = m->flags;
    le32_put(p->small.ptr + at + sizeof(uint64_t) + 1, (uint32_t)m->body.len);
    if (m->body.len > 0) {
        memcpy(p->small.ptr + at + RECORD_HEAD_BYTES, m->body.ptr, m->body.len);
    }
    stream_count_bytes(sm, p->topic, &sm->stream_bytes, bytes);
    return true;
}

void small_trim(struct queue_sm *sm, struct partition *p)
{
    struct queue_appended m;
    size_t kept = p->small.len;
    for (struct reader r = records_of(p); next_record(&r, &m) && m.offset < p->floor;) {
        kept = reader_left(&r);
    }
    if (kept < p->small.len) {
        memmove(p->small.ptr, p->small.ptr + p->small.len - kept, kept);
        stream_count_bytes(sm, p->topic, &sm->stream_bytes, kept - p->small.len);
        resize(p, kept);
    }
}

bool small_load(struct partition *p, slice_t records)
{
    struct queue_appended m;
    uint64_t least = p->floor;
    if (records.len > SMALL_STREAM_BYTES || p->small.len > 0 || !topic_is_keyed(p->topic)) {
        return false;
    }
    p->is_small = true;
    resize(p, records.len);
    if (records.len > 0) {
        memcpy(p->small.ptr, records.ptr, records.len);
    }
    struct reader r = records_of(p);
    while (next_record(&r, &m) && m.offset >= least && m.offset < p->end) {
        least = m.offset + 1;
        records.len -= RECORD_HEAD_BYTES + m.body.len;
    }
    return records.len == 0;
}

bool small_is_complete(const struct partition *p)
{
    struct queue_appended m;
    uint64_t expected = p->floor;
    for (struct reader r = records_of(p); next_record(&r, &m); expected = part_skip_gap(p, expected + 1)) {
        if (m.offset != expected) {
            return false;
        }
    }
    return !p->is_small || expected == p->end;
}

static const struct partition *small_partition(const struct queue_sm *sm, uint64_t id)
{
    const struct topic *t = topic_find_root(sm, id);
    return t != NULL && t->n_parts > 0 && t->parts[0]->is_small ? t->parts[0] : NULL;
}

bool queue_sm_stream_is_small(const struct queue_sm *sm, uint64_t id)
{
    return small_partition(sm, id) != NULL;
}

bool queue_sm_small_message(const struct queue_sm *sm, uint64_t id, uint64_t offset, struct queue_appended *m)
{
    const struct partition *p = small_partition(sm, id);
    if (p == NULL) {
        return false;
    }
    for (struct reader r = records_of(p); next_record(&r, m) && m->offset <= offset;) {
        if (m->offset == offset) {
            m->id = ids_get(&p->ids, &(struct id_cursor){0}, offset);
            return true;
        }
    }
    return false;
}
