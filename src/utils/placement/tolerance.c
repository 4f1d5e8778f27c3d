/* Computes the failures that a group survives (tolerance.h). */
#include "utils/placement/tolerance.h"

#include "utils/assert.h"

#include <string.h>

enum { NODES_MAX = 64 };

static uint32_t count_in_zone(const char *const *zones, uint32_t count, const char *zone)
{
    uint32_t found = 0;
    for (uint32_t i = 0; i < count; i++) {
        found += strcmp(zones[i], zone) == 0;
    }
    return found;
}

struct tolerance tolerance_of(const char *const *zones, uint32_t count, uint32_t quorum)
{
    syn_assert(count <= NODES_MAX);
    struct tolerance t = {.nodes = count > quorum ? count - quorum : 0};
    uint32_t zones_of_size[NODES_MAX + 1] = {0}, left = count - count_in_zone(zones, count, "");
    for (uint32_t i = 0; i < count; i++) {
        bool is_first = zones[i][0] != '\0' && count_in_zone(zones, i, zones[i]) == 0;
        zones_of_size[count_in_zone(zones, count, zones[i])] += is_first;
    }
    /* In the worst case, the largest zones fail first. */
    for (uint32_t size = count; size > 0; size--) {
        for (uint32_t i = 0; i < zones_of_size[size]; i++) {
            left -= size;
            t.zones += left >= quorum;
        }
    }
    return t;
}

struct tolerance tolerance_if_spread(const char *const *zones, uint32_t count, uint32_t replicas)
{
    syn_assert(replicas <= count && count <= NODES_MAX);
    const char *chosen[NODES_MAX] = {0};
    uint32_t n_chosen = 0;
    /* Each round takes one more node of every zone. The nodes without a zone come last. */
    for (uint32_t round = 0; round <= count; round++) {
        for (uint32_t i = 0; i < count && n_chosen < replicas; i++) {
            if ((zones[i][0] != '\0' ? count_in_zone(zones, i, zones[i]) : count) == round) {
                chosen[n_chosen++] = zones[i];
            }
        }
    }
    return tolerance_of(chosen, n_chosen, replicas / 2 + 1);
}

void tolerance_describe(struct tolerance t, bool zoned, struct buf *out)
{
    buf_printf(out, "%u node failure%s", t.nodes, t.nodes == 1 ? "" : "s");
    if (zoned) {
        buf_printf(out, " and %u zone failure%s", t.zones, t.zones == 1 ? "" : "s");
    }
}
