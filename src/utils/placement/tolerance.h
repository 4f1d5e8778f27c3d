/* Computes how many node failures and how many zone failures a group of replicas survives.
 *
 * A zone is given by its name. A node whose zone is the empty string might be in any zone, so it is assumed to fail
 * with the first one. */
#ifndef SYN_UTILS_PLACEMENT_TOLERANCE_H
#define SYN_UTILS_PLACEMENT_TOLERANCE_H

#include "utils/buf.h"

#include <stdint.h>

/* The numbers of nodes, and of whole zones, that may fail in the worst case while a quorum remains. */
struct tolerance {
    uint32_t nodes, zones;
};

/* Returns the tolerance of a group that needs `quorum` votes, and whose `count` working voters are in `zones`. `count`
 * is at most 64. */
struct tolerance tolerance_of(const char *const *zones, uint32_t count, uint32_t quorum);

/* Returns the tolerance of a Raft group whose `replicas` voters are spread as evenly as possible over the zones of
 * `count` nodes. Requires replicas <= count <= 64. */
struct tolerance tolerance_if_spread(const char *const *zones, uint32_t count, uint32_t replicas);

/* Appends a phrase such as "1 node failure and 0 zone failures". The zones are left out unless `zoned`. */
void tolerance_describe(struct tolerance t, bool zoned, struct buf *out);

#endif
