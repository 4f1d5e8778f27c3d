/* What a gateway reports about itself, and how a member shows it (docs/internals/gateway.md, "Reports"). */
#ifndef SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_REPORT_H
#define SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_REPORT_H

#include "nodes/base_node/gateways/gateway_table.h"

/* A member's copy of a gateway's latest report. */
struct gateway_report {
    char release[32];
    uint64_t failed_requests, usage_round;
    /* The running members to which the gateway has no direct link, and since when there have been any. */
    node_id_t broken[NODE_MEMBERS_MAX];
    uint32_t n_broken;
    uint64_t broken_since_ms;
};

/* On a gateway, sends a report, which is also its keepalive. */
void gateway_report_send(struct node *n, struct node_peer *to);

/* On a member, handles a gateway's ADMIN_GATEWAY_REPORT. Returns false if it is malformed. */
bool gateway_report_receive(struct node *n, struct gateway *w, struct reader *r);

/* Updates the gauges about the linked gateways. */
void gateways_fill_metrics(struct node *n);

#endif
