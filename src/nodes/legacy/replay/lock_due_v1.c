/* Expires locks, waits and sessions at cluster version 1, where the leader lists them in the DUE entry. An item names a
 * holder or session with its count of renewals, or a waiting request. Replicas skip an item that has changed since. */
#include "nodes/legacy/replay/lock_due_v1.h"

#include "nodes/lock_manager/machine/lock_internal.h"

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

static void due_holder(struct lock_sm *sm, struct reader *r)
{
    slice_t name = reader_bytes(r);
    uint64_t lock_id = reader_u64(r);
    uint32_t renewals = reader_u32(r);
    struct resource *res = r->ok ? resource_find(sm, name) : NULL;
    struct holder *h = res != NULL ? holder_find(sm, res, lock_id) : NULL;
    bool renewed = h != NULL && h->renewals != renewals && maxhold_at(h) > sm->time_ms && !MUTANT("K5");
    if (h != NULL && h->lock_id == lock_id && !renewed) {
        expire_holder(sm, h);
    }
}

static void due_waiter(struct lock_sm *sm, struct reader *r)
{
    struct request_id req = request_id_read(r);
    struct waiter *w = r->ok ? waiter_find(sm, req) : NULL;
    if (w != NULL && w->until_ms <= sm->time_ms) {
        expire_wait(sm, w);
    }
}

static void due_session(struct lock_sm *sm, struct reader *r)
{
    uint64_t id = reader_u64(r);
    uint32_t renewals = reader_u32(r);
    struct session *s = r->ok ? session_find(sm, id) : NULL;
    if (s != NULL && !s->ended && s->renewals == renewals) {
        expire_session(sm, s);
    }
}

/* Only expires the items. The caller grants the freed locks afterwards, so nothing is granted to a waiter or session
 * that expires in the same entry (locks.md, K4). */
void lock_op_due(struct lock_sm *sm, slice_t items)
{
    struct reader r = reader_of(items);
    while (r.ok && reader_left(&r) > 0) {
        switch (reader_u8(&r)) {
        case DUE_HOLDER:
            due_holder(sm, &r);
            break;
        case DUE_WAITER:
            due_waiter(sm, &r);
            break;
        case DUE_SESSION:
            due_session(sm, &r);
            break;
        default:
            r.ok = false;
            break;
        }
    }
    if (!r.ok) {
        sm->stats.refused_malformed++;
    }
}
