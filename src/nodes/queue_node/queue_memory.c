/* Implements queue_memory.h. */
#include "nodes/queue_node/queue_memory.h"

#include "nodes/node_state.h"
#include "nodes/queue_node/machine/queue_budget.h"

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
