/* Implements cluster_shape.h. */
#include "nodes/replicated/cluster_shape.h"

#include "nodes/replicated/cluster_features.h"
#include "utils/database.h"
#include "utils/hash.h"

uint32_t layout_first_engine_version(const struct service_layout *s)
{
    return s->has_keys && !s->messages_apart ? FEATURE_ENGINE : FEATURE_ENGINE_EVERYWHERE;
}

uint32_t layout_split_group(const struct service_layout *s, uint8_t service, slice_t name)
{
    if (s->spread_of[service] == SPREAD_TAGGED && hash_tag(name).ptr == NULL) {
        return 0;
    }
    enum name_spread spread = s->splits.shards[0] == 1 ? SPREAD_DATABASES : SPREAD_ALL;
    return shard_map_follow(&s->splits, name_place(spread, name, s->splits.original_groups), name);
}

struct group_span shape_database_groups(const struct cluster_shape *s, uint8_t service, uint32_t database)
{
    uint8_t prefix[DATABASE_PREFIX_MAX];
    if (database == DATABASES || (database == 0 && !s->is_single)) {
        return s->layout->groups_of[service];
    }
    return (struct group_span){shape_name_group(s, service, slice_of(prefix, database_prefix(database, prefix))), 1};
}
