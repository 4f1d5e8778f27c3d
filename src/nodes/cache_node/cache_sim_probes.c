/* Look-ins at the cache for checkers (cache_sim_probes.h): they change nothing, not even what a look would otherwise find out. */
#include "nodes/cache_node/cache_sim_probes.h"

#include "nodes/base_node/clocks/group_clock.h"
#include "nodes/cache_node/coherence/lending.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/machine/cache_large.h"

uint32_t node_cache_group(const struct node *n, slice_t key)
{
    return cache_group(n, key);
}

void node_cache_line(const struct node *n, slice_t key, uint64_t now_ms, struct cacher_view *out)
{
    cacher_look(cache_here(n)->cacher, cache_group(n, key), key, now_ms, out);
}

uint64_t node_lease_read_index(const struct node *n, uint32_t group, uint64_t now_ms)
{
    const struct node_group *g = &n->groups[group];
    struct consensus_status status = {.commit = UINT64_MAX};
    if (group_accepts_reads(g) && g->may.grant_leases &&
        cacher_has_lease(cache_here(n)->cacher, group, g->term, now_ms)) {
        consensus_status(g->consensus, &status);
    }
    return status.commit;
}

bool node_cache_memory(const struct node *n, slice_t key, struct cache_item *item, uint64_t *version)
{
    const struct node_group *g = &n->groups[cache_group(n, key)];
    if (cache_machine(g) == NULL) {
        return false;
    }
    cache_sm_get(cache_machine(g), key, g->applied_time, item, version);
    return true;
}

void node_cache_value(const struct node *n, const struct cache_item *item, struct buf *out)
{
    struct cache_large_ref s;
    if (!item->large || !cache_get_large_ref(item->value, &s)) {
        buf_append_slice(out, item->value);
        return;
    }
    struct cache_large *l = cache_sm_hold_large(cache_machine(&n->groups[cache_large_ref_group(&s)]), &s);
    for (uint64_t at = 0; l != NULL && at < s.bytes;) {
        slice_t part = cache_large_bytes(l, at);
        buf_append_slice(out, part);
        at += part.len;
    }
    bool last = l != NULL && cache_large_release(l);
    syn_assert(!last); /* memory has it, as the key has */
}

bool node_cache_home(const struct node *n, slice_t key, struct home_key_info *out)
{
    const struct node_group *g = &n->groups[cache_group(n, key)];
    if (group_cache(g)->home == NULL) {
        return false;
    }
    home_info(group_cache(g)->home, key, out);
    return true;
}

void node_cache_lease(const struct node *n, uint32_t group, struct cache_lease_view *out)
{
    const struct home *h = group_cache(&n->groups[group])->home;
    struct cacher_view view;
    cacher_look(cache_here(n)->cacher, group, SLICE_LIT(""), 0, &view);
    *out = (struct cache_lease_view){.epoch = view.epoch,
                                     .end_ms = view.lease_end_ms,
                                     .home_epoch = h != NULL ? n->groups[group].term : 0,
                                     .home_is_active = h != NULL && home_is_active(h)};
}

uint64_t node_lent_until_ms(const struct node *n, uint32_t group, uint32_t gateway)
{
    return home_lent_until_ms(group_cache(&n->groups[group])->home, gateway);
}

bool node_cache_has_expired(struct node *n, slice_t key)
{
    struct node_group *g = &n->groups[cache_group(n, key)];
    const struct home *h = group_cache(g)->home;
    return h != NULL && home_is_active(h) &&
           cache_sm_expires_between(cache_machine(g), key, g->applied_time, group_clock_read_ms(n, g));
}

uint64_t node_cache_hits(const struct node *n)
{
    struct cacher_stats stats;
    cacher_stats(cache_here(n)->cacher, &stats);
    return stats.hits;
}

bool node_cache_replica_memory(const struct node *n, uint32_t group, struct cache_replica_memory *out)
{
    const struct node_group *g = &n->groups[group];
    if (!group_takes_part(n, g)) {
        return false;
    }
    *out = (struct cache_replica_memory){.used = cache_sm_usage(cache_machine(g)).bytes,
                                         .bound = cache_sm_bound(cache_machine(g)), .directories = memory_sharing_directory_bytes(n),
                                         .sets_bound = group_cache(g)->home != NULL && n->opt.cache_memory_bytes != 0};
    return true;
}

bool node_cache_quiet(const struct node *n)
{
    const struct cache_doors *d = cache_doors(n);
    bool quiet = cacher_quiet(cache_here(n)->cacher) && list_empty(&d->uploads) && list_empty(&d->downloads) &&
                 d->parts_in_flight == 0 && cache_here(n)->replaced.n == 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct group_cache *q = group_cache(&n->groups[i]);
        const struct cache_sm *m = cache_machine(&n->groups[i]);
        quiet = quiet && (q->home == NULL || (home_quiet(q->home) && list_empty(&q->held))) && (m == NULL || cache_sm_idle_larges(m) == 0);
    }
    return quiet;
}
