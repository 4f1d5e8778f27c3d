/* Measures the data of a restore against the new cluster's memory limits (restore_room.h). */
#include "io/offline/restore_room.h"

#include "io/offline/restore_shards.h"
#include "nodes/base_node/recovery/reshard.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/lock_manager/group_locks.h"
#include "nodes/lock_manager/machine/lock_budget.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/service_calls.h"

#include <sys/param.h>

struct seeded_data restore_measure(const struct restore *r)
{
    const struct node_options *o = &r->node_options;
    struct seeded_data d = {0};
    uint32_t parent[NODE_GROUPS_MAX] = {0}, children[NODE_GROUPS_MAX] = {0};
    for (uint32_t i = 0; i < o->groups; i++) {
        parent[i] = restore_splits(r) ? reshard_parent(o, i) : i;
        children[parent[i]]++;
    }
    for (uint32_t i = 0; i < o->groups; i++) {
        const struct node_group *g = &r->node->groups[parent[i]];
        if (r->plan.seeds[i]) {
            uint64_t keys = cache_machine(g) != NULL ? cache_sm_usage(cache_machine(g)).bytes / children[g->id] : 0;
            d.keys += keys;
            d.largest_group = MAX(d.largest_group, keys);
            d.topics += queue_machine(g) != NULL ? queue_sm_budgeted_bytes(queue_machine(g)->sm) / children[g->id] : 0;
            d.locks += lock_machine(g) != NULL ? lock_sm_budget(lock_machine(g))->total_bytes / children[g->id] : 0;
        }
    }
    if (r->node->layout.n_classes == 0) { /* Otherwise a node's share depends on the types of the others. */
        uint64_t limit = services_memory_limits(r->node).effective;
        d.key_limit = limit != 0 ? MIN(limit, o->memory_limit_bytes) : o->memory_limit_bytes;
        d.topic_limit = MIN(o->queue_memory_bytes, o->memory_limit_bytes);
        d.lock_limit = MIN(o->lock_memory_bytes, o->memory_limit_bytes);
    }
    return d;
}

/* Reports if an average node's part of the cluster's data would exceed a limit by more than the usual overshoot. */
static void report_excess(const struct restore *r, const char *what, const char *setting, uint64_t seeded,
                          uint64_t limit)
{
    const struct node_options *o = &r->node_options;
    bool is_pbft = consensus_is_bft(o->protocol);
    uint32_t nodes = r->config.n_members, replicas = is_pbft ? nodes : MIN(o->replication_factor, nodes);
    uint64_t used = seeded * replicas / (r->opt.every_node && !is_pbft ? 1 : nodes);
    if (limit != 0 && used > limit + limit / 16) {
        buf_printf(r->report,
                   "each node needs about %.1f MiB for %s, but %s is %.1f MiB here: raise it before you start the "
                   "nodes, or new %s will be refused\n",
                   (double)used / 1048576, what, setting, (double)limit / 1048576, what);
    }
}

void restore_report_room(const struct restore *r)
{
    struct seeded_data d = restore_measure(r);
    report_excess(r, "messages", "QUEUE_MEMORY", d.topics, d.topic_limit);
    report_excess(r, "locks", "LOCK_MEMORY", d.locks, d.lock_limit);
}
