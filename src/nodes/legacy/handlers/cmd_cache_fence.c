/* Implements CACHE.RESETFENCE, with which an operator lowers the fencing token that a key remembers. */
#include "nodes/cache_node/doors/cache_door.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/auth/audit.h"
#include "nodes/legacy/handlers/cache_ops_door.h"

static void reset_done(struct node *n, struct request *r, struct reply a)
{
    audit_done(n, r, cache_atomic_answer(a));
}

static void handle_cache_resetfence(struct call *c)
{
    slice_t key = c->argv[1], resource = c->argv[2];
    uint64_t token;
    if (!cache_key_ok(c, key) || !arg_name(c, resource, "the resource", LIMIT_KEY_BYTES) ||
        !arg_u64(c, c->argv[3], "the token", 0, UINT64_MAX, &token) ||
        !arg_needs_version(c, "CACHE.RESETFENCE", FEATURE_RESET_FENCE)) {
        return;
    }
    struct buf op = {0};
    buf_put_u64(&op, token);
    buf_append_slice(&op, resource);
    struct request *r = cache_atomic_begin(c, cache_group(c->n, key), CACHE_MULTI_RESET_FENCE);
    r->done = reset_done;
    buf_put_u32(&r->payload, 1);
    cache_put_op(&r->payload, key, buf_slice(&op));
    buf_fini(&op);
    call_submit(c, r);
}

const struct legacy_row cmd_cache_fence_rows[] = {
    {"CACHE.RESETFENCE", 4, CMD_WRITE | CMD_ADMIN | CMD_AUDITED | CMD_ALONE | CMD_METRIC(CACHE_WRITE),
     handle_cache_resetfence},
    {0},
};
