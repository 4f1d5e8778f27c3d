/* Assembles the message chunks of another replica's state during PBFT state transfer (queue_log_bft.h). It reuses the
 * chunks that this node already has, and imports those that were fetched. Raft's merge shares the insertion functions.
 *
 * Although a quorum has signed the chunks' digests, anything that could break an invariant is still validated. An
 * imported chunk stays in memory until it is written, so the caller must not fetch chunks much faster than that. */
#include "nodes/queue_node/log/queue_log_internal.h"

#include "utils/alloc.h"

#include <stdlib.h>

/* Sets *i to the index at which chunk `c` belongs among the chunks of `p`. Returns false if its offsets overlap one of
 * them. */
static bool find_insert_index(const struct part *p, const struct chunk *c, uint32_t *i)
{
    *i = part_search(p, c->base);
    return *i == p->n || part_chunk(p, *i)->base > chunk_last(c);
}

void chunk_insert_young(struct queue_log *q, struct part *p, uint32_t i, struct chunk c, struct chunk_data take_data)
{
    struct young *y = xcalloc(1, sizeof *y);
    *y = (struct young){.part = p, .base = c.base, .serial = q->next_serial++, .data = take_data};
    list_push_back(&q->closed, &y->link);
    q->young_bytes += c.bytes;
    c.state = CHUNK_CLOSED;
    c.young = y;
    *part_insert(p, i) = c;
    young_write(q, y);
}

struct chunk *chunk_insert_stored(struct queue_log *q, struct part *p, const struct chunk *other)
{
    struct chunk c = *other;
    uint32_t i;
    if (!find_insert_index(p, &c, &i)) {
        return NULL;
    }
    c.moving = 0;
    c.notes = NULL;
    struct log_file *f = file_find(q, other->file->number);
    f = f != NULL ? f : file_new(q, other->file->number);
    file_gain(f, c.bytes);
    f->extent = (uint64_t)c.at + c.bytes > f->extent ? (uint64_t)c.at + c.bytes : f->extent;
    c.file = f;
    struct chunk *to = part_insert(p, i);
    *to = c;
    return to;
}

bool queue_log_import(struct queue_log *q, slice_t bytes)
{
    uint64_t topic;
    uint32_t partition, i;
    struct chunk c;
    struct chunk_data d;
    if (!chunk_describe(bytes, &topic, &partition, &c) || !chunk_data_load(&d, bytes, topic, partition, &c)) {
        return false;
    }
    struct part *p = part_get(q, topic, partition);
    if (!find_insert_index(p, &c, &i)) {
        chunk_data_fini(&d);
        return false;
    }
    chunk_insert_young(q, p, i, c, d);
    return true;
}

struct reusable_chunk {
    const uint8_t *digest;
    const struct part *part;
    const struct chunk *chunk;
};

static int by_digest(const void *a, const void *b)
{
    return memcmp(((const struct reusable_chunk *)a)->digest, ((const struct reusable_chunk *)b)->digest,
                  QUEUE_DIGEST_BYTES);
}

/* Returns the chunks that can be reused, sorted by digest, and sets *n to their number. The caller frees the array.
 * Damaged chunks are left out, and so are chunks whose write has not started, because they have no digest yet. */
static struct reusable_chunk *reusable_chunks(const struct queue_log *q, size_t *n)
{
    size_t max = 0;
    list_each (it, &q->parts) {
        max += CONTAINER_OF(it, struct part, all)->n;
    }
    struct reusable_chunk *all = xmalloc((max + 1) * sizeof *all);
    *n = 0;
    list_each (it, &q->parts) {
        const struct part *p = CONTAINER_OF(it, struct part, all);
        for (uint32_t i = 0; i < p->n; i++) {
            const struct chunk *c = part_chunk(p, i);
            if (c->state == CHUNK_WRITING || (c->state == CHUNK_STORED && !c->damaged)) {
                all[(*n)++] = (struct reusable_chunk){part_digest(p, c), p, c};
            }
        }
    }
    qsort(all, *n, sizeof *all, by_digest);
    return all;
}

static bool adopt(struct queue_log *q, const struct reusable_chunk *k)
{
    if (k->chunk->state == CHUNK_WRITING) {
        return queue_log_import(q, buf_slice(&k->chunk->young->data.bytes));
    }
    struct part *p = part_get(q, k->part->topic, k->part->partition);
    const struct chunk *c = chunk_insert_stored(q, p, k->chunk);
    if (c != NULL) {
        memcpy(part_digest(p, c), k->digest, QUEUE_DIGEST_BYTES);
    }
    return c != NULL;
}

void queue_log_adopt(struct queue_log *q, struct queue_log *from, slice_t digests, uint8_t *present)
{
    size_t n;
    struct reusable_chunk *all = reusable_chunks(from, &n);
    for (size_t i = 0; i < digests.len / QUEUE_DIGEST_BYTES; i++) {
        struct reusable_chunk key = {.digest = digests.ptr + i * QUEUE_DIGEST_BYTES};
        const struct reusable_chunk *k = bsearch(&key, all, n, sizeof *all, by_digest);
        if (k != NULL && adopt(q, k)) {
            present[i] = 1;
        }
    }
    free(all);
}
