/* Raft replicas compare the digests of their states, and a node whose replica differs from the majority stops serving
 * (docs/internals/raft.md, "Comparing replicas"). PBFT compares whole states at its checkpoints instead. */
#ifndef SYN_NODES_BASE_NODE_REPLICA_DIVERGENCE_H
#define SYN_NODES_BASE_NODE_REPLICA_DIVERGENCE_H

#include "utils/buf.h"

struct node;
struct node_group;
struct node_peer;

/* What a node that has diverged tells its clients, its probes and its log. */
#define DIVERGED_TEXT "this node's state differs from the other replicas', so it has stopped serving"

struct divergence {
    bool found;          /* on this node; KNOWN keeps it, so a restart does not clear it */
    uint32_t disputed;   /* groups in which replicas differ and no majority says which one is wrong */
    uint64_t compare_ms; /* when digests are next sent and compared */
    uint64_t repeat_ms;  /* when the digests of idle groups are next sent too */
};

/* Must be called before each entry is applied, with the entry's cluster version and log time. */
void divergence_before_entry(struct node *n, struct node_group *g, uint32_t version, uint64_t time_ms);

/* Sends this node's digests and compares them with those of its peers. Called several times a second. */
void divergence_duty(struct node *n);

/* Takes the digests that a peer has sent for a group (ADMIN_DIGESTS). */
void divergence_received(struct node *n, struct node_group *g, const struct node_peer *from, struct reader *r);

#endif
