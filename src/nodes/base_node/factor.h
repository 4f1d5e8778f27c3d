/* How many replicas a group has: one number for the whole cluster, whatever single nodes were started with. */
#ifndef SYN_NODES_BASE_NODE_FACTOR_H
#define SYN_NODES_BASE_NODE_FACTOR_H

#include <stdint.h>

struct node;
struct node_peer;

struct factor {
    uint32_t now; /* in force */
    uint64_t no;  /* of the agreement on it; 0: none, it is this node's setting */
};

/* At most as many as there are members. */
uint32_t factor_of(const struct node *n);
/* A peer has told what it was started with, and what is in force there. */
void factor_told(struct node *n, struct node_peer *p, uint32_t set, uint32_t now, uint64_t no);
/* Now and then: a new number counts once all members were started with it. */
void factor_duty(struct node *n);

#endif
