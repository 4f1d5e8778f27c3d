/* Places the names of a cluster whose groups were split by `synaxis restore --shards` (docs/internals/resharding.md).
 *
 * A shard is one of the equal slot ranges of database 0. Each resharding multiplies their number. The first part of a
 * shard stays in its group, and the other parts get new groups, which are appended. */
#ifndef SYN_UTILS_PLACEMENT_SHARD_MAP_H
#define SYN_UTILS_PLACEMENT_SHARD_MAP_H

#include "utils/buf.h"

/* Every split at least doubles the shards, and a cluster has at most 1,024 groups. */
enum { SHARD_SPLITS_MAX = 10 };

/* A zeroed map describes a cluster that was never resharded. */
struct shard_map {
    uint32_t n_splits;
    uint32_t original_groups;              /* the number of groups before the first split */
    uint32_t shards[SHARD_SPLITS_MAX + 1]; /* the number of shards at first, and after each split */
};

/* Parses the numbers of shards, such as "1>6>12", for a cluster that now has `groups` groups. Returns false, and zeroes
 * *out, if no sequence of splits leads there. */
bool shard_map_parse(slice_t text, uint32_t groups, struct shard_map *out);

/* Appends what shard_map_parse() reads. */
void shard_map_format(const struct shard_map *m, struct buf *out);

/* Returns the group that now has what the group `original` had under this stored name before the first split. */
uint32_t shard_map_follow(const struct shard_map *m, uint32_t original, slice_t name);

/* Returns the group that had the data of `group` when there had been only `splits` splits. */
uint32_t shard_map_ancestor(const struct shard_map *m, uint32_t group, uint32_t splits);

#endif
