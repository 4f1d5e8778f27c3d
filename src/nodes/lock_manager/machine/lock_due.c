/* What has come due: lock TTLs, MAXHOLDs, waits, sessions. The leader says that it is time, everybody finds what ends; no clock decides (K5).
 *
 * A DUE entry stands behind what the leader had read when it was time: who renewed in time is not late because the leader was. When nobody could
 * renew for a while, since there was no leader or it stood still, every TTL runs in full again (lead_ms).
 *
 * Under CLUSTER_VERSION_FIRST the leader names what ends (legacy/replay/lock_due_v1.c). */
#include "nodes/lock_manager/machine/lock_internal.h"

#include "nodes/legacy/replay/lock_due_v1.h"
#include "nodes/lock_manager/machine/lock_switch.h"
#include "utils/hash.h"

void lock_sm_lead(struct lock_sm *sm, uint64_t now_log_ms)
{
    sm->lead_ms = now_log_ms;
}

uint64_t maxhold_at(const struct holder *h)
{
    return h->maxhold_ms ? h->granted_ms + h->maxhold_ms : UINT64_MAX;
}

/* The earliest time at which it may end, counted from when nobody could renew; waits keep their own. */
uint64_t leader_grace(const struct lock_sm *sm, const struct due *d)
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

void expire_holder(struct lock_sm *sm, struct holder *h)
{
    sm->stats.expirations++;
    waiters_of_holder_gone(sm, h);
    lock_event(sm, LOCK_EV_EXPIRED, h->resource, h->owner, h->lock_id, h->token);
    holder_free(sm, h);
}

/* The first of its places that is not free for it. */
static uint32_t blocked_place(const struct lock_sm *sm, struct waiter *w)
{
    for (uint32_t i = 0; i < w->n; i++) {
        struct place *p = &w->places[i];
        if (p->resource->places.next != &p->in_resource || !lock_compatible(p->resource, w->mode, w->permits, w->owner) ||
            holder_bars_reentry(sm, holder_of(p->resource, w->owner), w->session)) {
            return i;
        }
    }
    return 0;
}

void expire_wait(struct lock_sm *sm, struct waiter *w)
{
    struct buf text = {0};
    sm->stats.timeouts++;
    describe_blocked(sm, w->places[blocked_place(sm, w)].resource, w->owner, w->session, &text);
    buf_printf(&text, "; not granted within %llu ms, retry or wait longer", (unsigned long long)(w->until_ms - w->began_ms));
    buf_put_u8(&text, 0);
    waiter_refuse(sm, w, "TIMEOUT", (const char *)text.ptr);
    buf_fini(&text);
}

void expire_session(struct lock_sm *sm, struct session *s)
{
    sm->stats.expirations++;
    session_end(sm, s);
    session_settle(sm, s);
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

void lock_end_due(struct lock_sm *sm, slice_t items)
{
    if (sm->cluster_version == CLUSTER_VERSION_FIRST) {
        lock_op_due(sm, items);
        return;
    }
    struct reader r = reader_of(items);
    uint64_t horizon_ms = horizon_read(&r, sm->cluster_version >= FEATURE_BOUNDED_PAUSES, sm->time_ms);
    struct due *d;
    uint32_t i = 0;
    for (; i < LIMIT_DUE_PER_ENTRY && (d = due_first(sm, sm->time_ms, horizon_ms)) != NULL; i++) {
        uint64_t grace = leader_grace(sm, d);
        if (grace > horizon_ms) {
            due_set(sm, d, grace);
        } else {
            end_one(sm, d);
        }
    }
    origin_timeout_expire(sm, horizon_ms, LIMIT_DUE_PER_ENTRY - i);
    lock_end_pause(sm);
}

/* Leaders of CLUSTER_VERSION_FIRST put deadlines off for themselves: replicas do not agree on them. What is made of the rest of the state is the same. */
void lock_sm_set_version(struct lock_sm *sm, uint32_t cluster_version, uint64_t now_log_ms)
{
    if (cluster_version <= sm->cluster_version) {
        return;
    }
    bool first = sm->cluster_version == CLUSTER_VERSION_FIRST;
    sm->cluster_version = cluster_version;
    sm->dedup.spares_quiet_origins = cluster_version >= FEATURE_LATE_REQUESTS;
    sm->dedup.separates_databases = cluster_version >= FEATURE_TENANTS;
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
