/* What has come due: lock TTLs, MAXHOLDs, waits, sessions. The leader says that it is time, everybody finds what ends; no clock decides (K5).
 *
 * A DUE entry stands behind what the leader had read when it was time: who renewed in time is not late because the leader was. When nobody could
 * renew for a while, since there was no leader or it stood still, every TTL runs in full again (lead_ms).
 *
 * Under CLUSTER_VERSION_FIRST the leader names what ends: the lock_id and its count of renewals, the request and its deadline, the session and its count of
 * renewals. What changed since is left alone at apply. */
#include "nodes/lock_manager/machine/lock_internal.h"

#include "utils/hash.h"

void lock_sm_lead(struct lock_sm *sm, uint64_t now_log_ms)
{
    sm->lead_ms = now_log_ms;
}

static uint64_t maxhold_at(const struct holder *h)
{
    return h->maxhold_ms ? h->granted_ms + h->maxhold_ms : UINT64_MAX;
}

/* The earliest time at which it may end, counted from when nobody could renew; waits keep their own. */
static uint64_t leader_grace(const struct lock_sm *sm, const struct due *d)
{
    if (d->mark.kind == DUE_HOLDER) {
        const struct holder *h = CONTAINER_OF(d, struct holder, due);
        uint64_t max = maxhold_at(h), ttl = h->ttl_ms ? sm->lead_ms + h->ttl_ms : 0;
        return ttl < max ? ttl : max;
    }
    if (d->mark.kind == DUE_SESSION) {
        return sm->lead_ms + CONTAINER_OF(d, struct session, due)->ttl_ms;
    }
    return 0;
}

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
        buf_put_u64(out, w->req.origin);
        buf_put_u64(out, w->req.seq);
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
    while (n < max && (d = due_first(sm, now_log_ms)) != NULL) {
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
        due_set(sm, named[i], named[i]->at_ms); /* until the entry is applied */
    }
    if (n > 0) {
        struct lock_op op = {.kind = LOCK_OP_DUE, .items = buf_slice(&items)};
        lock_op_encode(out, &op);
    }
    buf_fini(&items);
    return n > 0;
}

static void expire_holder(struct lock_sm *sm, struct holder *h)
{
    sm->stats.expirations++;
    waiters_of_holder_gone(sm, h);
    lock_event(sm, LOCK_EV_EXPIRED, h->resource, h->owner, h->lock_id, h->token);
    holder_free(sm, h);
}

/* The first of its places that is not free for it. */
static uint32_t blocked_place(struct waiter *w)
{
    for (uint32_t i = 0; i < w->n; i++) {
        struct place *p = &w->places[i];
        if (p->resource->places.next != &p->in_resource || !lock_compatible(p->resource, w->mode, w->owner)) {
            return i;
        }
    }
    return 0;
}

static void expire_wait(struct lock_sm *sm, struct waiter *w)
{
    struct buf text = {0};
    sm->stats.timeouts++;
    describe_blocked(w->places[blocked_place(w)].resource, w->owner, &text);
    buf_printf(&text, "; not granted within %llu ms, retry or wait longer", (unsigned long long)(w->until_ms - w->began_ms));
    buf_put_u8(&text, 0);
    waiter_refuse(sm, w, "TIMEOUT", (const char *)text.ptr);
    buf_fini(&text);
}

static void expire_session(struct lock_sm *sm, struct session *s)
{
    sm->stats.expirations++;
    session_end(sm, s);
    session_settle(sm, s);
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
    struct request_id req = {.origin = reader_u64(r), .seq = 0};
    req.seq = reader_u64(r);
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

/* All that is over goes first, then what it freed is granted: nothing is granted to what ends in the same entry (K4). */
void lock_op_due(struct lock_sm *sm, slice_t items)
{
    struct reader r = reader_of(items);
    while (r.ok && reader_left(&r) > 0) {
        switch (reader_u8(&r)) {
        case DUE_HOLDER: due_holder(sm, &r); break;
        case DUE_WAITER: due_waiter(sm, &r); break;
        case DUE_SESSION: due_session(sm, &r); break;
        default: r.ok = false; break;
        }
    }
    if (!r.ok) {
        sm->stats.refused_malformed++;
    }
}

static void end_one(struct lock_sm *sm, struct due *d)
{
    sm->digest = hash_u64(sm->digest ^ d->at_ms ^ (uint64_t)d->mark.kind << 56);
    switch (d->mark.kind) {
    case DUE_HOLDER: expire_holder(sm, CONTAINER_OF(d, struct holder, due)); break;
    case DUE_WAITER: expire_wait(sm, CONTAINER_OF(d, struct waiter, due)); break;
    default: expire_session(sm, CONTAINER_OF(d, struct session, due)); break;
    }
}

void lock_end_due(struct lock_sm *sm)
{
    struct due *d;
    uint32_t i = 0;
    for (; i < LIMIT_DUE_PER_ENTRY && (d = due_first(sm, sm->time_ms)) != NULL; i++) {
        uint64_t grace = leader_grace(sm, d);
        if (grace > sm->time_ms) {
            due_set(sm, d, grace);
        } else {
            end_one(sm, d);
        }
    }
    origin_timeout_expire(sm, LIMIT_DUE_PER_ENTRY - i);
}

/* Leaders of CLUSTER_VERSION_FIRST put deadlines off for themselves: replicas do not agree on them. What is made of the rest of the state is the same. */
void lock_sm_set_version(struct lock_sm *sm, uint32_t cluster_version, uint64_t now_log_ms)
{
    if (cluster_version <= sm->cluster_version) {
        return;
    }
    bool first = sm->cluster_version == CLUSTER_VERSION_FIRST;
    sm->cluster_version = cluster_version;
    if (!first) {
        return;
    }
    sm->lead_ms = now_log_ms;
    list_each(it, &sm->resources_all) {
        struct resource *r = CONTAINER_OF(it, struct resource, all);
        list_each(in, &r->holders) {
            holder_arm(sm, CONTAINER_OF(in, struct holder, in_resource));
        }
    }
    list_each(it, &sm->sessions_all) {
        session_arm(sm, CONTAINER_OF(it, struct session, all));
    }
}
