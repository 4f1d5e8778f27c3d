/* A node's beginning, from its options and what recovery found, and its end. */
#include "nodes/base_node/node_types.h"
#include "nodes/base_node/placement.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/rules.h"
#include "nodes/doors/doors.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"

#include <stdlib.h>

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
        return; /* placed here later: its leader will say so */
    }
    if (sg->exists && sg->vote == GROUP_AMNESIAC) {
        r.vote = 0;
        g->amnesiac = true;
    }
    r.snapshot_index = sg->snapshot_index;
    r.snapshot_term = sg->snapshot_term;
    r.config = g->placement;
    bool founded = consensus_doubts(n->opt.protocol) || founding_config(sg, &r.config);
    r.config_computed =
        !founded && sg->snapshot_index == 0; /* 3d04532 wrote no first configuration: it was the placement */
    if (!founded && !placed_here) {
        r.config.count = 0;
    }
    g->recover = r;
    g->snapshot_index = sg->snapshot_index;
    g->recover_run = sg;
    g->hosted = true;
    space_recovered(g, sg->log_bytes);
    group_host_machines(n, g);
}

/* What each service keeps of this node, and of every group whether it has a replica here or not. */
static void keep_for_services(struct node *n)
{
    services_each (s) {
        uint8_t id = (*s)->id;
        syn_assert(id > 0 && id < SERVICE_IDS && n->kept[id] == NULL);
        n->kept[id] = xcalloc(1, (*s)->node_bytes + 1);
        for (uint32_t i = 0; i < n->opt.groups; i++) {
            n->groups[i].kept[id] = xcalloc(1, (*s)->group_bytes + 1);
        }
    }
}

struct node *node_new(const struct node_options *o, const struct store_recovery *recovered, uint64_t now_ms,
                      uint64_t wall_ms)
{
    struct node *n = xcalloc(1, sizeof *n);
    syn_assert(o->self != 0 && o->groups > 0 && o->groups <= NODE_GROUPS_MAX);
    n->opt = *o;
    n->opt.bounds = bounds_or_default(o->bounds);
    for (uint32_t i = 0; i < o->n_members; i++) {
        if (o->members[i].id == o->self) {
            memcpy(n->name, o->members[i].name, sizeof n->name);
        }
    }
    n->opt.rules_max = o->rules_max != 0 ? o->rules_max : RULES_NEWEST;
    n->rules = consensus_doubts(n->opt.protocol) ? RULES_DOUBTS : RULES_FIRST;
    n->now_ms = n->started_ms = now_ms;
    n->wall_ms = n->started_wall_ms = wall_ms;
    prng_init(&n->prng, o->seed);
    n->hash_key = prng_u64(&n->prng);
    n->life = prng_u64(&n->prng) | 1;
    n->blocks = n->opt.log_blocks;
    n->next_seq = 1;
    n->read_ctx_next = 1;
    n->deadline_ms = now_ms;
    map_init(&n->links);
    map_init(&n->requests);
    wheel_init(&n->wheel, now_ms);
    metrics_init(&n->metrics);
    n->too_old = !types_begin(n, node_known_created(buf_slice(&recovered->known)));
    n->doors = doors_new(n);
    n->dirty = xcalloc(o->groups, sizeof *n->dirty);
    n->dirty_next = xcalloc(o->groups, sizeof *n->dirty_next);
    n->groups = xcalloc(o->groups, sizeof *n->groups);
    n->fresh = true;
    space_begin(n);
    keep_for_services(n);
    for (uint32_t i = 0; i < o->groups; i++) {
        group_init(n, i);
    }
    n->factor.now = o->replication_factor;
    n->too_old = n->too_old || !known_load(n, buf_slice(&recovered->known));
    placement_make(n);
    n->opt.node_uuid = n->known.disk != 0 ? n->known.disk : o->node_uuid;
    n->origin = node_origin(n->opt.node_uuid, o->incarnation);
    for (uint32_t i = 0; i < o->groups; i++) {
        n->fresh = n->fresh && !rejoin_remembers(&recovered->groups[i]);
    }
    founding_start(n, !n->fresh);
    for (uint32_t i = 0; i < o->groups && !n->fresh; i++) {
        node_recover_group(n, &n->groups[i], &recovered->groups[i]);
    }
    services_call(open, n);
    links_start(n);
    return n;
}

bool node_restore_piece(struct node *n, uint32_t group, slice_t piece)
{
    return snapshot_restore_piece(n, &n->groups[group], piece);
}

bool node_restore_end(struct node *n, uint32_t group)
{
    return snapshot_restore_end(n, &n->groups[group]);
}

void node_free(struct node *n)
{
    wheel_fini(&n->wheel); /* first: nothing that is freed below leaves its timer behind */
    route_fini(n);
    doors_free(n);
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        group_unhost(n, &n->groups[i]);
    }
    services_call(close, n);
    services_each (s) { /* only now: what a service still has under way may belong to a group */
        for (uint32_t i = 0; i < n->opt.groups; i++) {
            free(n->groups[i].kept[(*s)->id]);
        }
        free(n->kept[(*s)->id]);
    }
    links_fini(n);
    views_fini(n);
    metrics_fini(&n->metrics);
    map_fini(&n->requests);
    effects_fini(&n->early);
    buf_fini(&n->log_buf);
    buf_fini(&n->scratch);
    free(n->waits);
    free(n->dirty);
    free(n->dirty_next);
    free(n->groups);
    free(n);
}
