/* A home lends its node's lease, and shared copies, to gateways (docs/internals/gateway-copies.md). Like the rest of
 * the home, this is pure. */
#ifndef SYN_NODES_CACHE_NODE_COHERENCE_LENDING_H
#define SYN_NODES_CACHE_NODE_COHERENCE_LENDING_H

#include "nodes/cache_node/coherence/home.h"

enum {
    GATEWAY_LEASE_MS = 160,
    GATEWAY_WAIT_MS = 190,   /* A write waits for a gateway for at most this long after its invalidation was sent. */
    GATEWAY_SLOTS = 1024,    /* This many gateways can have a lease of one Raft group at a time. */
    GATEWAY_QUIET_MS = 1000, /* A key is lent only if it has not been written for this long. */
    GATEWAY_BAR_MS = 3000,   /* A gateway that has made a write wait for its lease gets no other for this long. */
    /* While gateways owe this many acknowledgements, a recall sends nothing, and waits for their leases to expire. */
    GATEWAY_INVALIDATIONS_MAX = 65536,
};

/* What the home's node can offer when a gateway's message arrives. */
struct lending_terms {
    uint32_t databases; /* a bit for each database whose keys may be lent */
    uint64_t until_ms;  /* when the node's own lease of this epoch ends, or 0 if it has none */
    bool has_room;      /* The link to the gateway can take another value. */
};

/* Handles a gateway's LEASE, GETS, ACK or REPORT, and returns false for any other message. It is not for write-back. */
bool home_on_gateway(struct home *h, node_id_t from, const struct cache_msg *m, const struct lending_terms *terms);

/* Returns the number of gateways whose leases are valid at `now_ms`. */
uint32_t home_lent_leases(const struct home *h, uint64_t now_ms);

/* Returns the time at which the home considers the lease of a gateway expired, or 0 if it knows of none. */
uint64_t home_lent_until_ms(const struct home *h, node_id_t gateway);

/* Grants gateways no further leases. The first call passes each valid lease to `take`. The caller must keep its node's
 * REPORT for a later epoch back until all of those have ended (GC1). */
void home_end_lending(struct home *h, void (*take)(void *arg, node_id_t gateway, uint64_t epoch, uint64_t until_ms),
                      void *arg);

#endif
