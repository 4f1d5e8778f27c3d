/* How a cluster begins, and how a node with an empty directory tells that it does not (docs/internals/raft.md, "A new
 * cluster"). */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_BOOTSTRAP_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_BOOTSTRAP_H

#include "utils/buf.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_peer;
struct store_group;
struct consensus_config;

struct bootstrap {
    bool waiting;         /* this node remembers nothing, and belongs to no cluster yet */
    uint64_t set_hash;    /* the founders' directories as last told to them; 0: somebody is missing */
    uint64_t restart_seq; /* state of KNOWN that says how the groups are divided among services: the node starts again
                       with it. 0: it does not */
    uint64_t sealed_seq;  /* state of KNOWN that names them; the groups begin once it is durable. 0: not yet */
    uint64_t log_seq;     /* the log write that holds the groups' first entries; 0: known */
    uint64_t retry_ms, warned_ms;
    uint64_t join_deadline_ms; /* when it counts as taken in at the latest; 0: it has heard of no cluster */
};

/* What a peer has told of itself over the link that it has now. */
struct peer_bootstrap {
    uint64_t key; /* of the cluster that it would begin: members and replicas; 0: nothing */
    uint64_t set_hash;
    bool bootstrapped,
        includes_us; /* it belongs to a cluster that began, ... with this node's directory. Where replicas may lie */
    uint8_t members_digest[32]; /* digest of the founders that it names then */
};

void bootstrap_start(struct node *n, bool has_state);
void bootstrap_duty(struct node *n); /* each turn */
uint64_t bootstrap_deadline(const struct node *n);
void bootstrap_receive(struct node *n, struct node_peer *p, struct reader *r);
/* This node begins the same cluster as the peer, which is ahead: replicas are made by that, not by the peer's leaders.
 */
bool bootstrap_expects(const struct node *n, const struct node_peer *p);
/* A cluster that is there divides its groups otherwise than this node knows: `created` of it. */
void bootstrap_adopt_layout(struct node *n, slice_t settings);
/* The configuration that a group began with, when its log still has it: entry 1. */
bool bootstrap_config(const struct store_group *sg, struct consensus_config *out);

#endif
