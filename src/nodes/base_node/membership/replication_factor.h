/* How many replicas a group has: one number for the whole cluster, whatever single nodes were started with. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_REPLICATION_FACTOR_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_REPLICATION_FACTOR_H

#include <stdint.h>

struct node;
struct node_peer;

struct replication_factor {
    uint32_t current; /* in force */
    uint64_t epoch;   /* of the agreement on it; 0: none, it is this node's setting */
};

/* At most as many as there are members. */
uint32_t replication_factor_of(const struct node *n);
/* A peer has told what it was started with, and what is in force there. */
void replication_factor_receive(struct node *n, struct node_peer *p, uint32_t configured, uint32_t current,
                                uint64_t epoch);
/* Now and then: a new number counts once all members were started with it. */
void replication_factor_duty(struct node *n);

#endif
