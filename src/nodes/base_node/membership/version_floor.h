/* Raises a cluster whose data is older than CLUSTER_VERSION_FLOOR to that version before it serves
 * (docs/internals/versions.md). All other code outside replay may therefore assume that version. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_VERSION_FLOOR_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_VERSION_FLOOR_H

#include "utils/buf.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;

struct version_floor {
    uint64_t report_ms; /* The time at which the reason for waiting is logged again. */
};

/* Returns true if this node knows that its cluster has at least the floor version. Until then it runs no client's
 * command, and starts no work of its own. */
bool floor_is_reached(const struct node *n);

/* Returns true if this node's replica of the group has applied an entry of at least the floor version. The state of
 * any other replica may only be replayed into, and must not answer reads or predict results. */
bool floor_covers_replica(const struct node_group *g);

/* Returns true if UPGRADE_WITHOUT names this member. */
bool floor_skips_member(const struct node *n, const char *name);

/* Returns true if this node may raise old data: every member is linked and supports the floor version, or is named by
 * UPGRADE_WITHOUT. Otherwise appends the reason and the remedy to `why`, unless that is NULL. */
bool floor_may_be_raised(struct node *n, struct buf *why);

#endif
