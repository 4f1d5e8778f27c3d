/* Says from which cluster version on a cluster runs the command engine (engine_version.h). */
#include "nodes/base_node/membership/engine_version.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

#define NEEDS_VERSION(number)                                                                                          \
    "the command needs cluster version " #number ": retry if the cluster has just started; otherwise upgrade every "   \
    "node and send CLUSTER.UPGRADE"

uint32_t engine_first_version(const struct node *n)
{
    return layout_first_engine_version(&n->layout);
}

bool cluster_uses_engine(const struct node *n)
{
    return n->cluster_version >= engine_first_version(n);
}

const char *engine_unavailable_text(const struct node *n)
{
    return engine_first_version(n) == FEATURE_ENGINE ? NEEDS_VERSION(8) : NEEDS_VERSION(9);
}
