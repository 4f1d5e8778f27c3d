/* Declares the functions of cache_service.c that the node calls through service_calls.h, which says when each is
 * called. */
#ifndef SYN_NODES_CACHE_NODE_CACHE_SERVICE_H
#define SYN_NODES_CACHE_NODE_CACHE_SERVICE_H

#include "nodes/service.h"

/* Passes the node's current time to its cache lines. */
void cache_update_clock(struct node *n);

/* Queues this turn's invalidations for tracking clients, and its coherence messages for peers. */
void cache_flush_output(struct node *n);

/* With write-back, flushes the dirty lines and returns true while the shutdown, begun `since_ms` ago, should wait for
 * the flush. */
bool cache_delays_shutdown(struct node *n, uint64_t since_ms);

/* Handles PEER_CACHE, a batch of coherence messages. Under PBFT it is refused. */
void cache_on_peer_frame(struct node *n, struct node_peer *p, const struct peer_msg *m);

/* Starts or stops reporting the state changes of cache lines to the trace. */
void cache_set_tracing(struct node *n, bool on);

/* Asserts the invariants of the group's keys and of the node's lines. Most calls do nothing, because the check is slow.
 */
void cache_check_invariants(const struct node *n, const struct node_group *g);

/* Makes the requests that are in flight to the group's home retry at once. */
void cache_home_moved(struct node *n, struct node_group *g);

/* On the leader, returns the log index up to which all cached copies of overwritten values have been invalidated, or 0
 * if that is not known yet. */
uint64_t cache_settled_index(const struct node_group *g);

/* Returns the index of the newest entry that the reply to `query` may reveal. `query` begins with the service id. */
uint64_t cache_query_reveals(const struct node_group *g, slice_t query);

/* Returns true if FORWARD_NOT_READY is temporary for this operation: it can proceed once other nodes give up the keys
 * that they own, or once a new leader is ready. */
bool cache_write_is_retryable(slice_t op);

#endif
