/* Decides which node seeds each group of a restored cluster, that is, starts as its only replica. */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_SEED_PLAN_H
#define SYN_NODES_BASE_NODE_RECOVERY_SEED_PLAN_H

#include "nodes/node.h"

struct seed_plan {
    bool seeds[NODE_GROUPS_MAX]; /* This node seeds the group. */
    bool needs[NODE_GROUPS_MAX]; /* This node seeds the group, or reconciles its own groups with it. */
    uint64_t hash;               /* It is the same on nodes whose plans fit together. */
};

/* Plans the part of the node with the options `o`. If `every_node` is restored, a group is seeded by its preferred
 * leader. Otherwise, and under PBFT, this node seeds all groups. Returns false if the service layout is malformed. */
bool seed_plan_compute(const struct node_options *o, bool every_node, struct seed_plan *plan);

#endif
