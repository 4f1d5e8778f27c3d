/* Declares the functions of cache_service.c that the node calls through service_calls.h, which says when each is
 * called. */
#ifndef SYN_NODES_CACHE_NODE_CACHE_SERVICE_H
#define SYN_NODES_CACHE_NODE_CACHE_SERVICE_H

#include "nodes/service.h"

/* Queues this turn's output: invalidations for clients that use CLIENT TRACKING, and cache coherence messages for
 * peers. */
void cache_flush_output(struct node *n);

/* With write-back, starts flushing the lines whose changes are not replicated yet. Returns true while the shutdown,
 * begun `since_ms` ago, should wait for that. */
bool cache_delays_shutdown(struct node *n, uint64_t since_ms);

/* Handles PEER_CACHE, a batch of coherence messages. Under PBFT it is refused. */
void cache_on_peer_frame(struct node *n, struct node_peer *p, const struct peer_msg *m);

/* Asserts the invariants of the group's keys and of the node's lines. Most calls do nothing, because the check is slow.
 */
void cache_check_invariants(const struct node *n, const struct node_group *g);

/* Tells the homes at this node that a peer has connected with a new process. */
void cache_peer_restarted(struct node *n, node_id_t peer);

/* On the leader, returns the log index up to which all cached copies of overwritten values have been invalidated, or 0
 * if that is not known yet. */
uint64_t cache_settled_index(const struct node_group *g);

/* Returns the log index of the newest write that the reply to `query` may show. The reply is held back until the cached
 * copies that are older than that write have been invalidated. `query` begins with the service ID. */
uint64_t cache_query_reveals(const struct node_group *g, slice_t query);

/* Returns true if the reply to `query` shows nothing but keys, so that the leader's lease can confirm it. `query`
 * begins with the service ID. */
bool cache_query_may_use_lease(slice_t query);

#endif
