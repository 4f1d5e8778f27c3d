/* What the first group of a service knows and other groups must hear, carried to them until each has confirmed: ends of
 * sessions, topics that were opened and dropped.
 *
 * The leader of that group has what is unconfirmed in its replicated state. It tells each group, has its own write down
 * that it heard, and begins another round when nothing of the last one is on its way. Every step may be taken twice, so
 * a crash in between only means that it is. */
#ifndef SYN_NODES_BASE_NODE_ROUTING_OUTBOX_H
#define SYN_NODES_BASE_NODE_ROUTING_OUTBOX_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;
struct request;

enum { CARRY_MAX = 256 }; /* in a round */

struct outbox_item {
    uint64_t id, version;
    uint32_t group;
};

/* Of a service: one kind of thing that it carries. */
struct outbox_ops {
    uint8_t service;                /* in the first of its groups the carried things are known */
    uint32_t interval_ms;           /* from one round's beginning to the next */
    bool (*is_ack)(slice_t result); /* what the group answered; NULL: any result will do */
    void (*confirm)(struct node *n, struct request *r,
                    const struct outbox_item *c); /* puts "c.group has heard it" into r */
    struct outbox_state *(*state)(const struct node *n);
};

struct outbox_state { /* in the service's own memory, all zero at first */
    uint32_t in_flight;
    uint32_t n;
    uint64_t next_ms;
    struct outbox_item items[CARRY_MAX]; /* of this round */
};

/* May the next round begin? Then outbox_add is called for each thing and group, at most CARRY_MAX times. */
bool outbox_begin_round(struct node *n, const struct node_group *g, const struct outbox_ops *kind);
/* The caller puts into the request what `group` must hear, and submits it. */
struct request *outbox_add(struct node *n, const struct outbox_ops *kind, uint32_t group, uint64_t id,
                           uint64_t version);

#endif
