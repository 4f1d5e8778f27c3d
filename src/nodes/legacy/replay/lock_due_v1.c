/* Expires locks, waits and sessions at cluster version 1, where the leader lists them in the DUE entry. An item names a
 * holder or session with its count of renewals, or a waiting request. Replicas skip an item that has changed since. */
#include "nodes/legacy/replay/lock_due_v1.h"

#include "nodes/lock_manager/machine/lock_internal.h"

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
