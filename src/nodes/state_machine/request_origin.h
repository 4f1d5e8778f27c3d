/* Request origins under PBFT. An origin is the part of a request ID that identifies the sending process, so it changes
 * whenever a node restarts. Under PBFT it encodes the node's index among the members (its slot) and a generation that
 * rises with each start, so that services can check which node a request belongs to (`authorize` in service.h). Under
 * Raft an origin is an opaque random number. */
#ifndef SYN_NODES_STATE_MACHINE_REQUEST_ORIGIN_H
#define SYN_NODES_STATE_MACHINE_REQUEST_ORIGIN_H

#include <stdbool.h>
#include <stdint.h>

/* The layout of an origin: bit 0 marks a request that may wait long for its reply, bits 1 to 32 hold the generation,
 * and the bits from ORIGIN_SLOT_SHIFT upwards hold the member's slot plus 1. */
enum { ORIGIN_SLOT_SHIFT = 33 };

/* Returns the origin (the sender's ID in requests) of one start of a member. `slot` is the member's index, counted from
 * 0, and `generation` rises with each start. Bit 0 is left clear; requests that may wait long set it. */
static inline uint64_t origin_make(uint32_t slot, uint32_t generation)
{
    return (uint64_t)(slot + 1) << ORIGIN_SLOT_SHIFT | (uint64_t)generation << 1;
}

/* Returns the slot, counted from 0, of the member that the origin belongs to. */
static inline uint32_t origin_slot(uint64_t origin)
{
    return (uint32_t)(origin >> ORIGIN_SLOT_SHIFT) - 1;
}

/* Returns true if a request with this `origin` was sent by the process `other`. Bit 0, which marks requests that may
 * wait long, is ignored. */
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
