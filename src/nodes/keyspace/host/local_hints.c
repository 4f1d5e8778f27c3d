/* Implements replicated/engine/local_hints.h. */
#include "nodes/cache_node/group_cache.h"
#include "nodes/doors/subscriptions/subscriptions.h"
#include "nodes/keyspace/eviction/key_usage.h"
#include "nodes/keyspace/host/ceiling_votes.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/service_calls.h"

uint64_t hints_random(const struct local_hints *h)
{
    return prng_u64(&h->n->prng);
}

bool hints_tries_writes(const struct local_hints *h, bool is_poll)
{
    return (is_poll ? group_tries_polls : group_tries_writes)(h->n, h->g);
}

bool hints_tries_scripts(const struct local_hints *h)
{
    return group_tries_writes(h->n, h->g) && !ceiling_vote_is_due(h->n, h->g);
}

uint64_t hints_subscribers(const struct local_hints *h, enum subscription_kind kind, slice_t channel)
{
    return subscriptions_count(h->n, kind, channel, false) + peer_subscriptions_count(h->n, kind, channel, false);
}

bool hints_write_needs_leader(const struct local_hints *h, uint32_t database)
{
    const struct tenant_usage *usage = &h->n->tenants.of[RESOURCE_KEYS][database];
    return h->n->opt.cache_back &&
           (usage->is_refused || h->n->disk_sharing.refused >> database & 1 || (usage->quota != 0 && !h->g->hosted));
}

uint32_t hints_idle_seconds(const struct local_hints *h, slice_t key, bool is_cached)
{
    struct key_use use;
    return eviction_find_use(h->n, key, &use) ? (uint32_t)(use.idle_ms / 1000)
           : is_cached                        ? cacher_idle_s(cache_here(h->n)->cacher, h->g->id, key)
                                              : 0;
}

uint32_t hints_frequency(const struct local_hints *h, slice_t key)
{
    struct key_use use;
    return eviction_find_use(h->n, key, &use) ? use.frequency : 0;
}

enum eviction_policy hints_policy(const struct local_hints *h, uint32_t database)
{
    return eviction_policy_of(h->n, database);
}
