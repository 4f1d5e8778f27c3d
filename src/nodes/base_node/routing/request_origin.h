/* Whose request an entry is, where replicas may lie (service.h, may_ask): a node's requests bear an origin that its
 * protocol makes of the node's place among the members and the number of its life, which rises with each start.
 * Elsewhere an origin is a random number, and nobody looks. */
#ifndef SYN_NODES_BASE_NODE_ROUTING_REQUEST_ORIGIN_H
#define SYN_NODES_BASE_NODE_ROUTING_REQUEST_ORIGIN_H

#include <stdbool.h>
#include <stdint.h>

enum { ORIGIN_SLOT_SHIFT = 33 };

/* place counts from 0. Bit 0 stays free: waiting requests set it. */
static inline uint64_t origin_make(uint32_t slot, uint32_t generation)
{
    return (uint64_t)(slot + 1) << ORIGIN_SLOT_SHIFT | (uint64_t)generation << 1;
}
/* Of the member that bears it, counted from 0. */
static inline uint32_t origin_slot(uint64_t origin)
{
    return (uint32_t)(origin >> ORIGIN_SLOT_SHIFT) - 1;
}
/* Does a request that bears `origin` come from the life `of`? */
static inline bool origin_is(uint64_t origin, uint64_t other)
{
    return (origin & ~(uint64_t)1) == other;
}
/* Has that life of the same node ended, since `of` is a later one? */
static inline bool origin_superseded_by(uint64_t origin, uint64_t other)
{
    return origin >> ORIGIN_SLOT_SHIFT == other >> ORIGIN_SLOT_SHIFT && (origin & ~(uint64_t)1) < other;
}

#endif
