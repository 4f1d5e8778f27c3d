/* Reports the number and size of the keys in each of the node's replicas, for `synaxis inspect`. */
#include "nodes/base_node/observability/inspection.h"

#include "communication/resp_fields.h"
#include "nodes/cache_node/group_cache.h"

void cache_inspect(const struct node *n, struct inspection *out)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct node_group *g = &n->groups[i];
        struct cache_sm_stats s;
        if (!g->hosted) {
            continue;
        }
        cache_sm_stats(cache_machine(g), &s);
        struct buf *row = inspection_row(out, "keys");
        resp_map(row, 4);
        resp_field_u64(row, "group", i);
        resp_field_u64(row, "keys", s.keys);
        resp_field_u64(row, "bytes", s.bytes);
        resp_field_u64(row, "with_expiry", s.with_expiry);
    }
}
