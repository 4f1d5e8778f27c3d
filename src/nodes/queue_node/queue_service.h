/* Functions of queue_service.c that the node reaches through service_calls.h, which says when each is called. */
#ifndef SYN_NODES_QUEUE_NODE_QUEUE_SERVICE_H
#define SYN_NODES_QUEUE_NODE_QUEUE_SERVICE_H

#include "nodes/service.h"

/* Handles PEER_QUEUE_CHANGED, with which a peer reports that a consumer group's partitions were reassigned. */
void queue_on_peer(struct node *n, const struct peer_msg *m);

/* Drops the claims (requests for messages) and reads that the peer sent before its restart and that still wait here. */
void queue_peer_restarted(struct node *n, node_id_t peer);

/* Acts on what has changed in this turn for the consumers that follow offers (doors/queue_offers.h). */
void offers_turn(struct node *n);

/* The watches that this node's consumers have placed (doors/queue_offers.c). */
struct watch_counts {
    uint64_t awaited;     /* The blocked commands that depend on watches, and have no claim. */
    uint64_t idle;        /* All watches, because no client waits for their replies. */
    uint64_t idle_parked; /* Those of the idle watches that wait for their group to have a leader. */
};

/* Counts this node's watches. The time is proportional to their number. */
struct watch_counts queue_count_watches(struct node *n);

/* Asserts the invariants of the group's queue state. Most calls do nothing, because the check is slow. */
void queue_check_invariants(const struct node *n, const struct node_group *g);

/* Drops the waiting claims and replies before a snapshot is installed, because they refer to the state machine that it
 * replaces. */
void queue_before_install(struct node *n, struct node_group *g);

/* Ends the wait of this node's old claims, so that a leader change finds young ones, which are safe to resend. */
void claims_renew(struct node *n);

/* Sets CLAIM_LATE in a claim (services_request_is_late). request.arg2 is the log time that goes with it. */
void claim_is_late(struct request *r);

/* Implements services_result_is_final for a claim. */
bool claim_result_is_final(struct request *r, slice_t *result);

#endif
