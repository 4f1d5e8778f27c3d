/* What the core of a node does differently under Raft, which tolerates crash faults, and under PBFT, which tolerates
 * Byzantine faults. A node selects its model when it starts (node.faults). */
#ifndef SYN_NODES_BASE_NODE_FAULT_MODEL_H
#define SYN_NODES_BASE_NODE_FAULT_MODEL_H

#include "communication/messages.h"
#include "nodes/service.h"
#include "utils/metrics.h"

struct node_peer;

struct fault_model {
    /* A group of replicas_per_fault * f + 1 replicas tolerates f faults. */
    uint32_t replicas_per_fault;
    uint32_t first_version; /* The cluster version at which a group starts. */
    size_t request_bytes_max;
    /* The settled index of a new replica. Where no node caches keys, every entry is settled from the start. */
    uint64_t first_settled_index;

    /* The terms in which the protocol is reported to operators. */
    enum metric_id elections_metric;
    const char *election_event, *leader_title;
    const char *other_layout_text, *other_cluster_text; /* reasons to refuse a HELLO */

    /* Handles or refuses a message from a linked peer. */
    void (*receive)(struct node *n, struct node_peer *from, const struct peer_msg *m);
    /* Begins or continues the replica's snapshot, once in each of its turns. */
    void (*snapshot_turn)(struct node *n, struct node_group *g);
    /* Handles EV_SNAP_WRITTEN. */
    void (*snapshot_written)(struct node *n, struct node_group *g, const struct event *ev);
    /* Handles EV_LOG_READ and EV_SNAP_READ, which deliver what a lagging replica needs. */
    void (*catch_up_read)(struct node *n, struct node_group *g, const struct event *ev);
    /* Parses the head of a snapshot into g->install. Returns false if it is malformed or too new. */
    bool (*restore_head)(struct node *n, struct node_group *g, slice_t part);
};

/* Returns the model for which the protocol is designed. */
const struct fault_model *fault_model_of(const struct protocol *protocol);

/* Returns how many of a group's replicas may be faulty. */
static inline uint32_t faults_tolerated(const struct fault_model *model, uint32_t replicas)
{
    return replicas > 0 ? (replicas - 1) / model->replicas_per_fault : 0;
}

#endif
