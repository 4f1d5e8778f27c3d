/* Implements queue_log_index.h.
 *
 * Whole chunks suit a sequential reader, and blocks one that jumps. Instead of guessing the pattern, the store reads
 * whole chunks only up to a multiple of what it has served. A sequential reader always has that credit. */
#include "nodes/queue_node/log/queue_log_index.h"

#include "utils/array.h"
#include "utils/crc32c.h"

enum {
    BLOCKS_PER_CHUNK = 64,
    BLOCKS_MAX = 2 * BLOCKS_PER_CHUNK + 1, /* Any two neighbours exceed the size of one block. */
    BLOCK_BYTES_MIN = 256,
    BLOCK_ROW_BYTES = 12,
    INDEX_FIXED_BYTES = 12,
    INDEX_BYTES_MAX = INDEX_FIXED_BYTES + BLOCKS_MAX * BLOCK_ROW_BYTES,
    NEEDED_PERCENT_MIN = 60,
    SIZE_CLASSES = 32,
    CREDIT_PER_BYTE = 3,
    CREDIT_CHUNKS_MAX = 8,
};

struct chunk_notes *chunk_notes(struct chunk *c)
{
    if (c->notes == NULL) {
        c->notes = xcalloc(1, sizeof *c->notes);
        c->notes->min_needed = c->count;
    }
    return c->notes;
}

size_t index_bytes(slice_t chunk)
{
    size_t n = chunk.len >= CHUNK_HEAD_BYTES + sizeof(uint32_t) ? le32_get(chunk.ptr + CHUNK_HEAD_BYTES) : 0;
    return n > 0 ? INDEX_FIXED_BYTES + n * BLOCK_ROW_BYTES : 0;
}

/* In the worst case, the largest messages finish first. */
uint32_t min_needed_of(const struct chunk_data *d, uint32_t first, uint64_t all_bytes)
{
    uint32_t counts[SIZE_CLASSES] = {0}, largest[SIZE_CLASSES] = {0}, needed = d->n - first;
    int64_t spare = -(int64_t)(all_bytes * NEEDED_PERCENT_MIN / 100);
    for (uint32_t i = first; i < d->n; i++) {
        uint32_t bytes = record_bytes(d, i);
        int rank = __builtin_clz(bytes);
        counts[rank]++;
        largest[rank] = bytes > largest[rank] ? bytes : largest[rank];
        spare += bytes;
    }
    for (int rank = 0; rank < SIZE_CLASSES && spare >= 0; rank++) {
        int64_t fit = largest[rank] > 0 ? spare / largest[rank] : 0;
        needed -= fit < counts[rank] ? (uint32_t)fit : counts[rank];
        spare -= (int64_t)counts[rank] * largest[rank];
    }
    return needed;
}

static uint32_t block_bytes(const struct queue_log *q, size_t chunk_bytes)
{
    size_t bytes = (chunk_bytes > q->o.chunk_bytes ? chunk_bytes : q->o.chunk_bytes) / BLOCKS_PER_CHUNK;
    return bytes > BLOCK_BYTES_MIN ? (uint32_t)bytes : BLOCK_BYTES_MIN;
}

static bool is_divisible(const struct queue_log *q, const struct chunk *c)
{
    return c->count > 1 && c->bytes > 2 * block_bytes(q, c->bytes);
}

/* Returns the number of blocks. */
static uint32_t divide(const struct queue_log *q, const struct chunk_data *d, struct block blocks[BLOCKS_MAX])
{
    uint32_t n = 0, most = block_bytes(q, d->bytes.len);
    for (uint32_t i = 0; i < d->n;) {
        uint32_t at = d->at[i], bytes = record_bytes(d, i++);
        while (i < d->n && bytes + record_bytes(d, i) <= most) {
            bytes += record_bytes(d, i++);
        }
        syn_assert(n < BLOCKS_MAX);
        blocks[n++] = (struct block){le32_get(d->bytes.ptr + at), at, crc32c(0, d->bytes.ptr + at, bytes)};
    }
    return n;
}

/* The checksum covers the chunk's identity too, so that the index of another chunk is not accepted. */
static uint32_t index_crc(const struct part *p, const struct chunk *c, const uint8_t *index, size_t bytes)
{
    uint8_t identity[24];
    le64_put(identity, p->topic);
    le64_put(identity + 8, c->base);
    le32_put(identity + 16, p->partition);
    le32_put(identity + 20, c->count);
    return crc32c(crc32c(0, identity, sizeof identity), index, bytes - sizeof(uint32_t));
}

void index_insert(const struct queue_log *q, const struct part *p, const struct chunk *c, struct chunk_data *d)
{
    if (!is_divisible(q, c)) {
        return;
    }
    struct block blocks[BLOCKS_MAX];
    uint32_t n = divide(q, d, blocks), bytes = INDEX_FIXED_BYTES + n * BLOCK_ROW_BYTES;
    struct buf out = {.ptr = xmalloc(d->bytes.len + bytes), .cap = d->bytes.len + bytes};
    buf_append(&out, d->bytes.ptr, CHUNK_HEAD_BYTES);
    buf_put_u32(&out, n);
    buf_put_u32(&out, min_needed_of(d, 0, records_bytes(d)));
    for (uint32_t i = 0; i < n; i++) {
        buf_put_u32(&out, blocks[i].delta);
        buf_put_u32(&out, blocks[i].at + bytes);
        buf_put_u32(&out, blocks[i].crc);
    }
    buf_put_u32(&out, index_crc(p, c, out.ptr + CHUNK_HEAD_BYTES, bytes));
    buf_append(&out, d->bytes.ptr + CHUNK_HEAD_BYTES, records_bytes(d));
    buf_swap(&out, &d->bytes);
    buf_fini(&out);
    for (uint32_t i = 0; i < d->n; i++) {
        d->at[i] += bytes;
    }
}

static void remember_index(struct chunk *c, const struct block *blocks, uint32_t n, uint32_t min_needed)
{
    struct chunk_notes *notes = chunk_notes(c);
    if (notes->blocks == NULL) {
        notes->blocks = memcpy(xcalloc(n, sizeof *blocks), blocks, n * sizeof *blocks);
        notes->n_blocks = n;
        notes->min_needed = min_needed < notes->min_needed ? min_needed : notes->min_needed;
    }
}

void index_on_whole(const struct queue_log *q, struct chunk *c, const struct chunk_data *d)
{
    if (c->notes != NULL && c->notes->needs_whole) {
        struct block blocks[BLOCKS_MAX];
        remember_index(c, blocks, divide(q, d, blocks), min_needed_of(d, 0, records_bytes(d)));
        c->notes->needs_whole = false;
    }
}

static bool decode_index(const struct part *p, struct chunk *c, slice_t bytes)
{
    struct block blocks[BLOCKS_MAX];
    struct reader r = reader_of(bytes);
    uint32_t n = reader_u32(&r), min_needed = reader_u32(&r);
    r.ok = r.ok && n > 0 && n <= BLOCKS_MAX;
    for (uint32_t i = 0; i < n && r.ok; i++) {
        struct block *b = &blocks[i];
        b->delta = reader_u32(&r);
        b->at = reader_u32(&r);
        b->crc = reader_u32(&r);
        r.ok = r.ok && b->at < c->bytes &&
               (i == 0 ? b->delta == 0 && b->at > CHUNK_HEAD_BYTES : b->delta > b[-1].delta && b->at > b[-1].at);
    }
    uint32_t crc = reader_u32(&r);
    if (!r.ok || crc != index_crc(p, c, bytes.ptr, bytes.len - reader_left(&r))) {
        return false;
    }
    remember_index(c, blocks, n, min_needed);
    return true;
}

static bool decode_block(struct load *l, slice_t bytes)
{
    if (bytes.len == 0 || crc32c(0, bytes.ptr, bytes.len) != l->crc) {
        return false;
    }
    struct reader r = reader_of(bytes);
    while (r.ok && reader_left(&r) > 0) {
        *array_push(l->data.at, l->data.n, l->data.cap) = (uint32_t)(r.p - bytes.ptr);
        reader_take(&r, RECORD_HEAD_BYTES - sizeof(uint32_t));
        reader_bytes(&r);
    }
    buf_append_slice(&l->data.bytes, bytes);
    return r.ok;
}

bool index_on_loaded(const struct part *p, struct chunk *c, struct load *l, slice_t bytes)
{
    bool ok = l->is_block ? decode_block(l, bytes) : decode_index(p, c, bytes);
    chunk_notes(c)->needs_whole |= !ok;
    return ok && l->is_block;
}

bool index_applies(const struct queue_log *q, const struct chunk *c)
{
    return log_compacts(q) && is_divisible(q, c) && (c->notes == NULL || !c->notes->needs_whole);
}

void index_request(struct queue_log *q, const struct part *p, const struct chunk *c, uint32_t max)
{
    if (q->n_loads < max && load_find(q, c->file->number, c->at + CHUNK_HEAD_BYTES) == NULL) {
        uint32_t left = (uint32_t)c->bytes - CHUNK_HEAD_BYTES;
        const struct load *l = load_new(q, p, c, CHUNK_HEAD_BYTES);
        q->o.read(q->o.arg, l->file, l->at, left < INDEX_BYTES_MAX ? left : INDEX_BYTES_MAX);
    }
}

struct load *block_access(struct queue_log *q, const struct part *p, const struct chunk *c, uint64_t offset,
                          bool *whole)
{
    const struct block *b = c->notes != NULL ? c->notes->blocks : NULL;
    const struct block *last = b != NULL ? b + c->notes->n_blocks - 1 : NULL;
    while (b != last && b[1].delta <= offset - c->base) {
        b++;
    }
    struct load *l = load_find(q, c->file->number, c->at + (b != NULL ? b->at : CHUNK_HEAD_BYTES));
    bool may_read = l == NULL && q->n_loads < LOADS_MAX;
    *whole = may_read && read_credit_spend(q, c);
    if (!may_read || *whole) {
        return l != NULL && l->ready ? l : NULL;
    }
    if (b == NULL) {
        index_request(q, p, c, LOADS_MAX);
        return NULL;
    }
    l = load_new(q, p, c, b->at);
    l->is_block = true;
    l->crc = b->crc;
    q->o.read(q->o.arg, l->file, l->at, (b != last ? b[1].at : c->bytes) - b->at);
    return NULL;
}

void index_forget(struct queue_log *q, struct chunk *c)
{
    if (c->notes == NULL) {
        return;
    }
    for (uint32_t i = 0; i < c->notes->n_blocks; i++) {
        struct load *l = load_find(q, c->file->number, c->at + c->notes->blocks[i].at);
        if (l != NULL && l->ready) {
            load_free(q, l);
        }
    }
    free(c->notes->blocks);
    free(c->notes);
    c->notes = NULL;
}

void read_credit_earn(struct queue_log *q, size_t bytes)
{
    uint64_t credit = q->read_credit + CREDIT_PER_BYTE * (RECORD_HEAD_BYTES + bytes);
    uint64_t most = (uint64_t)CREDIT_CHUNKS_MAX * q->o.chunk_bytes;
    q->read_credit = credit < most ? credit : most;
}

bool read_credit_spend(struct queue_log *q, const struct chunk *c)
{
    if (q->read_credit < c->bytes) {
        return !log_compacts(q);
    }
    q->read_credit -= c->bytes;
    return true;
}
