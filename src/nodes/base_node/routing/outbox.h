/* Delivers decisions, such as ended sessions and created or dropped topics, from the group that makes them to other
 * groups, until each has confirmed them. The deciding group is the service's first (lowest-numbered) group.
 *
 * That group keeps the unconfirmed items in its replicated state. In each round its leader sends every item to the
 * target group, and records each acknowledgement with an entry in its own group. A new round starts only when no
 * request of the previous one is in flight. Every step is idempotent, so a crash only causes steps to be repeated. */
#ifndef SYN_NODES_BASE_NODE_ROUTING_OUTBOX_H
#define SYN_NODES_BASE_NODE_ROUTING_OUTBOX_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;
struct request;

/* The maximum number of items in one round. */
enum { CARRY_MAX = 256 };

/* One decision, identified by the service's `id` and `version`, to be delivered to `group`. */
struct outbox_item {
    uint64_t id, version;
    uint32_t group;
};

/* Describes one kind of item that a service delivers. */
struct outbox_ops {
    uint8_t service;      /* The service whose first group holds the unconfirmed items. */
    uint32_t interval_ms; /* The minimum time between the starts of two rounds. */
    /* Returns true if the target group's result acknowledges the item. If NULL, every result does. */
    bool (*is_ack)(slice_t result);
    /* Writes into the payload of `r` the operation that records that c->group has sent this result. */
    void (*confirm)(struct node *n, struct request *r, const struct outbox_item *c, slice_t result);
    /* Returns the node's outbox_state for this kind of item. */
    struct outbox_state *(*state)(const struct node *n);
};

/* The progress of the current round. The service owns it, and initializes it to zero. */
struct outbox_state {
    /* The number of items whose delivery or confirmation is still pending. */
    uint32_t in_flight;
    uint32_t n;
    uint64_t next_ms;
    struct outbox_item items[CARRY_MAX]; /* The `n` items of this round. */
};

/* Starts a round and returns true if this node is the ready leader of `g`, `g` is the service's first group, and the
 * previous round is finished and its interval has passed. The caller then calls outbox_add for each item and target
 * group, at most CARRY_MAX times. */
bool outbox_begin_round(struct node *n, const struct node_group *g, const struct outbox_ops *ops);

/* Adds an item to the round, and returns a write request for `group`. The caller must fill in its payload and submit
 * it. */
struct request *outbox_add(struct node *n, const struct outbox_ops *ops, uint32_t group, uint64_t id, uint64_t version);

#endif
