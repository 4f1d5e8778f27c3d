/* What the first group of a service knows and other groups must hear, carried to them until each has confirmed: ends of
 * sessions, topics that were opened and dropped.
 *
 * The leader of that group has what is unconfirmed in its replicated state. It tells each group, has its own write down
 * that it heard, and begins another round when nothing of the last one is on its way. Every step may be taken twice, so
 * a crash in between only means that it is. */
#ifndef SYN_NODES_BASE_NODE_CARRY_H
#define SYN_NODES_BASE_NODE_CARRY_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;
struct request;

enum { CARRY_MAX = 256 }; /* in a round */

struct carried {
    uint64_t what, version;
    uint32_t group;
};

/* Of a service: one kind of thing that it carries. */
struct carry_kind {
    uint8_t service;               /* in the first of its groups the carried things are known */
    uint32_t pause_ms;             /* from one round's beginning to the next */
    bool (*heard)(slice_t result); /* what the group answered; NULL: any result will do */
    void (*confirm)(struct node *n, struct request *r,
                    const struct carried *c); /* puts "c.group has heard it" into r */
    struct carry *(*state)(const struct node *n);
};

struct carry { /* in the service's own memory, all zero at first */
    uint32_t on_their_way;
    uint32_t n;
    uint64_t next_ms;
    struct carried items[CARRY_MAX]; /* of this round */
};

/* May the next round begin? Then carry_to is called for each thing and group, at most CARRY_MAX times. */
bool carry_begins(struct node *n, const struct node_group *g, const struct carry_kind *kind);
/* The caller puts into the request what `group` must hear, and submits it. */
struct request *carry_to(struct node *n, const struct carry_kind *kind, uint32_t group, uint64_t what,
                         uint64_t version);

#endif
