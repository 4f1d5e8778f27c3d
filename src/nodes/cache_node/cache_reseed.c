/* Adapts the cache's state when a new cluster is started from a backup. It clears the list of nodes that may hold a
 * lease on cached copies. They belong to the old cluster, and a new leader would otherwise wait for their leases. */
#include "nodes/base_node/recovery/reseed.h"

#include "nodes/cache_node/group_cache.h"

void cache_reseed(struct node *n, struct node_group *g, struct reseed *reseed)
{
    uint32_t holders[CACHE_HOLDERS_MAX], count = cache_sm_holders(cache_machine(g), holders);
    struct buf op = {0};
    (void)reseed;
    for (uint32_t i = 0; i < count; i++) {
        buf_clear(&op);
        cache_put_head(&op, CACHE_ENTRY_UNHOLD, (struct request_id){0}, 0);
        buf_put_u32(&op, holders[i]);
        reseed_apply(n, g, SERVICE_CACHE, buf_slice(&op));
    }
    buf_fini(&op);
}
