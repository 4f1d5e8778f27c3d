/* Routes a LOCK.RELEASE that directly follows a write through its client's queue, so that it needs no commit of its
 * own (docs/internals/engine.md, "Pipelines"). */
#include "nodes/keyspace/routing/route_internal.h"

#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/doors/connections/pipeline_order.h"
#include "nodes/keyspace/routing/split_keys.h"
#include "nodes/replicated/cluster_features.h"

bool engine_takes_release(const struct call *c, uint32_t group)
{
    /* A release passes a blocked command instead of waiting behind it. With write-back, most writes need no commit. */
    return c->transaction == NULL && c->conn->kind == DOOR_RESP && client_queue_ends_in_write(c->conn, group) &&
           !cache_here(c->n)->is_bft && !c->n->opt.cache_back && !pipeline_is_blocked(c->conn);
}

void engine_submit_release(struct call *c, uint32_t group, slice_t op)
{
    if (!route_lines_are_done(c) || !split_keys_are_done(c)) {
        return;
    }
    uint64_t cookie = cache_ask_new(c->n, c->conn->id, c->slot, true, NULL, 0);
    cache_ask_find(cache_doors(c->n), cookie)->operation = (uint8_t)command_operation(c->cmd);
    struct buf step = {0};
    step_put_service_op(&step, SERVICE_LOCKS, false, op);
    c->later = true;
    client_queue_add(c->n, c->conn->id, &(struct unit){.steps = buf_slice(&step)},
                     &(struct unit_route){.group = group, .frees = true, .is_release = true, .cookie = cookie});
    buf_fini(&step);
}
