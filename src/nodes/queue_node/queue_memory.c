/* Implements queue_memory.h. */
#include "nodes/queue_node/queue_memory.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/node_state.h"
#include "nodes/queue_node/machine/queue_budget.h"

uint64_t queue_memory_used(struct node *n)
{
    struct node_queue *here = queue_here(n);
    if (here->memory_turn != n->turn_no) {
        here->memory_turn = n->turn_no;
        here->memory_bytes = 0;
        for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
            here->memory_bytes += queue_machine(g) != NULL ? queue_sm_budgeted_bytes(queue_machine(g)->sm) : 0;
        }
    }
    return here->memory_bytes;
}

static enum queue_memory_level level_of(uint64_t used, uint64_t limit)
{
    return limit == 0 || used < limit - limit / 8 ? QUEUE_MEMORY_AMPLE
           : used < limit                         ? QUEUE_MEMORY_SCARCE
                                                  : QUEUE_MEMORY_FULL;
}

void queue_memory_duty(struct node *n, struct node_group *g)
{
    struct leader_entry *entry = &group_queue(g)->memory;
    if (!group_leads(g) || g->cluster_version < FEATURE_QUEUE_CONTROL || !leader_entry_can_propose(n, g, entry)) {
        return;
    }
    uint64_t limit = cluster_version_of(n, g) < FEATURE_TENANTS ? levels_memory_limit(n, RESOURCE_QUEUES) : 0;
    uint64_t used = limit != 0 ? queue_memory_used(n) : 0;
    enum queue_memory_level recorded = queue_sm_memory_level(queue_machine(g)->sm), level = level_of(used, limit);
    /* The level falls only with a margin, so that it does not change with every message. */
    if (level > recorded || level_of(used + limit / 32, limit) < recorded) {
        struct buf op = {0};
        buf_put_u8(&op, SERVICE_QUEUE);
        queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_MEMORY, .wall_ms = n->wall_ms});
        buf_put_u8(&op, (uint8_t)level);
        leader_entry_propose(n, g, entry, buf_slice(&op));
        buf_fini(&op);
    }
}
