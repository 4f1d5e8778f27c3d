/* Passes a gateway's metrics to the members, so that scraping the members is enough.
 *
 * Each member polls its gateways with every keepalive. The reply has the gateway's gauges, and a batch of the requests
 * that it has completed since its last reply to any member, with their hits and misses. So all members show the same
 * gauges, and each request is counted by one of them.
 *
 * A poll has a number, which the member advances when it has counted the reply. A gateway answers a repeated number
 * with the same batch, so a broken link neither loses nor doubles it. A member that has restarted, or has forgotten the
 * gateway, begins at an unrelated number, and is never sent a batch that it may have counted. */
#ifndef SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_METRICS_H
#define SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_METRICS_H

#include "nodes/base_node/gateways/gateway_table.h"

/* On a member, asks a gateway for its metrics. */
void gateway_metrics_poll(struct node *n, struct gateway *w);

/* On a gateway, answers a member's ADMIN_GATEWAY_METRICS. */
void gateway_metrics_answer(struct node *n, struct node_peer *from, struct reader *r);

/* On a gateway that is stopping, sends its last requests without waiting for a poll. */
void gateway_metrics_flush(struct node *n);

/* On a member, handles a gateway's ADMIN_GATEWAY_METRICS. Returns false if it is malformed. */
bool gateway_metrics_receive(struct node *n, struct gateway *w, struct reader *r);

/* Updates the gauges that combine those of the linked gateways. */
void gateway_metrics_fill(struct node *n);

/* Appends the gateway's gauges to its line of INFO, if it has sent any. */
void gateway_metrics_info(const struct gateway *w, struct buf *out);

/* Frees node.as_gateway->metrics, which may be NULL. */
void gateway_metrics_free(struct node *n);

#endif
