/* Tells the home of a group's keys about BATCH, ATOMIC and CLEAR entries, and holds their replies until no older cached
 * copy can be read. The invariants H1 to H3 are those of cache_node/group_cache.c. */
#include "nodes/legacy/replay/cache_writes.h"

#include "nodes/base_node/links.h"
#include "utils/alloc.h"
#include "utils/mutant.h"

#include <stdlib.h>

/* The answer begins with it. Epoch 0 is no home's: by such an answer a write is done, and nobody owns a line. */
static uint64_t epoch_for(const struct group_cache *q, struct request_id requester)
{
    uint64_t epoch = cache_group_of(q)->term;
    const struct node_peer *p = node_peer_of(q->n, cache_node_of_origin(q->n, requester.origin & ~(uint64_t)1));
    bool misread = (uint8_t)epoch == '-' && p != NULL && !reply_kind_is_sent(q->n, p) && !MUTANT("S67-upgrade");
    return misread ? 0 : epoch;
}

/* H2. The reply as the cacher's node wants it: epoch, then each op's result with whether the line is the writer's, and
 * the home's number of that word. */
void legacy_held_send(struct group_cache *q, struct cache_held *h)
{
    struct node *n = q->n;
    struct reader keys = reader_of(buf_slice(&h->keys)), r = reader_of(buf_slice(&h->reply));
    struct buf out = {0};
    uint32_t count = reader_u32(&r), n_keys = reader_u32(&keys);
    uint64_t epoch = epoch_for(q, h->req);
    buf_put_u64(&out, epoch);
    buf_put_u32(&out, count);
    for (uint32_t i = 0; i < n_keys || i < count; i++) { /* FLUSHALL has a result, but no keys. */
        uint64_t seq = 0;
        bool owned = i < n_keys && q->home != NULL &&
                     home_owned(q->home, h->writer, reader_bytes(&keys), h->ticket, &seq) && !h->repeated && epoch != 0;
        if (i < count) {
            buf_put_bytes(&out, reader_bytes(&r));
            buf_put_u64(&out, reader_u64(&r));
            buf_put_u64(&out, reader_u64(&r));
            buf_put_u8(&out, reader_u8(&r));
            buf_put_u8(&out, owned);
            buf_put_u64(&out, seq);
        }
    }
    if (h->req.origin != 0) { /* else it is a part of a transaction, which is answered as one */
        settled_reply(n, cache_group_of(q), h->ticket, h->req, reply_result(buf_slice(&out)));
    }
    buf_fini(&out);
    cache_held_free(h);
}

void legacy_held_written(struct group_cache *q, const struct cache_held *h, struct home_written *w)
{
    struct reader keys = reader_of(buf_slice(&h->keys)), r = reader_of(buf_slice(&h->reply));
    uint32_t n = reader_u32(&keys), count = reader_u32(&r);
    uint64_t before = 0, version = 1;
    buf_clear(&q->written);
    for (uint32_t i = 0; i < n; i++) {
        slice_t key = reader_bytes(&keys);
        if (i < count) { /* what goes in one step has one answer */
            reader_bytes(&r);
            before = reader_u64(&r);
            version = reader_u64(&r);
            reader_u8(&r);
        }
        if (before != version) {
            buf_put_bytes(&q->written, key);
            w->n++;
        }
    }
    w->writer = h->writer;
    w->all = n == 0;
    w->keys = buf_slice(&q->written);
}

static void each_key(const struct buf *keys, void (*fn)(struct home *h, node_id_t writer, slice_t key, uint64_t arg),
                     struct home *h, node_id_t writer, uint64_t arg)
{
    struct reader r = reader_of(buf_slice(keys));
    uint32_t n = reader_u32(&r);
    for (uint32_t i = 0; i < n; i++) {
        if (i % HOME_PREFETCH_MAX == 0 && n - i > 1) {
            home_prefetch(h, r);
        }
        fn(h, writer, reader_bytes(&r), arg);
    }
}

static void tell_proposed(struct home *h, node_id_t writer, slice_t key, uint64_t arg)
{
    home_proposed(h, writer, key, arg != 0);
}

/* Commands over several keys have no line of their own that could be owned by who asked. */
static node_id_t writer_of(slice_t op, node_id_t from)
{
    return op.ptr[0] == CACHE_ENTRY_BATCH ? from : 0;
}

/* Memory has this write already: its node asked again before it had the answer. */
static bool is_done(struct group_cache *q, slice_t op)
{
    struct reader r = reader_of(op);
    reader_u8(&r);
    struct request_id req = request_id_read(&r);
    return cache_sm_knows(cache_machine(cache_group_of(q)), req);
}

static bool all_settled(struct home *h, const struct buf *keys)
{
    struct reader r = reader_of(buf_slice(keys));
    uint32_t n = reader_u32(&r);
    bool all = true;
    for (uint32_t i = 0; i < n; i++) {
        all &= home_settle(h, reader_bytes(&r));
    }
    return all;
}

bool legacy_write_admit(struct node *n, struct group_cache *q, slice_t op)
{
    struct buf keys = {0};
    bool ok = op.len > 0 && cache_write_keys(op, &keys) &&
              (op.ptr[0] != CACHE_ENTRY_ATOMIC || !n->opt.cache_back || all_settled(q->home, &keys));
    buf_fini(&keys);
    return ok;
}

void legacy_write_proposed(struct group_cache *q, node_id_t from, slice_t op)
{
    struct buf keys = {0};
    if (cache_write_keys(op, &keys)) {
        each_key(&keys, tell_proposed, q->home, writer_of(op, from), is_done(q, op));
    }
    buf_fini(&keys);
}

static void tell_applied(struct home *h, node_id_t writer, slice_t key, uint64_t ticket)
{
    (void)writer;
    home_applied(h, key, ticket);
}

/* One of database 0 alone does nothing where others have keys. */
static bool is_cleared(slice_t replies)
{
    struct reader r = reader_of(replies);
    reader_u32(&r);
    slice_t reply = reader_bytes(&r);
    return reply.len > 0 && reply.ptr[0] == '+';
}

void legacy_write_applied(struct node *n, struct group_cache *q, uint64_t index, slice_t op,
                          const struct cache_result *res)
{
    struct cache_held *h = xcalloc(1, sizeof *h);
    if (!cache_write_keys(op, &h->keys)) {
        free(h);
        return;
    }
    node_id_t from = cache_node_of_origin(n, res->req.origin & ~(uint64_t)1);
    h->legacy = true;
    h->ticket = index;
    h->req = res->req;
    h->writer = writer_of(op, from);
    h->repeated = res->repeated;
    buf_append(&h->reply, cache_here(n)->out.replies.ptr + res->reply_off, res->reply_len);
    list_push_back(&q->held, &h->link);
    home_clock(q->home, n->now_ms);
    if (op.ptr[0] == CACHE_ENTRY_CLEAR && is_cleared(buf_slice(&h->reply))) {
        q->absence_changed = index;
        home_applied_all(q->home, UINT32_MAX, index);
    }
    struct buf keys = {0};
    buf_append_slice(&keys, buf_slice(&h->keys));
    each_key(&keys, tell_applied, q->home, h->writer, index);
    buf_fini(&keys);
    home_close(q->home, index);
    /* cppcheck-suppress memleak ; the list of held replies owns h */
}

static void tell_dropped(struct home *h, node_id_t writer, slice_t key, uint64_t arg)
{
    uint64_t seq;
    (void)writer, (void)arg;
    home_owned(h, 0, key, 0, &seq);
}

void legacy_write_dropped(struct group_cache *q, slice_t op)
{
    struct buf keys = {0};
    if (cache_write_keys(op, &keys)) {
        each_key(&keys, tell_dropped, q->home, 0, 0);
    }
    buf_fini(&keys);
}

struct reply_format legacy_reply_format(slice_t request)
{
    enum { HEAD_BYTES = 1 + 3 * 8 };
    static const char write_format[] = "q[=rqqbbq]";
    switch (request.len > HEAD_BYTES ? request.ptr[0] : 0) {
    case CACHE_ENTRY_BATCH:
        return (struct reply_format){write_format,
                                     request.len >= HEAD_BYTES + 12 ? le32_get(request.ptr + HEAD_BYTES + 8) : 0};
    /* The reply to a batch of scripts is not a single RESP value (script_pipeline.c). */
    case CACHE_ENTRY_ATOMIC:
        return (struct reply_format){request.ptr[HEAD_BYTES] == CACHE_MULTI_SCRIPTS ? "q[=sqqbbq]" : write_format, 1};
    default:
        return (struct reply_format){.text = "q[rqqbbq]"};
    }
}

void legacy_wake_fill_waiters(struct node *n, struct node_group *g, slice_t op)
{
    struct buf *keys = &group_cache(g)->written;
    buf_clear(keys);
    struct reader r = cache_write_keys(op, keys) ? reader_of(buf_slice(keys)) : (struct reader){0};
    uint32_t count = reader_u32(&r);
    for (uint32_t i = 0; i < count; i++) {
        doors_cache_gone(n, reader_bytes(&r));
    }
    if (op.ptr[0] == CACHE_ENTRY_CLEAR) {
        doors_cache_lost(n, g->id);
    }
}
