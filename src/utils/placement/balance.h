/* Spreads the replicas and leaders of groups evenly over nodes, and moves as few of them as possible
 * (docs/internals/architecture.md, "Placement and membership"). */
#ifndef SYN_UTILS_PLACEMENT_BALANCE_H
#define SYN_UTILS_PLACEMENT_BALANCE_H

#include <stdint.h>

enum { BALANCE_NODES_MAX = 64 };

/* A table with one row of `width` node IDs for each group. The first ID of a row is the group's preferred leader. A row
 * with fewer nodes ends in zeros. */
struct replica_table {
    uint32_t groups, width;
    uint32_t *rows;
};

/* Fills the rows of `out`, which has as many groups as `before`, with min(out->width, n) of the nodes in `ids` each.
 * The IDs are distinct and nonzero, their order does not matter, and 1 <= n <= BALANCE_NODES_MAX. `before` may have any
 * width, and may name other nodes.
 *
 * - The numbers of replicas on any two nodes differ by at most one, and so do the numbers of leaders.
 * - No other such table has fewer replicas that `before` lacks. For these replicas, none changes fewer leaders.
 * - A table that is already balanced stays as it is.
 *
 * `zones` is NULL, or has a number for each of the `ids`. Nodes with the same number, other than 0, share a zone. If
 * some do, each group is first of all spread as evenly over the zones as their sizes allow. The numbers of replicas and
 * of leaders are then as even as that permits.
 *
 * All nodes must compute the same result, so a change to it needs a new cluster version. */
void balance_groups(const struct replica_table *before, const uint32_t *ids, const uint32_t *zones, uint32_t n,
                    struct replica_table *out);

#endif
