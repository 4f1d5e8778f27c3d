/* Submits ATOMIC entries, with which cluster versions before FEATURE_ENGINE run a command on several keys, a script, or
 * the end of a lease to fill a key. */
#include "nodes/legacy/handlers/cache_ops_door.h"

/* The reply of an entry, which comes as that of a batch of one (cache_node/group_cache.c). */
struct reply cache_atomic_answer(struct reply a)
{
    struct reader in = reader_of(a.bytes);
    reader_u64(&in), reader_u32(&in);
    slice_t resp = reader_bytes(&in);
    return a.kind == REPLY_RESULT ? reply_from_resp(resp) : a;
}

void cache_done_atomic(struct node *n, struct request *r, struct reply a)
{
    door_done(n, r, cache_atomic_answer(a));
}

struct request *cache_atomic_begin(struct call *c, uint32_t group, enum cache_multi multi)
{
    struct request *r = call_request(c, group, REQUEST_WRITE, false);
    r->done = cache_done_atomic;
    cache_put_request_head(c->n, r, CACHE_ENTRY_ATOMIC);
    buf_put_u8(&r->payload, (uint8_t)multi);
    buf_put_u64(&r->payload, c->n->wall_ms);
    return r;
}

static void put_fill(struct buf *out, enum cache_multi multi, uint64_t wall_ms, slice_t key, uint64_t token, slice_t op)
{
    struct buf o = {0};
    buf_put_u64(&o, token);
    buf_append_slice(&o, op);
    buf_put_u8(out, (uint8_t)multi);
    buf_put_u64(out, wall_ms);
    buf_put_u32(out, 1);
    cache_put_op(out, key, buf_slice(&o));
    buf_fini(&o);
}

void legacy_submit_fill(struct call *c, enum cache_multi multi, uint64_t token, slice_t op)
{
    if (!call_alone(c)) {
        return;
    }
    struct request *r = call_request(c, cache_group(c->n, c->argv[1]), REQUEST_WRITE, false);
    r->done = cache_done_atomic;
    cache_put_request_head(c->n, r, CACHE_ENTRY_ATOMIC);
    put_fill(&r->payload, multi, c->n->wall_ms, c->argv[1], token, op);
    call_submit(c, r);
}

void legacy_abandon_fill(struct node *n, slice_t key, uint64_t token)
{
    struct request *r = request_new(n, cache_group(n, key), REQUEST_WRITE, false, request_done_ignore);
    r->metric = METRIC_REQUEST_WRITE;
    r->operation = METRIC_OPERATION_CACHE_READ;
    cache_put_request_head(n, r, CACHE_ENTRY_ATOMIC);
    put_fill(&r->payload, CACHE_MULTI_ABANDON, n->wall_ms, key, token, SLICE_NONE);
    request_submit(n, r);
}
