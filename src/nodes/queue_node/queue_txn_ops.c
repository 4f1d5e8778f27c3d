/* Implements the queue service's transaction hooks (struct txn_ops in service.h) on top of machine/queue_txn.c. */
#include "nodes/queue_node/group_queue.h"

#include "nodes/queue_node/doors/queue_door.h"

static bool add_op(const struct node *n, struct buf *all, bool query, slice_t op)
{
    (void)n;
    if (!query) {
        queue_txn_add(all, op);
    }
    return !query;
}

static bool authorize(const struct node_group *g, const struct applied_op *e)
{
    return queue_txn_authorize(queue_machine(g)->sm, e->op, e->origin);
}

static enum txn_verdict validate(const struct node_group *g, const struct applied_op *e, struct buf *why)
{
    return queue_sm_validate(queue_machine(g)->sm, e->op, why) ? TXN_OK : TXN_REFUSED;
}

/* Marks this node's cached directory entry of a topic as stale, so that the next command fetches it again. The
 * transaction may have been refused because the topic was deleted and created again, which gives it a new ID. */
static void invalidate(void *arg, uint64_t topic)
{
    struct topic_ref *t = topic_by_id(arg, topic);
    if (t != NULL) {
        topic_invalidate(t, topic);
    }
}

static void on_refused(struct node *n, slice_t all)
{
    queue_txn_topics(all, invalidate, n);
}

const struct txn_ops QUEUE_TXN_OPS = {.add_op = add_op,
                                      .authorize = authorize,
                                      .validate = validate,
                                      .apply = queue_apply_txn,
                                      .on_submit = topics_release_txn,
                                      .on_refused = on_refused,
                                      .reply_format = queue_reply_format};
