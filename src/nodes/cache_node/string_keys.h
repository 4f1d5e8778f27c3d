/* The part of the cache that the queue may call, because strings and streams share one space of key names
 * (docs/internals/cache.md, "Keys of other types"). */
#ifndef SYN_NODES_CACHE_NODE_STRING_KEYS_H
#define SYN_NODES_CACHE_NODE_STRING_KEYS_H

#include "utils/slice.h"

struct node;
struct node_group;

/* Returns true if a string has this name in the replicated state of `g`. The caller's reply may reveal the last write
 * of that key. So this also makes the group hold back such replies until no node can serve an older cached value
 * (base_node/replica/settled_index.h). */
bool cache_has_string(const struct node_group *g, slice_t name);

/* Tells the cache that the entry at `index` created or deleted a key that is not a string, such as a stream. Every
 * replica calls it while it applies that entry. The leader then invalidates what other nodes have cached about the
 * name. */
void cache_key_changed(struct node *n, struct node_group *g, slice_t key, uint64_t index);

#endif
