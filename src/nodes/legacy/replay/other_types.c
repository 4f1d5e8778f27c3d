/* Looks up a key's name among the streams of the topic directory (other_types.h). */
#include "nodes/legacy/replay/other_types.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/legacy/replay/queue_keys.h"
#include "nodes/queue_node/group_queue.h"

const char *cache_other_type(const struct node_group *g, slice_t key, bool named)
{
    const struct queue_machine *m = queue_machine(g);
    struct stream_key stream = {0};
    if (m == NULL || g->cluster_version < FEATURE_STREAM_KEYS) {
        return NULL;
    }
    return queue_sm_key(m->sm, key, &stream) || (named && stream.id != 0) ? "stream" : NULL;
}
