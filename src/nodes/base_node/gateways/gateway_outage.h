/* The timers that must outlast an outage between a gateway and the leaders (docs/internals/gateway.md, "Outages"). */
#ifndef SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_OUTAGE_H
#define SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_OUTAGE_H

#include <stdbool.h>
#include <stdint.h>

struct node;

enum {
    /* A longer REQUEST_TIMEOUT extends nothing further, because writes are resent only for a minute. */
    GATEWAY_OUTAGE_MS_MAX = 45000,
    /* This covers the time from a lease's last renewal to the beginning of an outage. */
    GATEWAY_MARGIN_MS = 5000,
};

/* Returns the longest outage that this node hides from its clients, which is 0 on a member. */
uint64_t gateway_outage_ms(const struct node *n);

/* Returns `usual_ms`, or on a gateway a longer time if that is needed to outlast an outage. */
uint64_t gateway_extend_ms(const struct node *n, uint64_t usual_ms);

/* On a gateway, returns true if it has been without a majority of the members for longer than it hides. */
bool gateway_is_cut_off(const struct node *n);

/* On a member, returns true if a gateway is linked, or may be about to return from an outage. */
bool gateways_may_return(const struct node *n);

#endif
