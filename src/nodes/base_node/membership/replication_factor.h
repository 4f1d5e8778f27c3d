/* The number of replicas per group. The whole cluster uses one value, even while the nodes' REPLICATION_FACTOR settings
 * differ. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_REPLICATION_FACTOR_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_REPLICATION_FACTOR_H

#include <stdint.h>

struct node;
struct node_peer;

/* The replication factor that the cluster has agreed on. */
struct replication_factor {
    uint32_t current; /* The value in force. */
    /* Increases whenever all members agree on a value. 0 means that they never have, and `current` is only this node's
     * setting. */
    uint64_t epoch;
};

/* Returns the replication factor in force, capped at the number of members and at CONSENSUS_MEMBERS_MAX. */
uint32_t replication_factor_of(const struct node *n);

/* Records a peer's configured factor, and adopts the factor that is in force at the peer if its epoch is newer. */
void replication_factor_receive(struct node *n, struct node_peer *p, uint32_t configured, uint32_t current,
                                uint64_t epoch);

/* Adopts this node's configured factor once all members are linked and report the same setting. Runs periodically. */
void replication_factor_duty(struct node *n);

#endif
