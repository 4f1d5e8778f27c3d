/* Keeps message chunks identical on all PBFT replicas, and encodes and decodes a snapshot's chunk table
 * (queue_log_bft.h).
 *
 * The table is u32 magic and u32 number of partitions. Each partition follows as u64 topic, u32 partition and u32
 * number of chunks. Each of its chunks follows as u64 base (its first offset), u32 span, u32 count, u32 bytes, first ID
 * and last ID (u64 ms and u64 seq each), and the digest. The list of locations has u64 file, u32 offset and u32 bytes
 * for each chunk.
 *
 * Replicas discard unneeded chunks at different times. To keep that from affecting the shared state, an OPEN chunk (one
 * that still accepts messages) is dropped only when the state machine trims it, and the table lists only the chunks
 * that are needed at the snapshot's entry. */
#include "nodes/queue_node/log/queue_log_internal.h"

#include "utils/alloc.h"

#include <stdlib.h>

enum {
    TABLE_MAGIC = 0x31455153 /* "SQE1" */,
    PART_ROW_BYTES = 16,
    CHUNK_ROW_BYTES = 52 + QUEUE_DIGEST_BYTES,
    LOCATION_BYTES = 16
};

void bft_close_chunks(struct queue_log *q)
{
    while (q->open_bytes > (uint64_t)q->o.chunk_bytes * BFT_OPEN_CHUNKS) {
        young_close(q, CONTAINER_OF(q->open.next, struct young, link));
    }
}

void bft_trim_chunks(struct queue_log *q, struct part *p, uint64_t start)
{
    const struct chunk *c = p->n > 0 ? part_chunk(p, p->n - 1) : NULL;
    if (c != NULL && c->state == CHUNK_OPEN && chunk_last(c) < start && !chunk_needed(q, p, c)) {
        chunk_drop(q, p, c->base);
    }
}

/* Recounts the chunks that are open or still needed. Unneeded chunks are left out, because another replica may already
 * have discarded them. */
void queue_log_each_chunk_count(struct queue_log *q, void (*fn)(void *arg, uint64_t topic, uint32_t chunks), void *arg)
{
    list_each (it, &q->parts) {
        const struct part *p = CONTAINER_OF(it, struct part, all);
        uint32_t chunks = 0;
        for (uint32_t i = 0; i < p->n; i++) {
            const struct chunk *c = part_chunk(p, i);
            chunks += c->state == CHUNK_OPEN || chunk_needed(q, p, c);
        }
        fn(arg, p->topic, chunks);
    }
}

static void add_chunks(void *sum, uint64_t topic, uint32_t chunks)
{
    (void)topic;
    *(uint32_t *)sum += chunks;
}

static void count_chunks(struct queue_log *q)
{
    q->bft_chunks = 0;
    queue_log_each_chunk_count(q, add_chunks, &q->bft_chunks);
}

uint32_t queue_log_chunks_bound(const struct queue_log *q)
{
    return q->bft_chunks;
}

bool queue_log_full(struct queue_log *q, uint64_t limit)
{
    if (q->bft_chunks >= limit && q->counted_for == 0) {
        count_chunks(q);
        q->counted_for = (uint32_t)(limit / 64);
    } else if (q->counted_for > 0) {
        q->counted_for--;
    }
    return q->bft_chunks >= limit;
}

void queue_log_import_done(struct queue_log *q)
{
    count_chunks(q);
    q->counted_for = 0;
}

void queue_log_close_chunks(struct queue_log *q)
{
    while (!list_empty(&q->open)) {
        young_close(q, CONTAINER_OF(q->open.next, struct young, link));
    }
    queue_log_import_done(q);
}

static void drop_unneeded(struct queue_log *q)
{
    list_each (it, &q->parts) {
        struct part *p = CONTAINER_OF(it, struct part, all);
        for (uint32_t i = 0; i < p->n; i++) {
            struct chunk *c = part_chunk(p, i);
            if (!chunk_needed(q, p, c)) {
                chunk_release(q, p, c);
            }
        }
        part_compact(p, 0, p->n);
    }
}

static int by_name(const void *a, const void *b)
{
    const struct part *x = *(struct part *const *)a, *y = *(struct part *const *)b;
    if (x->topic != y->topic) {
        return x->topic < y->topic ? -1 : 1;
    }
    return x->partition < y->partition ? -1 : x->partition > y->partition;
}

/* Returns the partitions that have chunks, sorted by topic and partition number, and sets *n to their number. The
 * caller frees the array. */
static struct part **parts_sorted(const struct queue_log *q, uint32_t *n)
{
    struct part **all = xmalloc((q->parts_by_id.count + 1) * sizeof *all);
    *n = 0;
    list_each (it, &q->parts) {
        struct part *p = CONTAINER_OF(it, struct part, all);
        all[*n] = p;
        *n += p->n > 0;
    }
    qsort(all, *n, sizeof *all, by_name);
    return all;
}

static void put_row(const struct part *p, const struct chunk *c, struct buf *table, struct buf *locations)
{
    uint32_t at;
    buf_put_u64(locations, chunk_location(c, &at)->number);
    buf_put_u32(locations, at);
    buf_put_u32(locations, c->bytes);
    buf_put_u64(table, c->base);
    buf_put_u32(table, c->span);
    buf_put_u32(table, c->count);
    buf_put_u32(table, c->bytes);
    stream_id_write(table, c->first_id);
    stream_id_write(table, c->last_id);
    buf_append(table, part_digest(p, c), QUEUE_DIGEST_BYTES);
}

void queue_log_describe(struct queue_log *q, struct buf *table, struct buf *locations, struct buf *files)
{
    uint32_t n;
    while (!list_empty(&q->closed)) {
        young_write(q, CONTAINER_OF(q->closed.next, struct young, link));
    }
    log_files_begin(q);
    struct part **all = parts_sorted(q, &n);
    buf_put_u32(table, TABLE_MAGIC);
    buf_put_u32(table, n);
    for (uint32_t i = 0; i < n; i++) {
        buf_put_u64(table, all[i]->topic);
        buf_put_u32(table, all[i]->partition);
        buf_put_u32(table, all[i]->n);
        for (uint32_t k = 0; k < all[i]->n; k++) {
            put_row(all[i], part_chunk(all[i], k), table, locations);
        }
    }
    free(all);
    log_files_end(q, files);
}

void queue_log_bft_snapshot(struct queue_log *q, struct buf *table, struct buf *locations, struct buf *files)
{
    syn_assert(q->o.digest != NULL);
    queue_log_close_chunks(q);
    drop_unneeded(q);
    queue_log_describe(q, table, locations, files);
}

/* --- Reading a chunk table, from disk or from another replica */

struct row {
    uint64_t topic;
    uint32_t partition;
    struct chunk c;
    uint32_t bytes;
    const uint8_t *digest;
};
/* Receives one row of a chunk table. Returning false stops the reading and makes it fail. */
typedef bool (*row_fn)(void *arg, const struct row *row);

static bool get_rows(struct reader *r, struct row *row, uint32_t n, row_fn fn, void *arg)
{
    for (uint32_t i = 0; i < n; i++) {
        row->c = (struct chunk){.base = reader_u64(r)};
        row->c.span = reader_u32(r);
        row->c.count = reader_u32(r);
        row->bytes = reader_u32(r);
        row->c.first_id = stream_id_read(r);
        row->c.last_id = stream_id_read(r);
        row->digest = reader_take(r, QUEUE_DIGEST_BYTES).ptr;
        if (!r->ok || !fn(arg, row)) {
            return false;
        }
    }
    return true;
}

/* Calls `fn` for each chunk in the table. Returns false if the table is malformed or `fn` fails. */
static bool table_read(slice_t table, row_fn fn, void *arg)
{
    struct reader r = reader_of(table);
    bool ok = reader_u32(&r) == TABLE_MAGIC;
    uint32_t parts = reader_u32(&r);
    struct row row = {0};
    ok = ok && r.ok && parts <= reader_left(&r) / PART_ROW_BYTES;
    for (uint32_t i = 0; i < parts && ok; i++) {
        uint64_t topic = reader_u64(&r);
        uint32_t partition = reader_u32(&r), n = reader_u32(&r);
        bool ascends = i == 0 || topic > row.topic || (topic == row.topic && partition > row.partition);
        row.topic = topic;
        row.partition = partition;
        ok = r.ok && ascends && n > 0 && n <= reader_left(&r) / CHUNK_ROW_BYTES && get_rows(&r, &row, n, fn, arg);
    }
    return ok && reader_done(&r);
}

static bool add_digest(void *arg, const struct row *row)
{
    buf_append(arg, row->digest, QUEUE_DIGEST_BYTES);
    return true;
}

bool queue_table_digests(slice_t table, struct buf *out)
{
    return table_read(table, add_digest, out);
}

struct restoring {
    struct queue_log *q;
    struct reader locations;
};

static bool restore_row(void *arg, const struct row *row)
{
    struct restoring *s = arg;
    struct chunk c = row->c;
    uint64_t file = reader_u64(&s->locations);
    c.at = reader_u32(&s->locations);
    struct part *p = part_get(s->q, row->topic, row->partition);
    if (reader_u32(&s->locations) != row->bytes || !s->locations.ok || !chunk_restore(s->q, p, c, file, row->bytes)) {
        return false;
    }
    memcpy(part_digest(p, part_chunk(p, p->n - 1)), row->digest, QUEUE_DIGEST_BYTES);
    s->q->bft_chunks++;
    return true;
}

bool queue_log_bft_restore(struct queue_log *q, slice_t table, slice_t locations)
{
    syn_assert(q->o.digest != NULL && list_empty(&q->parts) && list_empty(&q->files) && list_empty(&q->writes));
    struct restoring s = {q, reader_of(locations)};
    bool ok = table_read(table, restore_row, &s) && reader_done(&s.locations) && places_are_apart(q);
    if (!ok) {
        log_clear(q);
    }
    return ok;
}

bool queue_chunk_location(slice_t locations, uint32_t number, uint64_t *file, uint32_t *at, uint32_t *bytes)
{
    if (number >= locations.len / LOCATION_BYTES) {
        return false;
    }
    const uint8_t *p = locations.ptr + (size_t)number * LOCATION_BYTES;
    *file = le64_get(p);
    *at = le32_get(p + 8);
    *bytes = le32_get(p + 12);
    return true;
}
