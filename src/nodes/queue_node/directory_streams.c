/* Decides whether a group has anything to do for the adoption of streams (directory_streams.h). */
#include "nodes/queue_node/directory_streams.h"

#include "nodes/legacy/replay/stream_adoption.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/service_calls.h"

bool streams_await_adoption(const struct node_group *g)
{
    return queue_machine(g) != NULL && queue_sm_directory_streams(queue_machine(g)->sm) > 0;
}

void directory_streams_continue(struct node *n, struct node_group *g)
{
    const struct topics *directory = queue_machine(g)->topics;
    if (streams_await_adoption(g) || (directory != NULL && topics_has_streams(directory))) {
        stream_adoption_continue(n, g);
    }
}

bool directory_streams_own_entry(const struct node_group *g, const struct applied_op *e)
{
    uint8_t step = e->id == SERVICE_QUEUE && e->op.len > 0 ? e->op.ptr[0] : 0;
    return (step == ADOPTION_LOCAL || (e->requester == 0 && (step == ADOPTION_PAGE || step == ADOPTION_FORGET))) &&
           queue_sm_has_key_streams(queue_machine(g)->sm);
}

void directory_streams_apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    stream_adoption_apply(n, g, e);
}

void directory_streams_query(struct node *n, struct node_group *g, const struct queue_query *q, struct buf *reply)
{
    stream_adoption_query(n, g, q, reply);
}
