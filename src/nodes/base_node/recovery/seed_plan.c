/* Decides which node seeds each group (seed_plan.h). A node knows neither the zones nor the types of the others before
 * they run, so the plan ignores both, and the running cluster moves what is misplaced. */
#include "nodes/base_node/recovery/seed_plan.h"

#include "nodes/base_node/membership/service_layout.h"
#include "nodes/base_node/recovery/reseed.h"
#include "utils/alloc.h"
#include "utils/hash.h"

#include <stdlib.h>

/* Returns the placement with which the cluster will start. The caller frees its rows. */
static struct replica_table first_placement(const struct node_options *o, const struct service_layout *layout)
{
    struct layout_node nodes[NODE_MEMBERS_MAX] = {0};
    for (uint32_t i = 0; i < o->n_members; i++) {
        nodes[i] = (struct layout_node){.id = o->members[i].id, .services = layout_all_services()};
    }
    uint32_t width = o->replication_factor < o->n_members ? o->replication_factor : o->n_members;
    width = width < CONSENSUS_MEMBERS_MAX ? width : CONSENSUS_MEMBERS_MAX;
    struct replica_table ring = {o->groups, width, xcalloc((size_t)o->groups * width, sizeof(uint32_t))};
    struct replica_table balanced = {o->groups, width, xcalloc((size_t)o->groups * width, sizeof(uint32_t))};
    layout_place(layout, nodes, o->n_members, o->virtual_nodes, o->groups, width, ring.rows);
    layout_balance(layout, nodes, o->n_members, &ring, &balanced);
    free(ring.rows);
    return balanced;
}

bool seed_plan_compute(const struct node_options *o, bool every_node, struct seed_plan *plan)
{
    struct service_layout layout;
    if (!layout_parse(layout_find_line(slice_str(o->creation_settings)), o->groups, &layout)) {
        return false;
    }
    struct replica_table placement = first_placement(o, &layout);
    struct buf facts = {0};
    *plan = (struct seed_plan){0};
    reseed_put_members(o, &facts);
    buf_append_str(&facts, o->creation_settings);
    for (uint32_t g = 0; g < o->groups; g++) {
        node_id_t seeder = placement.rows[(size_t)g * placement.width];
        plan->seeds[g] = !every_node || consensus_is_bft(o->protocol) || seeder == o->self;
        plan->needs[g] = plan->seeds[g] || g == 0 || g == layout.groups_of[SERVICE_QUEUE].first;
        buf_put_u32(&facts, seeder);
    }
    plan->hash = hash_bytes(placement.width, buf_slice(&facts));
    buf_fini(&facts);
    free(placement.rows);
    return true;
}
