/* Decides whether an owner may acquire its lock again, and how long the lock then lasts (docs/internals/locks.md,
 * "Acquiring a lock"). */
#include "nodes/lock_manager/machine/lock_internal.h"

bool holder_bars_reentry(const struct lock_sm *sm, const struct holder *h, const struct session *s)
{
    return h != NULL && s != NULL && h->session != NULL && h->session != s &&
           sm->cluster_version >= FEATURE_BOUND_REENTRY;
}

bool waiter_is_barred(const struct lock_sm *sm, const struct waiter *w)
{
    for (uint32_t i = 0; i < w->n && w->session != NULL; i++) {
        if (holder_bars_reentry(sm, holder_of(w->places[i].resource, w->owner), w->session)) {
            return true;
        }
    }
    return false;
}

struct holder *holder_to_reenter(const struct lock_sm *sm, struct resource *r, struct owner *o, const struct session *s)
{
    struct holder *h = holder_of(r, o);
    return holder_bars_reentry(sm, h, s) ? NULL : h;
}

uint64_t reentry_ttl_ms(const struct lock_sm *sm, const struct holder *h, uint64_t ttl_ms, const struct session *s)
{
    bool by_session = sm->cluster_version >= FEATURE_SEMAPHORES && ttl_ms == 0 && s != NULL && s == h->session;
    return by_session ? TTL_OF_SESSION : ttl_ms;
}

void holder_lengthen(struct lock_sm *sm, struct holder *h, uint64_t ttl_ms)
{
    if (sm->cluster_version >= FEATURE_SEMAPHORES && h->ttl_ms != 0 && ttl_ms > h->ttl_ms) {
        snap_holder(sm, h);
        h->ttl_ms = ttl_ms == TTL_OF_SESSION && h->session != NULL ? 0 : (uint32_t)ttl_ms;
        holder_arm(sm, h);
    }
}
