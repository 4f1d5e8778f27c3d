/* The arithmetic by which the groups of a node share CACHE_MEMORY (docs/internals/cache.md, "Sharing memory"). Only its
 * results enter the log, so it can change without a new cluster version. */
#ifndef SYN_NODES_CACHE_NODE_MEMORY_POLICY_H
#define SYN_NODES_CACHE_NODE_MEMORY_POLICY_H

#include <stdbool.h>
#include <stdint.h>

enum {
    /* A group may always grow by this much before it needs a new bound, if so much is free. It is eight times what a
     * node may have in flight (BOUND_PENDING_WORK), so that the bound stays ahead of a bulk load. */
    MEMORY_HEADROOM_BYTES = 64 * 1024 * 1024,
    /* A bound is replaced when it is wrong by more than the headroom divided by this number. */
    MEMORY_DRIFT_DIVISOR = 8,
};

/* The memory of a node as one of its groups sees it, in bytes. */
struct memory_view {
    uint64_t limit;  /* CACHE_MEMORY */
    uint64_t own;    /* what the group uses */
    uint64_t others; /* what everything else uses */
    uint32_t groups; /* the number of groups that can store keys */
};

/* Returns the bound that the group should have. It is never 0, which would mean unlimited.
 *
 * The group may have everything that the others do not use, but it gets it in steps. A short command can allocate much
 * (SETRANGE), so without steps every group could take all free memory at the same moment. */
static inline uint64_t memory_wanted_bound(const struct memory_view *v)
{
    uint64_t ceiling = v->limit > v->others ? v->limit - v->others : 1;
    uint64_t unused = ceiling > v->own ? ceiling - v->own : 0;
    uint64_t headroom = unused / v->groups > MEMORY_HEADROOM_BYTES ? unused / v->groups : MEMORY_HEADROOM_BYTES;
    return headroom < unused ? v->own + headroom : ceiling;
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
