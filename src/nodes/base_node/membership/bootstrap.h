/* Bootstraps a new cluster, and lets a node with an empty data directory find out whether it is an initial member or
 * must join an existing cluster (docs/internals/raft.md, "A new cluster"). */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_BOOTSTRAP_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_BOOTSTRAP_H

#include "utils/buf.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_peer;
struct store_group;
struct consensus_config;

/* This node's progress in bootstrapping. The set of initial members is "sealed" when all of them have proposed the same
 * set, and this node has committed to it. */
struct bootstrap {
    bool waiting;       /* This node has no state and belongs to no cluster yet. */
    bool started_empty; /* This process found no replica on its disk. */
    /* The hash of the initial members and their data directories, as last proposed; 0 while a member is missing. */
    uint64_t set_hash;
    /* The sequence number of the metadata write that stores how the groups are divided among services. The node
     * restarts once that write is durable, because the division cannot change while it runs. 0 if no restart is
     * needed. */
    uint64_t restart_seq;
    /* The sequence number of the metadata write that stores the agreed set of initial members. The groups are created
     * once that write is durable. 0 if no such write is pending. */
    uint64_t sealed_seq;
    /* The sequence number of the metadata write that stores the ID and first index of a restored PBFT cluster. */
    uint64_t restored_seq;
    uint64_t log_seq; /* The log write that holds the groups' first entries; 0 if none is pending. */
    /* When the proposal is sent again, and when a warning about the wait was last logged. */
    uint64_t retry_ms, warned_ms;
};

/* What a peer has reported about bootstrapping on its current link. */
struct peer_bootstrap {
    /* The hash of the member list and replication factor that the peer would bootstrap with; 0 if it has proposed
     * none. */
    uint64_t key;
    uint64_t set_hash;
    /* PBFT only: whether the peer's cluster is already bootstrapped, and whether this node's data directory was among
     * its initial members. */
    bool bootstrapped, includes_us;
    /* PBFT only: the ID and the first log index that the peer reports for a restored cluster; otherwise 0. */
    uint64_t cluster_id, first_index;
    uint8_t members_digest[32]; /* PBFT only: the digest of the initial members that the peer reports. */
};

/* Initializes the bootstrap state when the node starts. `has_state` is false if it started with an empty disk. */
void bootstrap_start(struct node *n, bool has_state);

/* Advances the bootstrap: sends proposals, stores the set of initial members once all agree on it, and then creates the
 * groups. Called in every turn. */
void bootstrap_duty(struct node *n);

/* Returns when the proposal must be sent again, or UINT64_MAX if this node is not waiting to bootstrap. */
uint64_t bootstrap_deadline(const struct node *n);

/* Handles an ADMIN_BOOTSTRAP message from peer `p`. A malformed message is counted and ignored. */
void bootstrap_receive(struct node *n, struct node_peer *p, struct reader *r);

/* Returns true if this node may still turn out to be an initial member of the cluster. The bootstrap then creates
 * all of this node's replicas, so a leader's message must not create one: after a crash, that replica would count as
 * proof that the bootstrap had finished. Also returns true until the node's keyspace layout is durable. */
bool bootstrap_expects(const struct node *n);

/* Adopts an existing cluster's division of groups among services (service_layout.h) from that cluster's `settings`, and
 * restarts the node once it is stored. Logs an error if this release does not understand it. */
void bootstrap_adopt_layout(struct node *n, slice_t settings);

/* Reads a group's initial configuration from entry 1 of its recovered log. Returns false if the log does not contain
 * that entry. */
bool bootstrap_config(const struct store_group *sg, struct consensus_config *out);

#endif
