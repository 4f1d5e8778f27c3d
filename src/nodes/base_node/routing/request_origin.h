/* Request origins under PBFT. An origin identifies one run of one node in request IDs. Under PBFT it encodes the node's
 * position among the members (its slot) and a generation that rises with each start, so that services can check which
 * node a request belongs to (`authorize` in service.h). Under Raft an origin is an opaque random number. */
#ifndef SYN_NODES_BASE_NODE_ROUTING_REQUEST_ORIGIN_H
#define SYN_NODES_BASE_NODE_ROUTING_REQUEST_ORIGIN_H

#include <stdbool.h>
#include <stdint.h>

/* An origin holds slot + 1 from this bit upwards, and the generation in bits 1 to 32. */
enum { ORIGIN_SLOT_SHIFT = 33 };

/* Returns the origin for a member's slot, counted from 0, and generation. Bit 0 is left clear; requests that may wait
 * set it. */
static inline uint64_t origin_make(uint32_t slot, uint32_t generation)
{
    return (uint64_t)(slot + 1) << ORIGIN_SLOT_SHIFT | (uint64_t)generation << 1;
}

/* Returns the slot, counted from 0, of the member that the origin belongs to. */
static inline uint32_t origin_slot(uint64_t origin)
{
    return (uint32_t)(origin >> ORIGIN_SLOT_SHIFT) - 1;
}

/* Returns true if a request's `origin` equals `other`, ignoring the bit that marks waiting requests. */
static inline bool origin_is(uint64_t origin, uint64_t other)
{
    return (origin & ~(uint64_t)1) == other;
}

/* Returns true if `other` belongs to a later start of the same node as `origin`, whose process has therefore ended. */
static inline bool origin_superseded_by(uint64_t origin, uint64_t other)
{
    return origin >> ORIGIN_SLOT_SHIFT == other >> ORIGIN_SLOT_SHIFT && (origin & ~(uint64_t)1) < other;
}

#endif
