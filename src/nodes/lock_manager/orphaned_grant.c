/* Releases locks that were granted to a client that has disconnected (orphaned_grant.h).
 *
 * A grant is released as soon as its reply reaches this node, and a request that is still waiting is cancelled. If the
 * CANCEL finds no waiter, the lock may just have been granted. The request is then resent under the same ID to fetch
 * the remembered reply. */
#include "nodes/lock_manager/orphaned_grant.h"

#include "communication/resp.h"
#include "nodes/lock_manager/group_locks.h"
#include "utils/limits.h"

#include <stdlib.h>

static void release(struct node *n, uint32_t group, slice_t grant)
{
    struct resp_value resource, id;
    char text[24] = "";
    if (!resp_map_get(grant, "resource", &resource) || !resp_map_get(grant, "lock_id", &id) ||
        id.str.len >= sizeof text) {
        return;
    }
    memcpy(text, id.str.ptr, id.str.len);
    struct lock_op op = {
        .kind = LOCK_OP_RELEASE, .n = 1, .resources = &resource.str, .lock_id = strtoull(text, NULL, 10)};
    route_internal(n, group, &op);
}

void orphaned_grant_release_reply(struct node *n, uint32_t group, slice_t reply)
{
    struct reader rd = reader_of(reply);
    struct resp_value v;
    if (!resp_next(&rd, &v)) {
        return;
    }
    if (v.type == RT_MAP) {
        release(n, group, reply);
        return;
    }
    for (uint32_t i = 0; v.type == RT_ARRAY && i < v.count; i++) {
        const uint8_t *at = rd.p;
        if (!resp_skip(&rd)) {
            return;
        }
        release(n, group, slice_of(at, (size_t)(rd.p - at)));
    }
}

static void done_orphaned(struct node *n, struct request *r, struct reply a)
{
    orphaned_grant_release_reply(n, r->group, a.bytes);
}

/* Handles the reply to the CANCEL. A reply of 0 means that the request was not waiting, so it is resent to learn
 * whether it was granted. */
static void done_cancelled(struct node *n, struct request *cancel, struct reply a)
{
    struct reader rd = reader_of(a.bytes);
    struct resp_value was_waiting;
    if (a.kind == REPLY_RESULT && resp_next(&rd, &was_waiting) && was_waiting.type == RT_INT && was_waiting.num == 0) {
        request_again(n, cancel->arg);
    } else {
        request_drop(n, cancel->arg);
    }
}

bool orphaned_grant_release(struct node *n, struct request *r)
{
    slice_t names[LIMIT_ACQUIREALL_NAMES], bytes = buf_slice(&r->payload);
    struct lock_op op;
    if (bytes.len < 2 || bytes.ptr[0] != SERVICE_LOCKS ||
        !lock_op_decode(slice_of(bytes.ptr + 1, bytes.len - 1), &op, names, LIMIT_ACQUIREALL_NAMES) ||
        op.kind != LOCK_OP_ACQUIRE || op.idem.len > 0 || op.key.len > 0) {
        return false;
    }
    if (r->state == REQUEST_PARKED && r->uncertain == 0) {
        request_drop(n, r->seq); /* It has never reached a log, so nothing can be granted. */
        return true;
    }
    r->done = done_orphaned;
    if (r->waits) {
        route_cancel_waiter(n, r, done_cancelled);
    }
    return true;
}
