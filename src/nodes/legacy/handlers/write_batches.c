/* Batches write-through operations. All writes to one group in a turn become one request and one log entry. Under load,
 * a batch may collect the writes of several turns (base_node/routing/write_pacer.h). Under PBFT, reads join the batch
 * too (cache_bft.c).
 *
 * Invariant: for every write that the cacher (the module that holds this node's cached copies) submits, the client gets
 * exactly one reply and the cacher is notified exactly once. */
#include "nodes/base_node/requests.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/legacy/handlers/cache_writes.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { BATCH_BYTES_MAX = 512 * 1024, PREFETCH_COUNT = 32 };

static void cache_batch_free(struct node *n, struct cache_batch *b)
{
    if (group_cache(&n->groups[b->group])->batch == b) {
        group_cache(&n->groups[b->group])->batch = NULL;
    }
    list_remove(&b->link);
    buf_fini(&b->ops);
    buf_fini(&b->cookies);
    buf_fini(&b->reads);
    free(b);
}

/* Returns true if the replicated store refused the write for a reason that this node cannot see in its cached copy,
 * such as the memory limit. The cacher must then not apply the write to its copy, or it would hold a value that was
 * never stored. `before` and `version` are the key's versions before and after the write. */
static bool refused_by_memory(slice_t resp, uint64_t before, uint64_t version)
{
    /* BUSY means that parts of a large value are missing. FENCED may come from a floor, which no copy has. */
    static const char *const REFUSALS[] = {"-OOM ", "-BUSY ", "-FENCED "};
    bool refused = reply_refuses_other(resp);
    for (size_t i = 0; i < sizeof REFUSALS / sizeof REFUSALS[0]; i++) {
        refused |= resp.len >= strlen(REFUSALS[i]) && memcmp(resp.ptr, REFUSALS[i], strlen(REFUSALS[i])) == 0;
    }
    return before == version && refused;
}

static void write_failed(struct node *n, const struct cache_batch *b, uint64_t cookie, slice_t key, slice_t op,
                         struct reply a)
{
    bool uncertain = a.kind == REPLY_UNCERTAIN;
    if (uncertain) {
        doors_cache_told(n, key, false, 0);
    }
    doors_cache_reply(n, cookie, a.bytes);
    if (!cache_here(n)->is_bft) {
        cacher_wrote(cache_here(n)->cacher, b->group, key, op, uncertain ? CACHER_UNSURE : CACHER_NOT_DONE, 0, 0, 0, 0);
    }
}

/* Reads one write's result from `r`, replies to the client, and then notifies the cacher. The result may make this node
 * the owner of the key's cached copy. That is ignored if the request was resent, because the leader treats the
 * duplicate as a new write and invalidates the writer's copy. */
static void write_done(struct node *n, const struct cache_batch *b, uint64_t cookie, slice_t key, slice_t op,
                       uint64_t epoch, bool sent_again, struct reader *r)
{
    slice_t resp = reader_bytes(r);
    uint64_t before = reader_u64(r), version = reader_u64(r);
    reader_u8(r);
    /* The reply does not say whether a stream has the name, so a key that was never written gets no copy from it. */
    bool owned = reader_u8(r) == 1 && !sent_again && version != 0;
    uint64_t seq = reader_u64(r);
    if (before != version) {
        doors_cache_told(n, key, false, cookie);
    }
    doors_cache_reply(n, cookie, resp);
    if (cache_here(n)->is_bft) {
        return;
    }
    enum cacher_outcome done = owned ? CACHER_DONE_OWNED : CACHER_DONE;
    cacher_wrote(cache_here(n)->cacher, b->group, key, op,
                 refused_by_memory(resp, before, version) ? CACHER_UNSURE : done, epoch, before, version, seq);
}

/* Prefetches the cached copies of the next keys in `ops`, which have probably left the CPU cache while the writes were
 * in flight. */
static void prefetch_lines(const struct cacher *c, uint32_t group, struct reader ops)
{
    uint32_t hashes[PREFETCH_COUNT], n = 0;
    for (; n < PREFETCH_COUNT && reader_left(&ops) > 0; reader_bytes(&ops)) {
        hashes[n++] = cacher_place(c, group, reader_bytes(&ops)).hash;
    }
    cacher_expect(c, hashes, n);
}

static void batch_done(struct node *n, struct request *r, struct reply a)
{
    struct cache_batch *b = (struct cache_batch *)(uintptr_t)r->arg;
    struct reader in = reader_of(a.bytes), ops = reader_of(buf_slice(&b->ops));
    uint64_t epoch = 0;
    pacer_on_done(&cache_here(n)->legacy->pace, b->wave, b->n);
    if (a.kind == REPLY_RESULT) {
        epoch = reader_u64(&in);
        reader_u32(&in); /* the count, which equals b->n */
    }
    for (uint32_t i = 0; i < b->n; i++) {
        if (i % PREFETCH_COUNT == 0 && b->n - i > 1 && !cache_here(n)->is_bft) {
            prefetch_lines(cache_here(n)->cacher, b->group, ops);
        }
        slice_t key = reader_bytes(&ops), op = reader_bytes(&ops);
        uint64_t cookie = le64_get(b->cookies.ptr + (size_t)i * 8);
        if (a.kind == REPLY_RESULT) {
            write_done(n, b, cookie, key, op, epoch, r->tries > 0, &in);
        } else {
            write_failed(n, b, cookie, key, op, a);
        }
    }
    if (b->reads.len > 0) {
        cache_batch_read(n, b, a);
    }
    cache_batch_free(n, b);
}

/* Appends a placeholder operation for a batch that has only reads: EXISTS of the empty key, whose reply is ignored. */
static void put_placeholder_op(struct buf *out)
{
    static const slice_t argv[] = {SLICE_LIT("EXISTS"), SLICE_LIT("")};
    struct buf op = {0}, error = {0};
    enum cache_access access;
    bool ok = cache_op_encode(argv, 2, &op, &access, &error);
    syn_assert(ok);
    cache_put_op(out, argv[1], buf_slice(&op));
    buf_fini(&op);
}

static void cache_batch_submit(struct node *n, struct cache_batch *b)
{
    struct request *r = request_new(n, b->group, REQUEST_WRITE, false, batch_done);
    list_remove(&b->link);
    list_push_back(&legacy_writes_of(n)->batches, &b->link);
    r->arg = (uint64_t)(uintptr_t)b;
    r->metric = METRIC_REQUEST_WRITE;
    cache_put_request_head(n, r, CACHE_ENTRY_BATCH);
    buf_put_u64(&r->payload, n->wall_ms);
    buf_put_u32(&r->payload, b->n > 0 ? b->n : 1);
    buf_append_slice(&r->payload, buf_slice(&b->ops));
    if (b->n == 0) {
        put_placeholder_op(&r->payload);
    }
    request_submit(n, r);
}

struct cache_batch *cache_batch_of(struct node *n, uint32_t group)
{
    struct group_cache *q = group_cache(&n->groups[group]);
    if (q->batch == NULL) {
        q->batch = xcalloc(1, sizeof *q->batch);
        q->batch->group = group;
        list_push_back(&legacy_writes_of(n)->filling, &q->batch->link);
    }
    return q->batch;
}

void cache_write(struct node *n, uint32_t group, slice_t key, slice_t op, uint64_t cookie)
{
    struct cache_batch *b = cache_batch_of(n, group);
    cache_put_op(&b->ops, key, op);
    buf_put_u64(&b->cookies, cookie);
    b->n++;
    b->wave = cache_here(n)->is_bft
                  ? 0
                  : pacer_add(&legacy_writes_of(n)->pace, cache_asker(cache_doors(n), cookie), n->now_ms);
    if (b->ops.len > BATCH_BYTES_MAX) {
        /* The next write starts a new batch. Both batches are submitted together. */
        group_cache(&n->groups[group])->batch = NULL;
    }
}

bool legacy_writes_flush(struct node *n)
{
    struct legacy_writes *c = cache_here(n)->legacy;
    if (n->doors->use_engine && !legacy_writes_pending(n)) {
        legacy_writes_close(n);
        return false;
    }
    if (list_empty(&c->filling) || !pacer_try_flush(&c->pace, n->opt.bounds, n->now_ms)) {
        return false;
    }
    struct list wave; /* a refusal comes at once, and may bring a write of the next one */
    list_replace(&c->filling, &wave);
    list_each (it, &wave) {
        group_cache(&n->groups[CONTAINER_OF(it, struct cache_batch, link)->group])->batch = NULL;
    }
    while (!list_empty(&wave)) {
        cache_batch_submit(n, CONTAINER_OF(wave.next, struct cache_batch, link));
    }
    return true;
}

uint64_t legacy_writes_deadline(const struct node *n)
{
    return pacer_deadline_ms(&cache_here(n)->legacy->pace);
}

struct legacy_writes *legacy_writes_of(struct node *n)
{
    struct node_cache *c = cache_here(n);
    if (c->legacy == NULL) {
        c->legacy = xcalloc(1, sizeof *c->legacy);
        list_init(&c->legacy->batches);
        list_init(&c->legacy->filling);
    }
    return c->legacy;
}

bool legacy_writes_pending(const struct node *n)
{
    return !list_empty(&cache_here(n)->legacy->batches) || !list_empty(&cache_here(n)->legacy->filling);
}

void legacy_writes_close(struct node *n)
{
    struct legacy_writes *c = cache_here(n)->legacy;
    struct list *lists[] = {&c->batches, &c->filling};
    for (int i = 0; i < 2; i++) {
        list_each_safe (it, lists[i]) {
            cache_batch_free(n, CONTAINER_OF(it, struct cache_batch, link));
        }
    }
    buf_fini(&c->reply);
    buf_fini(&c->change.value);
    free(c);
    cache_here(n)->legacy = NULL;
}
