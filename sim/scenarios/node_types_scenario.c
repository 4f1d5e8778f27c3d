/* Simulates clusters in which each node, including one added later, has its own NODE_TYPE: the set of services (locks,
 * queues, cache) that it runs. A rolling restart may change it. A cluster may lack the services that its workload does
 * not need, and may be created with STREAMS_WITH=cache.
 *
 * Some groups then have only one replica, so in these runs no node loses its disk or is removed, and all nodes are
 * running at the end. */
#include "sim_internal.h"

#include "nodes/base_node/membership/service_layout.h"

#include <stdio.h>

enum { NODE_TYPES_SEED_PERIOD = 16 };

static uint32_t bit_of(uint8_t service)
{
    return layout_service_bit(service_by_id(service));
}

static uint32_t needed_services(const struct sim *s, struct prng *g)
{
    switch (s->o.work) {
    case SIM_WORK_ALL:
    case SIM_WORK_REPLIES:
        return layout_all_services();
    case SIM_WORK_LOCKS:
        return bit_of(SERVICE_LOCKS);
    case SIM_WORK_QUEUES:
        return bit_of(SERVICE_QUEUE);
    case 0:
    case SIM_WORK_BOTH:
        return bit_of(SERVICE_LOCKS) | bit_of(SERVICE_QUEUE);
    case SIM_WORK_STREAMS:
        return bit_of(prng_below(g, 3) == 0 ? SERVICE_CACHE : SERVICE_QUEUE);
    default:
        return bit_of(SERVICE_CACHE);
    }
}

/* Chooses each node's services at random. It uses its own generator, so that it does not disturb the other random
 * choices. */
static void draw_node_types(struct sim *s)
{
    struct prng g;
    uint32_t all = layout_all_services(), some = 0;
    prng_init(&g, s->o.seed ^ 0x74797065);
    for (uint32_t i = 0; i < s->nodes_max; i++) {
        s->serves[i] = (uint32_t)prng_range(&g, 1, all);
        some |= i < s->n_nodes ? s->serves[i] : 0;
    }
    /* One random node gets the services that no node has. */
    s->serves[prng_below(&g, s->n_nodes)] |= all & ~some;
    uint32_t offered = needed_services(s, &g);
    offered |= consensus_is_bft(s->o.protocol) || prng_below(&g, 2) == 0 ? (uint32_t)prng_below(&g, all) : all;
    for (uint32_t i = 0; i < s->nodes_max; i++) {
        bool has_own = s->serves[i] & offered && !consensus_is_bft(s->o.protocol);
        s->serves[i] = has_own ? s->serves[i] & offered : offered;
    }
    s->lacking_services = all & ~offered;
    s->streams_with_keys = prng_below(&g, 4) == 0;
}

void node_types_shape(struct sim *s)
{
    static const uint32_t acts = 1u << SIM_ACT_SETTINGS | 1u << SIM_ACT_FACTOR | 1u << SIM_ACT_ADD |
                                 1u << SIM_ACT_GROW | 1u << SIM_ACT_OLD_LISTS | 1u << SIM_ACT_SUSPEND |
                                 1u << SIM_ACT_NIGHT | 1u << SIM_ACT_SLEEP;
    bool is_drawn = s->o.seed % NODE_TYPES_SEED_PERIOD == 5 && s->o.nodes == 0 && s->o.groups == 0 && !s->o.lite;
    if (!(s->o.types || is_drawn) || s->n_nodes == 1 || s->o.diverge != DIVERGE_NOBODY) {
        return;
    }
    draw_node_types(s);
    if (consensus_is_bft(s->o.protocol)) {
        return; /* All nodes have the same type, and host the only group. */
    }
    s->has_node_types = true;
    s->n_initial_members = s->n_nodes;
    s->n_groups = s->n_groups < 3 ? 3 : s->n_groups;
    s->o.faults_off |= 1ull << FAULT_WIPE | 1ull << FAULT_DISK_FLIP | 1ull << FAULT_OP_REMOVE;
    s->o.acts = s->o.acts_given ? s->o.acts & acts : acts;
    s->o.acts_given = true;
}

void node_types_options(const struct sim *s, struct sim_node *n)
{
    n->opt.services = s->serves[n->index];
    n->opt.streams_with_keys = s->streams_with_keys;
}

void node_types_redraw(const struct sim *s, struct sim_node *n, struct prng *g)
{
    if (s->has_node_types) {
        n->opt.services = (uint32_t)prng_range(g, 1, layout_all_services());
    }
}

/* Returns the leader of group 0, or NULL if there is none or the run has no node types. That node knows the services
 * actually assigned to each member, which may differ from those that the member requested. */
static const struct node *metadata_leader(const struct sim *s)
{
    struct consensus_status st;
    const struct sim_node *n = s->has_node_types ? agreement_leader_of(s, 0, &st) : NULL;
    return n != NULL ? n->node : NULL;
}

static struct service_layout initial_layout(const struct sim *s)
{
    struct layout_node nodes[SIM_NODES_MAX] = {0};
    struct service_layout served;
    for (uint32_t i = 0; i < s->n_initial_members; i++) {
        nodes[i] = (struct layout_node){.id = i + 1, .services = s->serves[i]};
    }
    layout_compute(nodes, s->n_initial_members, s->n_groups, &served);
    return served;
}

bool node_types_have(const struct sim *s, uint8_t service)
{
    return (s->lacking_services & bit_of(service)) == 0;
}

bool node_types_share_groups(const struct sim *s, uint8_t a, uint8_t b)
{
    bool share = node_types_have(s, a) && node_types_have(s, b);
    for (uint32_t i = 0; i < s->n_initial_members && share; i++) {
        share = !(s->serves[i] & bit_of(a)) == !(s->serves[i] & bit_of(b));
    }
    return share;
}

bool node_types_keep_streams_apart(const struct sim *s)
{
    return node_types_have(s, SERVICE_QUEUE) && !node_types_share_groups(s, SERVICE_QUEUE, SERVICE_CACHE) &&
           !(s->streams_with_keys && node_types_have(s, SERVICE_CACHE));
}

uint32_t node_types_replicas(const struct sim *s, uint32_t group, uint32_t factor)
{
    const struct node *leader = metadata_leader(s);
    struct service_layout served = initial_layout(s);
    uint32_t eligible = 0;
    for (uint32_t i = 0; i < s->n_nodes && leader != NULL; i++) {
        uint32_t has = layout_node_services(&served, node_member_services(leader, i + 1));
        eligible += s->nodes[i].member && (layout_group_services(&served, group) & ~has) == 0;
    }
    return eligible < factor ? eligible : factor;
}

/* Returns the bit mask of the services provided by all members other than `node`. */
static uint32_t served_without(const struct sim *s, const struct node *leader, const struct service_layout *served,
                               uint32_t node)
{
    uint32_t all = 0;
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        all |= s->nodes[i].member && i != node ? layout_node_services(served, node_member_services(leader, i + 1)) : 0;
    }
    return all;
}

bool node_types_settled(const struct sim *s, char *why, size_t size)
{
    const struct node *leader = metadata_leader(s);
    struct service_layout served = initial_layout(s);
    for (uint32_t i = 0; i < s->n_nodes && leader != NULL && served.n_classes > 0; i++) {
        uint32_t now = node_member_services(leader, i + 1), requested = s->nodes[i].opt.services;
        uint32_t lost = layout_node_services(&served, now) & ~layout_node_services(&served, requested) &
                        ~served_without(s, leader, &served, i);
        if (s->nodes[i].member && now != requested && lost == 0) {
            snprintf(why, size,
                     "n%u requested services %u and other nodes could take over, but it still has services %u", i + 1,
                     requested, now);
            return false;
        }
    }
    return true;
}
