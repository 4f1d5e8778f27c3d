/* The arithmetic by which the groups of a node share CACHE_MEMORY (docs/internals/cache.md, "Sharing memory"). Only its
 * results enter the log, so it can change without a new cluster version, except where a constant says otherwise. */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_MEMORY_POLICY_H
#define SYN_NODES_CACHE_NODE_MACHINE_MEMORY_POLICY_H

#include "utils/database.h"

#include <stdbool.h>
#include <stdint.h>

enum {
    /* A group may always grow by this much before it needs a new bound, if so much is free. It is eight times what a
     * node may have in flight (BOUND_PENDING_WORK), so that the bound stays ahead of a bulk load. Replicas rely on it.
     */
    MEMORY_HEADROOM_BYTES = 64 * 1024 * 1024,
    /* A bound is replaced when it is wrong by more than the headroom divided by this number. */
    MEMORY_DRIFT_DIVISOR = 8,
    /* Eviction follows the writes that make it necessary, so these may exceed the limit by this much meanwhile. It
     * frees a fraction of the limit more than it must, so that not every write needs an eviction of its own. Under PBFT
     * the replicas check evictions against these two constants, which are therefore part of a cluster version. */
    MEMORY_OVERDRAFT_BYTES = 64 * 1024 * 1024,
    MEMORY_EVICTION_DIVISOR = 256,
    MEMORY_EVICTION_EXTRA_MAX = 1024 * 1024,
};

/* The memory of a node as one of its groups sees it, in bytes. */
struct memory_view {
    uint64_t limit;   /* CACHE_MEMORY */
    uint64_t own;     /* what the group uses */
    uint64_t expired; /* the part of `own` that has expired, and will be removed anyway */
    uint64_t others;  /* what everything else uses, without its expired data */
    uint32_t groups;  /* the number of groups that can store keys */
    bool evicts;      /* some database has an eviction policy */
    /* Estimates of the parts of `own` and of `others` that the policies allow to be evicted. */
    uint64_t evictable, others_evictable;
    uint64_t elsewhere[DATABASES]; /* what each database uses in other groups */
};

/* Returns the bytes that are used beyond the limit. */
static inline uint64_t memory_excess(const struct memory_view *v)
{
    return v->own + v->others > v->limit ? v->own + v->others - v->limit : 0;
}

/* Returns the bytes that the group should evict, at most `own`. Groups contribute in proportion to what they may evict.
 */
static inline uint64_t memory_eviction_bytes(const struct memory_view *v)
{
    if (memory_excess(v) == 0 || v->evictable == 0) {
        return 0;
    }
    uint64_t extra = v->limit / MEMORY_EVICTION_DIVISOR;
    uint64_t total = memory_excess(v) + (extra < MEMORY_EVICTION_EXTRA_MAX ? extra : MEMORY_EVICTION_EXTRA_MAX);
    double share = (double)v->evictable / ((double)v->evictable + (double)v->others_evictable);
    uint64_t bytes = (uint64_t)((double)total * share) + 1;
    return bytes < v->own ? bytes : v->own;
}

static inline bool memory_may_overdraw(const struct memory_view *v)
{
    return v->evicts && (memory_excess(v) == 0 || v->evictable > 0 || v->others_evictable > 0);
}

/* Returns the bound that the group should have. It is never 0, which would mean unlimited.
 *
 * The group may have everything that the others do not use, but it gets it in steps. A short command can allocate much
 * (SETRANGE), so without steps every group could take all free memory at the same moment.
 *
 * With eviction, as in Redis, writes are refused only if the limit is exceeded and no key may be evicted. */
static inline uint64_t memory_wanted_bound(const struct memory_view *v)
{
    uint64_t limit = v->limit + (memory_may_overdraw(v) ? MEMORY_OVERDRAFT_BYTES : 0);
    uint64_t ceiling = limit > v->others ? limit - v->others : 1;
    uint64_t unused = ceiling > v->own ? ceiling - v->own : 0;
    uint64_t headroom = unused / v->groups > MEMORY_HEADROOM_BYTES ? unused / v->groups : MEMORY_HEADROOM_BYTES;
    return headroom < unused ? v->own + headroom : ceiling;
}

/* From cluster version 9 on, the lowest bit of a bound says that it is provisional: a further step or an eviction will
 * make more room. A write that reaches such a bound waits instead of failing. */
static inline bool memory_bound_is_provisional(uint64_t bound)
{
    return bound & 1;
}

/* Returns memory_wanted_bound() with that bit set or cleared. */
static inline uint64_t memory_marked_bound(const struct memory_view *v)
{
    uint64_t bound = memory_wanted_bound(v);
    return memory_may_overdraw(v) || bound + v->others < v->limit ? bound | 1 : bound + bound % 2;
}

/* Returns true if the bound `current` is so far from the wanted one that it is worth a log entry. A difference of up to
 * `ignored` bytes never is. */
static inline bool memory_bound_is_outdated(const struct memory_view *v, uint64_t current, uint64_t ignored)
{
    uint64_t wanted = memory_wanted_bound(v);
    uint64_t drift = wanted > current ? wanted - current : current - wanted;
    return drift > ignored && (wanted <= v->own || drift > (wanted - v->own) / MEMORY_DRIFT_DIVISOR);
}

#endif
