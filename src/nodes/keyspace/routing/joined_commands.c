/* Sends the request of a lock or queue command through its client's queue, so that it shares a commit with the commands
 * around it (docs/internals/engine.md, "Mixed pipelines"). */
#include "nodes/keyspace/routing/route_internal.h"

#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/keyspace/routing/split_keys.h"
#include "nodes/replicated/cluster_features.h"
#include "nodes/service_calls.h"

bool route_mixes_services(const struct node *n, const struct conn *c)
{
    return n->cluster_version >= FEATURE_MIXED_BATCHES && c->kind == DOOR_RESP && !n->layout.messages_apart &&
           !cache_here(n)->is_bft && !n->opt.cache_back && !cache_conn(c)->tracking;
}

bool route_accepts_joined(struct call *c)
{
    return route_mixes_services(c->n, c->conn) && route_lines_are_done(c) && split_keys_are_done(c);
}

void route_joined_request(struct call *c, struct request *take_r)
{
    slice_t payload = buf_slice(&take_r->payload);
    uint8_t service = payload.ptr[0];
    bool is_query = take_r->kind == REQUEST_READ;
    struct unit_route route = {.group = take_r->group,
                               .order = service == SERVICE_LOCKS ? ORDER_LOCKS : ORDER_MESSAGES,
                               .frees = is_query || service_by_id(service)->space_needed(payload) >= SPACE_RENEWS,
                               .service_ops = true,
                               .may_lack_topic = true,
                               .request = take_r};
    struct buf *step = &engine_node(c->n)->steps;
    buf_clear(step);
    step_put_service_op(step, service, is_query, slice_of(payload.ptr + 1, payload.len - 1));
    c->later = true;
    take_r->slot = c->slot;
    request_detach(c->n, take_r);
    client_queue_add(c->n, c->conn->id, &(struct unit){.steps = buf_slice(step)}, &route);
}
