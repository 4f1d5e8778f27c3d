/* Creates a node from its options and from the state that was recovered from disk, and frees it again. */
#include "nodes/base_node/gateways/cluster_usage.h"
#include "nodes/base_node/membership/node_types.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/sentinel/sentinel.h"
#include "nodes/base_node/gateways/relay.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "nodes/base_node/members.h"
#include "utils/alloc.h"

#include <stdlib.h>

/* Prepares the replica of `g` from its stored state `sg`, if this node has a replica. */
static void node_recover_group(struct node *n, struct node_group *g, const struct store_group *sg)
{
    if (retire_recovered(g, sg)) {
        return;
    }
    struct consensus_recovered r = {.term = sg->term, .vote = sg->vote, .notes = buf_slice(&sg->notes)};
    bool placed_here = false;
    for (uint32_t i = 0; i < g->placement.count; i++) {
        placed_here |= g->placement.members[i].id == n->opt.self;
    }
    if (!sg->exists) {
        return; /* If the node needs a replica later, the leader will contact it. */
    }
    if (sg->exists && sg->vote == GROUP_AMNESIAC) {
        r.vote = 0;
        g->amnesiac = true;
    }
    r.snapshot_index = sg->snapshot_index;
    r.snapshot_term = sg->snapshot_term;
    r.config = g->placement;
    bool has_first_config = consensus_is_bft(n->opt.protocol) || bootstrap_config(sg, &r.config);
    /* Cluster version 1 did not store a group's initial members. They are then taken to be the nodes that the hash ring
     * assigns to the group (g->placement). */
    r.config_computed = !has_first_config && sg->snapshot_index == 0;
    if (!has_first_config && !placed_here) {
        r.config.count = 0;
    }
    g->recover = r;
    g->snapshot_index = sg->snapshot_index;
    g->recover_run = sg;
    g->hosted = true;
    space_recovered(g, sg->log_bytes, sg->snapshot_bytes);
    group_host_machines(n, g);
}

/* Allocates each service's private memory for the node and for every group, including groups without a replica here. */
static void alloc_service_priv(struct node *n)
{
    services_each (s) {
        uint8_t id = (*s)->id;
        syn_assert(id > 0 && id < SERVICE_IDS && n->priv[id] == NULL);
        n->priv[id] = xcalloc(1, (*s)->node_bytes + 1);
        for (uint32_t i = 0; i < n->opt.groups; i++) {
            n->groups[i].priv[id] = xcalloc(1, (*s)->group_bytes + 1);
        }
    }
}

/* Sets the node's name, and the state that depends on whether it is a member or a gateway. */
static void init_role(struct node *n)
{
    const struct node_member *self = node_member_of(n, n->opt.self);
    memcpy(n->name, self != NULL ? self->name : n->opt.gateway.name, sizeof n->name);
    n->as_gateway = n->opt.is_gateway ? xcalloc(1, sizeof *n->as_gateway) : NULL;
    if (n->opt.is_gateway) {
        n->as_gateway->usage = xcalloc(1, sizeof(struct usage_table));
    }
    gateways_init(&n->gateways);
    n->relay = relay_new();
}

struct node *node_new(const struct node_options *o, const struct store_recovery *recovered, uint64_t now_ms,
                      uint64_t wall_ms)
{
    struct node *n = xcalloc(1, sizeof *n);
    syn_assert(o->self != 0 && o->groups > 0 && o->groups <= NODE_GROUPS_MAX);
    n->opt = *o;
    n->opt.bounds = bounds_or_default(o->bounds);
    if (o->sentinel_master[0] == '\0') {
        memcpy(n->opt.sentinel_master, SENTINEL_MASTER, sizeof SENTINEL_MASTER);
    }
    init_role(n);
    n->opt.version_max = o->version_max != 0 ? o->version_max : CLUSTER_VERSION_NEWEST;
    n->faults = fault_model_of(o->protocol);
    n->cluster_version = n->faults->first_version;
    n->now_ms = n->started_ms = now_ms;
    n->wall_ms = n->started_wall_ms = wall_ms;
    prng_init(&n->prng, o->seed);
    n->hash_key = prng_u64(&n->prng);
    n->boot_id = prng_u64(&n->prng) | 1;
    n->log_blocks = n->opt.log_blocks;
    n->next_seq = 1;
    n->read_ctx_next = 1;
    n->deadline_ms = now_ms;
    map_init(&n->links);
    map_init(&n->requests);
    wheel_init(&n->wheel, now_ms);
    reply_transfers_init(&n->transfers);
    metrics_init(&n->metrics);
    slice_t stored_settings = cluster_meta_creation_settings(buf_slice(&recovered->cluster_meta));
    n->version_too_old = !node_types_init(n, stored_settings);
    n->doors = doors_new(n);
    n->dirty = xcalloc(o->groups, sizeof *n->dirty);
    n->dirty_next = xcalloc(o->groups, sizeof *n->dirty_next);
    schedule_init(n);
    n->groups = xcalloc(o->groups, sizeof *n->groups);
    n->fresh = true;
    space_init(n);
    alloc_service_priv(n);
    for (uint32_t i = 0; i < o->groups; i++) {
        group_init(n, i);
    }
    n->replication.current = o->replication_factor;
    processors_set_directory(n, cluster_meta_processor(buf_slice(&recovered->cluster_meta)));
    n->version_too_old = n->version_too_old || !cluster_meta_load(n, buf_slice(&recovered->cluster_meta));
    doors_version_changed(n);
    placement_compute_by_ring(n); /* node_recover_group needs this placement. */
    n->opt.node_uuid = n->meta.disk != 0 ? n->meta.disk : o->node_uuid;
    n->origin = o->is_gateway ? gateway_origin(o->node_uuid) : node_origin(n->opt.node_uuid, o->incarnation);
    for (uint32_t i = 0; i < o->groups; i++) {
        n->fresh = n->fresh && !rejoin_remembers(&recovered->groups[i]);
    }
    bootstrap_start(n, !n->fresh || o->is_gateway);
    keyspace_layout_init(n, stored_settings);
    for (uint32_t i = 0; i < o->groups && !n->fresh; i++) {
        node_recover_group(n, &n->groups[i], &recovered->groups[i]);
    }
    placement_compute(n);
    services_call(open, n);
    links_start(n);
    return n;
}

void node_free(struct node *n)
{
    /* The timing wheel is freed first, so that it never refers to a timer inside an object that has been freed. */
    wheel_fini(&n->wheel);
    route_fini(n);
    reply_transfers_fini(&n->transfers);
    archive_holds_clear(&n->archives);
    free(n->placement.table.rows);
    doors_free(n);
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        group_unhost(n, &n->groups[i]);
    }
    services_call(close, n);
    /* Private memory is freed after all close hooks, because a service's pending work may refer to a group's memory. */
    services_each (s) {
        for (uint32_t i = 0; i < n->opt.groups; i++) {
            free(n->groups[i].priv[(*s)->id]);
        }
        free(n->priv[(*s)->id]);
    }
    links_fini(n);
    relay_free(n->relay);
    gateways_fini(&n->gateways);
    gateway_end(n);
    cluster_usage_free(n->opt.is_gateway ? n->as_gateway->usage : NULL);
    free(n->as_gateway);
    buf_fini(&n->master_choice.referred);
    views_fini(n);
    metrics_fini(&n->metrics);
    request_pool_fini(n);
    map_fini(&n->requests);
    effects_fini(&n->startup_effects);
    buf_fini(&n->log_buf);
    buf_fini(&n->scratch);
    free(n->waits);
    engine_caches_fini(&n->caches);
    free(n->dirty);
    free(n->dirty_next);
    schedule_fini(n);
    free(n->groups);
    free(n);
}
