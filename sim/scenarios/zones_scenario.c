/* Simulates clusters whose nodes have a NODE_ZONE. In some runs they have none until their first restart, as when an
 * operator introduces zones. A rolling restart with new settings may move a node to another zone, or to none. */
#include "sim_internal.h"

#include "utils/hash.h"

#include <stdio.h>

enum { ZONES_SEED_PERIOD = 3 };

void zones_options(const struct sim *s, struct sim_node *n)
{
    uint64_t shape = hash_u64(s->o.seed ^ 0x7a6f6e6573);
    if (shape % ZONES_SEED_PERIOD != 0 || s->o.costs) {
        return;
    }
    uint32_t zones = 2 + (uint32_t)(shape >> 8) % 3, zone = n->index % zones;
    bool is_late = (shape >> 16) % 2 == 0, is_random = (shape >> 24) % 2 == 0;
    if (is_random) {
        /* The election timeout changes whenever the operator changes the node's settings. */
        zone = (uint32_t)(hash_u64(shape + n->index + ((uint64_t)n->settings.election_ms << 8)) % (zones + 1));
    }
    if (zone == zones || (is_late && n->life <= 1)) {
        n->opt.zone[0] = '\0';
    } else {
        snprintf(n->opt.zone, sizeof n->opt.zone, "zone-%u", zone);
    }
}
