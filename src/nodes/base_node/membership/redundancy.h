/* Tells how many node and zone failures each group survives now, and how many it is expected to survive
 * (docs/zones.md).
 *
 * A group is expected to survive what it survived before members were removed, unless the replication factor has been
 * lowered since. That record travels with the member list. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_REDUNDANCY_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_REDUNDANCY_H

#include "nodes/service.h"
#include "utils/placement/tolerance.h"

struct node;
struct node_group;

/* The highest tolerance that each class of groups had when a member was removed or changed its NODE_TYPE. Only the
 * first item is used if the groups are not divided. */
struct redundancy_record {
    struct tolerance highest[SERVICE_IDS];
};

/* The failures that a group survives. It has lost redundancy if either number is below the expected one. */
struct redundancy {
    struct tolerance now, expected;
};

/* Returns the redundancy of a group that this node leads, or of its own replica's group under PBFT. */
struct redundancy redundancy_of(struct node *n, const struct node_group *g);

/* Returns true if the group survives fewer failures than expected. */
bool redundancy_is_lost(struct redundancy r);

/* Records the present tolerance. Call it before an entry of group 0 removes a member or changes its type. */
void redundancy_remember(struct node *n);

/* Forgets the recorded tolerance of zone failures, because the operator has redefined the zones. */
void redundancy_forget_zones(struct node *n);

/* Returns true if nothing is recorded. */
bool redundancy_record_is_empty(const struct redundancy_record *record);

/* These functions write and read the record. A malformed record fails the reader. */
void redundancy_record_save(const struct redundancy_record *record, struct buf *out);
void redundancy_record_load(struct reader *r, struct redundancy_record *out);

#endif
