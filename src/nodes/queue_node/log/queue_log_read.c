/* Reading messages: young ones from memory, others by way of a small cache of chunks (L4).
 *
 * A chunk that is not in memory is asked for once; whoever wants it is told LOADING until it came. Nothing is freed while a message is
 * looked for, so that what queue_log_get hands out is good until the next call: the cache makes room when a chunk comes in.
 * A reader that enters a chunk at its beginning, or coming from the one before, is taken for a sequential one: the next chunk is asked for
 * ahead of it. A reader without the credit for whole chunks gets single blocks (queue_log_index.c). */
#include "nodes/queue_node/log/queue_log_index.h"

#include "utils/alloc.h"
#include "utils/hash.h"

uint64_t place_hash(uint64_t file, uint64_t at)
{
    return hash_u64(file ^ hash_u64(at));
}

struct load_key { uint64_t file, at; };

static bool load_eq(const struct map_node *n, const void *key)
{
    const struct load *l = CONTAINER_OF(n, struct load, by_place);
    const struct load_key *k = key;
    return l->file == k->file && l->at == k->at;
}

struct load *load_find(struct queue_log *q, uint64_t file, uint64_t at)
{
    struct load_key k = {file, at};
    struct map_node *n = map_find(&q->loads_by_place, place_hash(file, at), &k, load_eq);
    return n != NULL ? CONTAINER_OF(n, struct load, by_place) : NULL;
}

struct load *load_new(struct queue_log *q, const struct part *p, const struct chunk *c, uint32_t within)
{
    struct load *l = xcalloc(1, sizeof *l);
    l->file = c->file->number;
    l->at = c->at + within;
    l->within = within;
    l->topic = p->topic;
    l->partition = p->partition;
    l->base = c->base;
    list_push_back(&q->loads, &l->link);
    map_insert(&q->loads_by_place, &l->by_place, place_hash(l->file, l->at));
    q->n_loads++;
    return l;
}

bool load_ask(struct queue_log *q, const struct part *p, const struct chunk *c, uint32_t max)
{
    syn_assert(c->state == CHUNK_STORED);
    if (load_find(q, c->file->number, c->at) != NULL) {
        return true;
    }
    if (q->n_loads >= max) {
        return false;
    }
    load_new(q, p, c, 0);
    q->o.read(q->o.arg, c->file->number, c->at, c->bytes);
    return true;
}

void load_free(struct queue_log *q, struct load *l)
{
    if (l->ready) {
        q->cache_used -= chunk_data_memory(&l->data);
    } else {
        q->n_loads--;
    }
    map_remove(&q->loads_by_place, &l->by_place);
    list_remove(&l->link);
    chunk_data_fini(&l->data);
    free(l);
}

/* One that is on its way stays until the answer, which then finds no chunk. */
void cache_forget(struct queue_log *q, struct chunk *c)
{
    index_forget(q, c);
    struct load *l = load_find(q, c->file->number, c->at);
    if (l != NULL && l->ready) {
        load_free(q, l);
    }
}

/* The chunk that was asked for, if it is still there and still in that place. */
static struct chunk *load_chunk(struct queue_log *q, const struct load *l, struct part **p)
{
    *p = part_find(q, l->topic, l->partition);
    struct chunk *c = *p != NULL ? part_at(*p, l->base) : NULL;
    return c != NULL && c->state == CHUNK_STORED && c->file->number == l->file && c->at + l->within == l->at ? c : NULL;
}

void cache_evict(struct queue_log *q)
{
    while (q->cache_used > cache_limit(q) && q->cache.next != q->cache.prev) {
        load_free(q, CONTAINER_OF(q->cache.prev, struct load, link));
    }
}

void queue_log_loaded(struct queue_log *q, uint64_t file, uint64_t offset, slice_t data, bool ok)
{
    struct load *l = load_find(q, file, offset);
    if (l == NULL || l->ready) {
        return;
    }
    struct part *p;
    struct chunk *c = load_chunk(q, l, &p);
    if (c == NULL || (l->within > 0 && !index_on_loaded(p, c, l, ok ? data : SLICE_NONE))) {
        load_free(q, l);
        return;
    }
    if (l->within == 0 && (!ok || !chunk_data_load(&l->data, data, l->topic, l->partition, c))) {
        c->damaged = 1;
        load_free(q, l);
        if (c->moving) {
            move_forget(q, p, c);
        }
        return;
    }
    l->ready = true;
    q->n_loads--;
    q->cache_used += chunk_data_memory(&l->data);
    list_remove(&l->link);
    list_push_front(&q->cache, &l->link);
    if (l->within == 0) {
        index_on_whole(q, c, &l->data);
    }
    if (l->within == 0 && c->moving) {
        move_loaded(q, p, c, &l->data);
    }
    cache_evict(q);
}

static bool is_cached(struct queue_log *q, const struct chunk *c)
{
    struct load *l = c->state == CHUNK_STORED ? load_find(q, c->file->number, c->at) : NULL;
    return l != NULL && l->ready;
}

/* Half of the reads at most are for what nobody has asked for yet. */
static void read_ahead(struct queue_log *q, const struct part *p, uint32_t i, uint64_t offset)
{
    bool sequential = offset == part_chunk(p, i)->base || (i > 0 && is_cached(q, part_chunk(p, i - 1)));
    if (!sequential || i + 1 == p->n || p->partition >= FRAGMENT_PARTITION_STEP) {
        return;
    }
    const struct chunk *next = part_chunk(p, i + 1);
    if (next->state == CHUNK_STORED && !next->damaged && load_find(q, next->file->number, next->at) == NULL && q->n_loads < LOADS_MAX / 2 &&
        read_credit_spend(q, next)) {
        load_ask(q, p, next, LOADS_MAX / 2);
    }
}

/* Brings a stored chunk into the cache, or marks it as damaged. The result of a read that is in flight will be ignored. */
static void load_now(struct queue_log *q, const struct part *p, struct chunk *c)
{
    struct buf bytes = {0};
    if (load_find(q, c->file->number, c->at) == NULL) {
        load_new(q, p, c, 0);
    }
    c->damaged = 0;
    q->has_blocked = true;
    bool ok = q->o.read_now(q->o.arg, c->file->number, c->at, c->bytes, &bytes);
    queue_log_loaded(q, c->file->number, c->at, buf_slice(&bytes), ok);
    buf_fini(&bytes);
}

/* The data of chunk i, in which `offset` is wanted. */
static enum queue_log_got chunk_access(struct queue_log *q, const struct part *p, uint32_t i, uint64_t offset, bool blocks, const struct chunk_data **d)
{
    struct chunk *c = part_chunk(p, i);
    if (c->state != CHUNK_STORED) {
        *d = &c->young->data;
        return QUEUE_LOG_OK;
    }
    if (blocks && !is_cached(q, c)) {
        load_now(q, p, c);
    }
    if (c->damaged) {
        return QUEUE_LOG_DAMAGED;
    }
    struct load *l = load_find(q, c->file->number, c->at);
    bool whole = true;
    if (l == NULL && index_applies(q, c)) {
        l = block_access(q, p, c, offset, &whole);
    }
    if (l == NULL && whole) {
        load_ask(q, p, c, LOADS_MAX);
        read_ahead(q, p, i, offset);
        return QUEUE_LOG_LOADING;
    }
    if (l == NULL || !l->ready) {
        return QUEUE_LOG_LOADING;
    }
    l->has_served = true;
    if (whole && !l->ahead && !blocks) {
        l->ahead = true;
        read_ahead(q, p, i, offset);
    }
    list_remove(&l->link);
    list_push_front(&q->cache, &l->link);
    *d = &l->data;
    return QUEUE_LOG_OK;
}

enum queue_log_got queue_log_get(struct queue_log *q, uint64_t topic, uint32_t partition, uint64_t offset, struct queue_message *out)
{
    return record_get(q, topic, partition, offset, false, out);
}

enum queue_log_got record_get(struct queue_log *q, uint64_t topic, uint32_t partition, uint64_t offset, bool blocks, struct queue_message *out)
{
    const struct part *p = part_find(q, topic, partition);
    uint32_t i = p != NULL ? part_search(p, offset) : 0;
    if (p == NULL || i == p->n || part_chunk(p, i)->base > offset) {
        return QUEUE_LOG_GONE;
    }
    uint64_t base = part_chunk(p, i)->base;
    const struct chunk_data *d;
    enum queue_log_got got = chunk_access(q, p, i, offset, blocks, &d);
    if (got != QUEUE_LOG_OK) {
        return got;
    }
    uint32_t found = chunk_data_find(d, (uint32_t)(offset - base));
    struct queue_message m = chunk_data_message(d, base, found < d->n ? found : 0);
    if (m.offset != offset) {
        return QUEUE_LOG_GONE;
    }
    if (part_chunk(p, i)->state == CHUNK_STORED) {
        read_credit_earn(q, m.body.len);
    }
    *out = m;
    return QUEUE_LOG_OK;
}
