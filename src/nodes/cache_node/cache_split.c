/* Moves each key to its new group when a restore reshards the cluster (service.split). */
#include "nodes/base_node/recovery/reshard.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/machine/cache_sm_split.h"

static struct cache_sm *destination(void *arg, slice_t key)
{
    struct group_split *s = arg;
    const struct shard_map *map = &s->n->layout.splits;
    uint32_t group = cache_group(s->n, key);
    if (shard_map_ancestor(map, group, map->n_splits - 1) != s->parent->id) {
        split_fail(s, STORE_CORRUPT, "it has a key that belongs to another group");
        return NULL;
    }
    return cache_machine(&s->n->groups[group]);
}

void cache_split(struct group_split *s)
{
    for (uint32_t i = 0; i < s->n_children; i++) {
        if (!cache_sm_inherit(cache_machine(s->children[i]), cache_machine(s->parent))) {
            split_fail(s, STORE_CORRUPT, "its key store is malformed");
        }
    }
    cache_sm_move_keys(cache_machine(s->parent), destination, s);
}
