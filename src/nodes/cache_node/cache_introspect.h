/* Look-ins at the cache of a node, for checkers and tests; read only. */
#ifndef SYN_NODES_CACHE_NODE_CACHE_INTROSPECT_H
#define SYN_NODES_CACHE_NODE_CACHE_INTROSPECT_H

#include "utils/slice.h"

#include <stdint.h>

enum { SERVICE_CACHE = 8 }; /* service.h; its machine puts out struct cache_out */

struct buf;
struct cache_item;
struct cacher_view;
struct home_key_info;
struct node;

uint32_t node_cache_group(const struct node *n, slice_t key);
/* What this node's line of a key would be at its clock now_ms, though it may not have looked at it yet. */
void node_cache_line(const struct node *n, slice_t key, uint64_t now_ms, struct cacher_view *out);
bool node_cache_memory(const struct node *n, slice_t key, struct cache_item *item,
                       uint64_t *version); /* as applied here; false: no replica */
void node_cache_value(
    const struct node *n, const struct cache_item *item,
    struct buf *out); /* appends all of it, also when it lies in parts here; not what this node lacks */
bool node_cache_home(const struct node *n, slice_t key, struct home_key_info *out); /* false: the home is elsewhere */
bool node_cache_quiet(const struct node *n); /* nothing of the cache is under way (MC4) */

#endif
