/* Connects strings with the key types of other services, which share one namespace (other_types.h). */
#include "nodes/legacy/handlers/other_types.h"

#include "nodes/cache_node/group_cache.h"
#include "nodes/legacy/replay/cache_entries.h"

const char *cache_other_type(const struct node_group *g, slice_t key, bool named)
{
    services_each (s) {
        const struct key_type_ops *k = (*s)->keys;
        if (k != NULL && g->cluster_version >= k->min_version &&
            k->lookup(g, key) >= (named ? KEY_RESERVED : KEY_EXISTS)) {
            return k->type;
        }
    }
    return NULL;
}

bool cache_has_string(const struct node_group *g, slice_t name)
{
    if (cache_machine(g) == NULL) {
        return false;
    }
    struct cache_item item;
    uint64_t version;
    cache_sm_get(cache_machine(g), name, g->applied_time, &item, &version);
    settled_raise_barrier(cache_group_of(group_cache(g)), version); /* the caller's result reveals this write */
    return cache_sm_has(cache_machine(g), name, g->applied_time);
}

const char *cache_sm_other_type(void *arg, slice_t key)
{
    return cache_other_type(arg, key, false);
}
