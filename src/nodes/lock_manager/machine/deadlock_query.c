/* Executes the queries of the cross-group deadlock search (deadlock_query.h). Each resource is written once with its
 * holders and waiters, so 1,000 holders and 1,000 waiters take 2,000 rows rather than a million edges. */
#include "nodes/lock_manager/machine/deadlock_query.h"

#include "communication/resp.h"
#include "nodes/lock_manager/machine/lock_internal.h"

/* A page of the reply ends once it exceeds this size. A resource is never split, so the last one can make the page
 * nearly four times as large. */
enum { WAITS_BYTES = 1024 * 1024 };

static uint8_t flags_of(const struct lock_sm *sm, struct resource *r, const struct waiter *w)
{
    const struct holder *own = holder_of(r, w->owner);
    bool has_no_edges = own != NULL && own->mode >= w->mode && !holder_bars_reentry(sm, own, w->session);
    return (uint8_t)((w->mode == LOCK_EXCLUSIVE ? WAIT_EXCLUSIVE : 0) | (own != NULL ? WAIT_HOLDS : 0) |
                     (has_no_edges ? WAIT_REENTRANT : 0) | (waiter_is_barred(sm, w) ? WAIT_BARRED : 0));
}

static uint64_t owner_session_hash(uint64_t key, const struct owner *o, const struct session *s)
{
    return hash_u64(owner_hash(key, o) ^ (s != NULL ? s->id : 0));
}

/* Writes the wait for another session of the same owner, as an exclusive resource with one holder. The waiter is
 * listed twice, so that its session's locks and its owner's locks without a session both lead to it. */
static void put_session_wait(const struct holder *h, const struct waiter *w, uint64_t key, struct buf *out)
{
    buf_put_u8(out, HELD_EXCLUSIVE);
    buf_put_u32(out, 1);
    buf_put_u64(out, owner_session_hash(key, h->owner, h->session));
    buf_put_u32(out, 2);
    request_id_put(out, w->req);
    buf_put_u64(out, owner_session_hash(key, w->owner, w->session));
    buf_put_u8(out, WAIT_EXCLUSIVE);
    request_id_put(out, w->req);
    buf_put_u64(out, owner_session_hash(key, w->owner, NULL));
    buf_put_u8(out, WAIT_REENTRANT);
}

static void put_resource(const struct lock_sm *sm, struct resource *r, uint64_t key, struct buf *out)
{
    bool with_sessions = sm->cluster_version >= FEATURE_BOUND_REENTRY;
    buf_put_u8(
        out, (uint8_t)((r->mode == LOCK_EXCLUSIVE ? HELD_EXCLUSIVE : 0) | (with_sessions ? HOLDERS_HAVE_SESSIONS : 0)));
    buf_put_u32(out, r->n_holders);
    list_each (it, &r->holders) {
        const struct holder *h = CONTAINER_OF(it, struct holder, in_resource);
        buf_put_u64(out, owner_hash(key, h->owner));
        if (with_sessions) {
            buf_put_u64(out, owner_session_hash(key, h->owner, h->session));
        }
    }
    buf_put_u32(out, r->n_places);
    list_each (it, &r->places) {
        const struct waiter *w = CONTAINER_OF(it, struct place, in_resource)->waiter;
        request_id_put(out, w->req);
        buf_put_u64(out, owner_hash(key, w->owner));
        buf_put_u8(out, flags_of(sm, r, w));
    }
}

void deadlock_query_waits(const struct lock_sm *sm, const struct lock_query *q, struct buf *reply)
{
    struct buf out = {0};
    uint64_t next = 0;
    buf_put_u64(&out, 0);
    list_each (it, (struct list *)&sm->waiters_all) {
        struct waiter *w = CONTAINER_OF(it, struct waiter, all);
        if (w->serial < q->cursor) {
            continue;
        }
        if (out.len > WAITS_BYTES) {
            next = w->serial;
            break;
        }
        for (uint32_t i = 0; i < w->n; i++) {
            struct place *p = &w->places[i];
            /* Write each resource only once, when its first waiter is visited. */
            if (p->resource->places.next == &p->in_resource) {
                put_resource(sm, p->resource, q->token, &out);
            }
            const struct holder *own = holder_of(p->resource, w->owner);
            if (holder_bars_reentry(sm, own, w->session)) {
                put_session_wait(own, w, q->token, &out);
            }
        }
    }
    le64_put(out.ptr, next);
    resp_bulk(reply, buf_slice(&out));
    buf_fini(&out);
}

void deadlock_query_for_step(const struct wait_step *s, uint64_t key, struct lock_query *q, struct buf *scratch)
{
    const uint64_t v[] = {s->req.origin, s->req.seq, s->ahead.origin, s->ahead.seq, s->holder};
    buf_clear(scratch);
    for (size_t i = 0; i < sizeof v / sizeof v[0]; i++) {
        buf_put_u64(scratch, v[i]);
    }
    *q = (struct lock_query){.kind = LOCK_Q_WAIT_STEP, .token = key, .match = buf_slice(scratch)};
}

/* Returns the owner that blocks waiter `w` at queue position `p`, if the blocker is the request or holder that step `s`
 * names. Otherwise returns NULL. */
static const struct owner *blocker(const struct lock_sm *sm, const struct waiter *w, struct place *p,
                                   const struct wait_step *s, uint64_t key)
{
    const struct holder *own = holder_of(p->resource, w->owner);
    if (holder_bars_reentry(sm, own, w->session) && owner_session_hash(key, own->owner, own->session) == s->holder) {
        return own->owner;
    }
    if (flags_of(sm, p->resource, w) & WAIT_REENTRANT) {
        return NULL;
    }
    if (s->ahead.origin != 0) {
        if (p->in_resource.prev == &p->resource->places) {
            return NULL;
        }
        const struct waiter *ahead = CONTAINER_OF(p->in_resource.prev, struct place, in_resource)->waiter;
        return ahead->req.origin == s->ahead.origin && ahead->req.seq == s->ahead.seq ? ahead->owner : NULL;
    }
    list_each (it, &p->resource->holders) {
        const struct holder *h = CONTAINER_OF(it, struct holder, in_resource);
        if (holder_blocks(h, w) &&
            (owner_hash(key, h->owner) == s->holder || owner_session_hash(key, h->owner, h->session) == s->holder)) {
            return h->owner;
        }
    }
    return NULL;
}

void deadlock_query_step(const struct lock_sm *sm, const struct lock_query *q, struct buf *reply)
{
    struct reader r = reader_of(q->match);
    struct wait_step s = {0};
    s.req = request_id_read(&r);
    s.ahead = request_id_read(&r);
    s.holder = reader_u64(&r);
    struct buf out = {0};
    struct waiter *w = reader_done(&r) ? waiter_find((struct lock_sm *)sm, s.req) : NULL;
    for (uint32_t i = 0; w != NULL && i < w->n && out.len == 0; i++) {
        const struct owner *o = blocker(sm, w, &w->places[i], &s, q->token);
        if (o != NULL) {
            buf_put_bytes(&out, owner_name(w->owner));
            buf_put_bytes(&out, resource_name(w->places[i].resource));
            buf_put_bytes(&out, owner_name(o));
        }
    }
    resp_bulk(reply, buf_slice(&out));
    buf_fini(&out);
}
