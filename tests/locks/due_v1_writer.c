/* Implements due_v1_writer.h. */
#include "due_v1_writer.h"

#include "nodes/lock_manager/machine/lock_internal.h"

enum { LOCK_DUE_ITEMS_MAX = 256 };

static void put_item(struct buf *out, const struct due *d)
{
    buf_put_u8(out, d->mark.kind);
    if (d->mark.kind == DUE_HOLDER) {
        const struct holder *h = CONTAINER_OF(d, struct holder, due);
        buf_put_bytes(out, resource_name(h->resource));
        buf_put_u64(out, h->lock_id);
        buf_put_u32(out, h->renewals);
    } else if (d->mark.kind == DUE_WAITER) {
        const struct waiter *w = CONTAINER_OF(d, struct waiter, due);
        request_id_put(out, w->req);
    } else {
        const struct session *s = CONTAINER_OF(d, struct session, due);
        buf_put_u64(out, s->id);
        buf_put_u32(out, s->renewals);
    }
}

bool lock_sm_due(struct lock_sm *sm, uint64_t now_log_ms, uint32_t max, struct buf *out)
{
    struct due *d, *named[LOCK_DUE_ITEMS_MAX];
    struct buf items = {0};
    uint32_t n = 0;
    max = max < LOCK_DUE_ITEMS_MAX ? max : LOCK_DUE_ITEMS_MAX;
    while (n < max && (d = due_first(sm, now_log_ms, now_log_ms)) != NULL) {
        uint64_t grace = leader_grace(sm, d);
        if (grace > now_log_ms) {
            due_set(sm, d, grace);
        } else {
            put_item(&items, d);
            due_clear(sm, d);
            named[n++] = d;
        }
    }
    for (uint32_t i = 0; i < n; i++) {
        due_set(sm, named[i], named[i]->at_ms); /* It stays due until the entry is applied. */
    }
    if (n > 0) {
        struct lock_op op = {.kind = LOCK_OP_DUE, .items = buf_slice(&items)};
        lock_op_encode(out, &op);
    }
    buf_fini(&items);
    return n > 0;
}
