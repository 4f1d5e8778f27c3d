/* Says from which cluster version on a cluster runs the command engine. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_ENGINE_VERSION_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_ENGINE_VERSION_H

#include <stdbool.h>
#include <stdint.h>

struct node;

/* Returns FEATURE_ENGINE if the cluster has the cache, and no queue in other groups. Every other layout reaches the
 * engine one cluster version later. */
uint32_t engine_first_version(const struct node *n);

/* Returns true if this node sends its clients' commands to the command engine. */
bool cluster_uses_engine(const struct node *n);

#endif
