/* Identifies the client's write that has caused an invalidation (docs/internals/cache.md, "A client's own writes").
 *
 * The leader and the client's node compute the same number independently. It travels in the field `txn` of INV and
 * NOTE, where 0 means that the cause is unknown. */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_WRITE_CAUSE_H
#define SYN_NODES_CACHE_NODE_MACHINE_WRITE_CAUSE_H

#include "nodes/state_machine/dedup.h"
#include "utils/hash.h"

/* The flags in the lowest bits of a cause. */
enum {
    CAUSE_FLUSH = 1,    /* The write has flushed a database. */
    CAUSE_DECLARED = 2, /* The write has only been proposed, and may leave the key unchanged. */
    CAUSE_FLAGS = CAUSE_FLUSH | CAUSE_DECLARED,
};

/* Returns the cause, without flags, of the writes of one client of a batch. Clients are counted from 1. For a blocking
 * pop, `request` is the pop's ID and `client` is 0. */
static inline uint64_t write_cause(struct request_id request, uint32_t client)
{
    return hash_u64(hash_u64(request.origin + client) ^ request.seq) & ~(uint64_t)CAUSE_FLAGS;
}

#endif
