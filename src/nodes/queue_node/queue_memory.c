/* Implements queue_memory.h. */
#include "nodes/queue_node/queue_memory.h"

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

void queue_memory_duty(struct node *n, struct node_group *g)
{
    struct leader_entry *entry = &group_queue(g)->memory;
    if (queue_sm_memory_level(queue_machine(g)->sm) != QUEUE_MEMORY_AMPLE && group_leads(g) &&
        leader_entry_can_propose(n, g, entry)) {
        struct buf op = {0};
        buf_put_u8(&op, SERVICE_QUEUE);
        queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_MEMORY, .wall_ms = n->wall_ms});
        buf_put_u8(&op, QUEUE_MEMORY_AMPLE);
        leader_entry_propose(n, g, entry, buf_slice(&op));
        buf_fini(&op);
    }
}
