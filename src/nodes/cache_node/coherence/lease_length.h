/* Chooses how long a lease a cacher asks for, from the delays of its grants (docs/internals/cache.md, "Short leases").
 * Safety does not depend on this choice. */
#ifndef SYN_NODES_CACHE_NODE_COHERENCE_LEASE_LENGTH_H
#define SYN_NODES_CACHE_NODE_COHERENCE_LEASE_LENGTH_H

#include "nodes/cache_node/coherence/cacher.h"

enum lease_kind { LEASE_SHORT, LEASE_DOUBLED, LEASE_FULL };

/* What the grants of one group have shown. It begins as zero. */
struct lease_length {
    enum lease_kind kind; /* The shortest kind that has not proved too short. */
    uint32_t late_grants; /* How many grants of that kind in a row were late. */
    uint64_t measured_ms; /* When the last grant arrived that was checked for lateness. */
    uint64_t retry_ms;    /* When a short lease may be tried again. */
    uint64_t delay_ms;    /* How long after its request the last grant arrived. */
};

/* Returns the length of the next lease to ask for. The cacher must have short leases enabled. */
uint64_t lease_length_next_ms(const struct cacher *c, uint32_t group);

/* Returns true if a lease or grant of `ms` is a short or a doubled one. */
bool lease_length_is_below_full(const struct cacher *c, uint64_t ms);

/* Records the arrival of a GRANT whose lease ends at `end_ms`. */
void lease_length_on_grant(struct cacher *c, const struct cache_msg *grant, uint64_t end_ms);

#endif
