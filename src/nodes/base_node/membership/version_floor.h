/* Raises a cluster whose data is older than CLUSTER_VERSION_FLOOR to that version before it serves
 * (docs/internals/versions.md). Code that does not read stored data may therefore assume that version. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_VERSION_FLOOR_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_VERSION_FLOOR_H

#include "utils/buf.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;

/* The release that introduced CLUSTER_VERSION_FLOOR. */
#define FLOOR_RELEASE "0.10.0"

struct version_floor {
    uint64_t repeat_ms; /* The time at which lost reports and requests are next repeated. */
    uint64_t warn_ms;   /* The time at which `problem` is next logged. */
    uint64_t report_ms; /* The time from which missing version reports are a problem. */
    char problem[448];  /* What keeps the node below the floor, and the remedy. It is empty if nothing is known to. */
};

/* Returns true if this node knows that its cluster has at least the floor version. Until then it runs no client's
 * command, and starts no work of its own. */
bool floor_is_reached(const struct node *n);

/* Returns true if this node's replica of the group has applied an entry of at least the floor version. The state of
 * any other replica may only be replayed into, and must not answer reads or predict results. */
bool floor_covers_replica(const struct node_group *g);

/* Returns true if the node has a replica of the group whose old data will count more memory once it has been raised. */
bool floor_converts_replica(const struct node_group *g);

/* Returns true if this Raft member has not reached the floor. Its replicas then neither vote nor receive entries. */
bool floor_is_dormant(const struct node *n);

/* Returns true if the node must not rewrite its cluster metadata, which an older release has to be able to read. */
bool floor_preserves_directory(const struct node *n);

/* Returns true if the replica may take a snapshot. A replica below the floor may, because a full disk can need one to
 * make room for the entry that raises it. */
bool floor_allows_snapshot(const struct node *n, const struct node_group *g);

/* Returns true if UPGRADE_WITHOUT names this member. */
bool floor_skips_member(const struct node *n, const char *name);

/* Returns true if this node may raise old data: a quorum of the members is linked and runs this release, and
 * UPGRADE_WITHOUT names the others. Otherwise appends the reason and the remedy to `why`, unless that is NULL. */
bool floor_may_be_raised(struct node *n, struct buf *why);

/* Returns why the node does not serve and what its operator can do, or NULL if the floor is not the reason. */
const char *floor_problem(const struct node *n);

/* Called once, when the node's cluster version has reached the floor. */
void floor_on_reached(struct node *n);

/* Called on a new Raft leader that has applied all committed entries. Returns true if its group has the floor version.
 * Otherwise proposes an entry that raises the group, unless one is in the log already. */
bool floor_admits_leader(struct node *n, struct node_group *g);

/* Raises the node when it may, and reports why it may not. Call it during housekeeping. */
void floor_duty(struct node *n);

#endif
