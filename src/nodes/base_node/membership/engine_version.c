/* Says from which cluster version on a cluster runs the command engine (engine_version.h). */
#include "nodes/base_node/membership/engine_version.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

uint32_t engine_first_version(const struct node *n)
{
    return layout_first_engine_version(&n->layout);
}

bool cluster_uses_engine(const struct node *n)
{
    return n->cluster_version >= engine_first_version(n);
}
