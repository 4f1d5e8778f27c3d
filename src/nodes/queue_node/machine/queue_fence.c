/* Newest fencing tokens that publishes came with, by topic and resource: one with an older token is refused (docs/internals/queue.md, "Fenced publishes").
 *
 * N1: a token never falls while it is remembered, except by QUEUE_OP_RESET_FENCE.
 * N2: at most LIMIT_TOPIC_FENCE_BYTES are remembered in a group; beyond, the pair that no publish came with for longest is
 * forgotten. N3: all of it is replicated, and the locks that are asked besides are those of the same group as of the same entry. */
#include "nodes/queue_node/machine/queue_fence.h"
#include "nodes/queue_node/machine/queue_snapshot.h"

#include "utils/alloc.h"
#include "utils/hash.h"

enum { FENCE_COST = 32 /* its place in the map, the allocator */ };

struct fence {
    struct map_node by_name;
    struct snap_item in_use;    /* the one that was seen last is last */
    uint64_t topic, token;
    uint16_t len;
    bool is_confirmed;          /* It uses padding: the size of this struct is part of N2. */
    uint8_t resource[];
};


struct fence_name { uint64_t topic; slice_t resource; };

static slice_t fence_resource(const struct fence *f)
{
    return slice_of(f->resource, f->len);
}

static void save(const struct snap_item *x, struct buf *out)
{
    const struct fence *f = CONTAINER_OF(x, struct fence, in_use);
    buf_put_u64(out, f->topic);
    buf_put_u64(out, f->token);
    buf_put_bytes(out, fence_resource(f));
    if (f->is_confirmed) {
        buf_put_u8(out, 1);
    }
}

const struct snap_table queue_table_fences = {QAT_FENCES, QREC_FENCE, save};

static bool fence_is(const struct map_node *n, const void *arg)
{
    const struct fence *f = CONTAINER_OF(n, struct fence, by_name);
    const struct fence_name *name = arg;
    return f->topic == name->topic && slice_eq(fence_resource(f), name->resource);
}

static uint64_t name_hash(const struct queue_sm *sm, const struct fence_name *name)
{
    return hash_u64(hash_bytes(sm->opt.hash_key, name->resource) ^ name->topic);
}

static struct fence *fence_find(const struct queue_sm *sm, const struct fence_name *name)
{
    struct map_node *n = sm->fences.n > 0 ? map_find((struct map *)&sm->fences.by_name, name_hash(sm, name), name, fence_is) : NULL;
    return n != NULL ? CONTAINER_OF(n, struct fence, by_name) : NULL;
}

static uint64_t fence_cost(const struct fence *f)
{
    return sizeof *f + f->len + FENCE_COST;
}

static void fence_free(struct queue_sm *sm, struct fence *f)
{
    map_remove(&sm->fences.by_name, &f->by_name);
    snap_remove(&sm->snap_writer, &queue_table_fences, &f->in_use);
    sm->fences.n--;
    sm->fences.bytes -= fence_cost(f);
    free(f);
}

static void fence_add(struct queue_sm *sm, const struct fence_name *name, uint64_t token)
{
    struct fence *f = xmalloc(sizeof *f + name->resource.len);
    f->topic = name->topic;
    topic_find_root(sm, name->topic)->has_fences = true;
    f->token = token;
    f->is_confirmed = false;
    f->len = (uint16_t)name->resource.len;
    memcpy(f->resource, name->resource.ptr, name->resource.len);
    map_insert(&sm->fences.by_name, &f->by_name, name_hash(sm, name));
    snap_add(&sm->snap_writer, &sm->fences.in_use, &f->in_use);
    sm->fences.n++;
    sm->fences.bytes += fence_cost(f);
    while (sm->fences.bytes > LIMIT_TOPIC_FENCE_BYTES) { /* N2 */
        fence_free(sm, CONTAINER_OF(sm->fences.in_use.next, struct fence, in_use));
    }
}

/* Changes a fence, and makes it the most recently used. */
static void fence_set(struct queue_sm *sm, struct fence *f, uint64_t token, bool is_confirmed)
{
    snap_remove(&sm->snap_writer, &queue_table_fences, &f->in_use);
    f->token = token;
    f->is_confirmed = is_confirmed;
    snap_add(&sm->snap_writer, &sm->fences.in_use, &f->in_use);
}

static void fence_raise(struct queue_sm *sm, const struct fence_name *name, uint64_t token)
{
    struct fence *f = fence_find(sm, name);
    if (f == NULL) {
        fence_add(sm, name, token);
    } else {
        fence_set(sm, f, token > f->token ? token : f->token, f->is_confirmed && token <= f->token); /* N1 */
    }
}

bool queue_is_fenced(const struct queue_sm *sm, const struct publish_item *it, uint64_t *newest)
{
    const struct fence_name name = {it->topic, it->guard};
    const struct fence *f = fence_find(sm, &name);
    if (f != NULL && it->token < f->token) {
        *newest = f->token;
        return true;
    }
    return sm->opt.lock_fence != NULL && sm->opt.lock_fence(sm->opt.lock_arg, it->guard, it->token, newest); /* N3 */
}

bool queue_fenced(struct queue_sm *sm, const struct publish_item *it, uint64_t *newest)
{
    bool stood = sm->replies != NULL && sm->part != PART_ALONE; /* in a transaction: looked at before it gave the lock to whoever waits (queue_txn.c) */
    if (!stood && queue_is_fenced(sm, it, newest)) {
        return true;
    }
    fence_raise(sm, &(struct fence_name){it->topic, it->guard}, it->token);
    return false;
}

bool queue_fence_is_unconfirmed(const struct queue_sm *sm, const struct publish_item *it)
{
    const struct topic *t = topic_live(sm, it->topic);
    bool in_transaction = sm->replies != NULL;
    if (sm->cluster_version < FEATURE_TOPIC_FENCES || in_transaction || t->n_parts == t->config.partitions) {
        return false;
    }
    /* A repeated ID may come with a token above the remembered one, which it must not raise. */
    const struct fence *f = fence_find(sm, &(struct fence_name){it->topic, it->guard});
    return f != NULL && !f->is_confirmed && it->token <= f->token;
}

void queue_op_raise_fence(struct queue_sm *sm, struct reader *r)
{
    struct queue_reset_fence o;
    uint8_t step = reader_u8(r);
    if (!queue_get_reset_fence(r, &o) || step > FENCE_CONFIRM) {
        return;
    }
    if (topic_live(sm, o.topic) == NULL) {
        queue_reply(sm, QUEUE_NO_TOPIC);
        return;
    }
    const struct fence_name name = {o.topic, o.resource};
    if (step == FENCE_RAISE) {
        fence_raise(sm, &name, o.token);
    }
    struct fence *f = fence_find(sm, &name);
    if (step == FENCE_CONFIRM && f != NULL && f->token == o.token) {
        fence_set(sm, f, o.token, true);
    }
    queue_reply_u64(sm, QUEUE_DONE, f != NULL ? f->token : 0);
}

void queue_fences_unconfirm(struct queue_sm *sm)
{
    list_each(it, &sm->fences.in_use) {
        CONTAINER_OF(it, struct fence, in_use)->is_confirmed = false;
    }
}

void queue_op_reset_fence(struct queue_sm *sm, struct reader *r)
{
    struct queue_reset_fence o;
    if (!queue_get_reset_fence(r, &o)) {
        return;
    }
    if (topic_live(sm, o.topic) == NULL) {
        queue_reply(sm, QUEUE_NO_TOPIC);
        return;
    }
    struct fence *f = fence_find(sm, &(struct fence_name){o.topic, o.resource});
    bool lowers = f != NULL && f->token > o.token;
    if (lowers) {
        fence_set(sm, f, o.token, false);
    }
    queue_reply_u64(sm, QUEUE_DONE, lowers);
}

void queue_fences_drop(struct queue_sm *sm, uint64_t topic)
{
    if (!topic_find_root(sm, topic)->has_fences) {
        return;
    }
    list_each_safe(it, &sm->fences.in_use) {
        struct fence *f = CONTAINER_OF(it, struct fence, in_use);
        if (f->topic == topic) {
            fence_free(sm, f);
        }
    }
}

void queue_fences_init(struct queue_sm *sm)
{
    map_init(&sm->fences.by_name);
    list_init(&sm->fences.in_use);
}

void queue_fences_fini(struct queue_sm *sm)
{
    list_each_safe(it, &sm->fences.in_use) {
        fence_free(sm, CONTAINER_OF(it, struct fence, in_use));
    }
    map_fini(&sm->fences.by_name);
}

bool queue_fence_load(struct queue_sm *sm, struct reader *r)
{
    struct fence_name name = {.topic = reader_u64(r)};
    uint64_t token = reader_u64(r);
    name.resource = reader_bytes(r);
    bool ok = r->ok && name.resource.len > 0 && name.resource.len <= LIMIT_KEY_BYTES && topic_find(sm, name.topic) != NULL && fence_find(sm, &name) == NULL;
    if (ok) {
        fence_add(sm, &name, token);
    }
    return ok;
}

bool queue_fence_load_record(struct queue_sm *sm, struct reader *r)
{
    bool ok = queue_fence_load(sm, r);
    if (ok && reader_left(r) > 0) {
        ok = reader_u8(r) == 1;
        CONTAINER_OF(sm->fences.in_use.prev, struct fence, in_use)->is_confirmed = true;
    }
    return ok && reader_done(r);
}

void queue_fences_check(const struct queue_sm *sm)
{
    uint64_t bytes = 0;
    uint32_t n = 0;
    list_each(it, (struct list *)&sm->fences.in_use) {
        const struct fence *f = CONTAINER_OF(it, struct fence, in_use);
        syn_assert(topic_find_root(sm, f->topic) != NULL && topic_find_root(sm, f->topic)->id == f->topic);
        bytes += fence_cost(f);
        n++;
    }
    syn_assert(n == sm->fences.n && n == sm->fences.by_name.count && bytes == sm->fences.bytes && bytes <= LIMIT_TOPIC_FENCE_BYTES);
}
