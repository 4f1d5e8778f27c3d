/* Decides how long a lock lasts when its owner acquires it again (docs/internals/locks.md, "Acquiring a lock"). */
#include "nodes/lock_manager/machine/lock_internal.h"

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
