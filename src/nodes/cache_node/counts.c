/* What this node's part in the cache counts, summed over groups: for INFO, CACHE.STATS and /metrics.
 *
 * Responsible for: that a count never falls while the node lives. A home ends with its leadership and a memory with its replica; what they counted goes into
 * node_cache.past. Not for: what this node's lines count (cacher.h). */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/cache_node/change_log.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/state_machine/counts.h"

void cache_counts(const struct node *n, struct cache_counts *out)
{
    *out = cache_here(n)->past;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct group_cache *q = group_cache(&n->groups[i]);
        struct home_stats h;
        struct cache_sm_stats m;
        if (q->home != NULL) {
            home_stats(q->home, &h);
            counts_add(&out->home, &h, sizeof h);
            out->homes++;
        }
        if (cache_machine(&n->groups[i]) != NULL) {
            cache_sm_stats(cache_machine(&n->groups[i]), &m);
            counts_add(&out->memory, &m, sizeof m);
        }
    }
    out->memory.bytes = memory_sharing_used_bytes(n);
    out->memory.bound = memory_sharing_limit(n);
}

/* What a machine has, which is no count of events. */
static void has_nothing(struct cache_sm_stats *m)
{
    m->keys = m->bytes = m->bound = m->with_expiry = m->fills = m->stales = m->fill_bytes = 0;
}

void cache_count(struct node *n, struct node_group *g, bool ours)
{
    struct cache_sm_stats now = {0};
    if (cache_machine(g) != NULL) {
        cache_sm_stats(cache_machine(g), &now);
        has_nothing(&now);
        counts_add_delta(&cache_here(n)->counted, &group_cache(g)->seen, &now, sizeof now, ours);
    }
}

void cache_led_counts(struct node *n, struct cache_sm_stats *out)
{
    struct cache_sm_stats of;
    *out = (struct cache_sm_stats){0};
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct node_group *g = &n->groups[i];
        cache_count(n, g, g->counts_metrics);
        if (group_is_acting_leader(n, g)) {
            cache_sm_stats(cache_machine(g), &of);
            of.expired = of.flushes_refused = 0;
            counts_add(out, &of, sizeof of);
        }
    }
    counts_add(out, &cache_here(n)->counted, sizeof *out);
}

/* Without lines every read is a miss. */
void cache_line_counts(const struct node *n, struct cacher_stats *out)
{
    cacher_stats(cache_here(n)->cacher, out);
    out->hits += cache_here(n)->replica_hits;
    out->misses += cache_here(n)->reads;
    out->writes += cache_here(n)->writes;
}

void cache_end_home(struct group_cache *q)
{
    struct home_stats h;
    if (q->home != NULL) {
        home_stats(q->home, &h);
        h.keys = h.bytes = 0;
        counts_add(&cache_here(q->n)->past.home, &h, sizeof h);
        lending_end(q->n, cache_group_of(q));
        home_free(q->home);
        q->home = NULL;
        change_log_close(q);
    }
}

void cache_end_memory(struct node *n, struct node_group *g)
{
    struct cache_sm_stats m;
    cache_sm_stats(cache_machine(g), &m);
    has_nothing(&m);
    counts_add(&cache_here(n)->past.memory, &m, sizeof m);
}
