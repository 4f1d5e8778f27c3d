/* Raft replicas compare the digests of their states, and a node whose replica differs from the majority stops serving
 * (docs/internals/raft.md, "Comparing replicas"). PBFT compares whole states at its checkpoints instead. */
#ifndef SYN_NODES_BASE_NODE_REPLICA_DIVERGENCE_H
#define SYN_NODES_BASE_NODE_REPLICA_DIVERGENCE_H

#include "utils/buf.h"

struct node;
struct node_group;
struct node_peer;

/* The text with which a diverged node explains itself to clients, to health probes and in its log. */
#define DIVERGED_TEXT "this node's state differs from the other replicas', so it has stopped serving"

/* A node's state for comparing replicas. */
struct divergence {
    /* This node has diverged. The flag is stored in the cluster metadata, so a restart does not clear it. */
    bool found;
    uint32_t disputed;   /* The number of groups whose replicas differ without a majority for any state. */
    uint64_t compare_ms; /* When digests are next sent and compared. */
    uint64_t repeat_ms;  /* When the digests of idle groups are next sent too. */
};

/* Samples the digest of the group's state if the next entry falls into a new second of the group's clock. All replicas
 * therefore sample at the same index. It must be called before each entry is applied, with that entry's cluster version
 * and time. */
void divergence_before_entry(struct node *n, struct node_group *g, uint32_t version, uint64_t time_ms);

/* Sends this node's digests and compares them with those of its peers. Called several times a second. */
void divergence_duty(struct node *n);

/* Stores the digests that a peer has sent for a group in ADMIN_DIGESTS. A malformed report is counted and ignored. */
void divergence_received(struct node *n, struct node_group *g, const struct node_peer *from, struct reader *r);

#endif
