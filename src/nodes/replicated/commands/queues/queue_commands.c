/* Executes the queue commands that scripts call. A client's are submitted by the handlers in queue_node/doors/. */
#include "nodes/queue_node/machine/reply_rows.h"
#include "nodes/replicated/commands/queues/queue_arguments.h"
#include "nodes/replicated/commands/queues/queue_replies.h"
#include "nodes/replicated/commands/service_commands.h"
#include "nodes/replicated/engine/engine_caches.h"
#include "nodes/replicated/engine/execution.h"
#include "utils/alloc.h"

#include <stdlib.h>

/* Returns the topic argv[1], or NULL with an error in the reply. */
static const struct topic *find_topic(struct command_context *c)
{
    const struct topic *t = queue_topic_named(c->run->env.queue, c->argv[1]);
    if (t == NULL) {
        command_error(c, "NOTOPIC",
                      "there is no topic '%.*s' in this script's group, and a script cannot create one: send "
                      "QUEUE.CREATE first",
                      shown_length(c->argv[1]), (const char *)c->argv[1].ptr);
    }
    return t;
}

/* Without a key or an ID, a message goes to a partition of the script's group. */
static uint32_t choose_partition(struct execution *x, const struct topic *t, const struct publish_options *o)
{
    uint32_t partitions = queue_topic_partitions(t);
    return partitions > 1 && (o->has_key || o->id.len > 0)
               ? partition_rings_find(&x->env.caches->rings, x->env.cluster.virtual_nodes, partitions,
                                      o->has_key ? o->key : o->id)
               : queue_topic_part_here(t, entry_of(x)->index + ++x->serial);
}

void queue_publish_command(struct command_context *c)
{
    struct execution *x = c->run;
    struct parser p = command_parser(c);
    struct publish_options o;
    const struct topic *t = queue_parse_publish(&p, 3, &o) ? find_topic(c) : NULL;
    if (t == NULL) {
        return;
    }
    struct buf body = {0}, op = {0}, result = {0};
    struct publish_item item = publish_item_of(c->argv[2], &o, c->wall_ms, &body);
    item.user = o.id.len > 0 || o.has_job ? x->current.caller.user : 0;
    item.topic = queue_topic_id(t);
    item.partition = choose_partition(x, t, &o);
    bool is_unique = publish_place_unique(&item, queue_topic_partitions(t), &item.partition);
    queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_PUBLISH, .wall_ms = c->wall_ms});
    queue_put_publish(&op, 1);
    queue_put_item(&op, &item);
    /* The operation is applied like a step of a transaction, which expects its fence to have been checked. */
    struct publish_row row = {.status = PUBLISH_FENCED};
    bool answered = false;
    if (x->env.version < FEATURE_SCRIPT_FENCES || item.guard.len == 0 ||
        !queue_is_fenced(x->env.queue, &item, &row.offset)) {
        execution_apply_op(x, SERVICE_QUEUE, buf_slice(&op), &result);
        struct reader r = reader_of(buf_slice(&result));
        reply_head_get(&r);
        answered = publish_row_get(&r, &row);
    }
    if (answered && (row.status == PUBLISH_OK || row.status == PUBLISH_DUPLICATE || row.status == PUBLISH_MERGED)) {
        put_published(c->reply, c->argv[1], publish_row_partition(&row, item.partition, queue_topic_partitions(t)),
                      row.offset, publish_reply_of(is_unique, row.status));
    } else {
        put_publish_refusal(c->reply, x->env.version, row.status, c->argv[1], row.offset, &item);
    }
    buf_fini(&body);
    buf_fini(&op);
    buf_fini(&result);
}

/* A receipt of a partition that is not in the script's group counts as stale. */
static void settle(struct command_context *c, enum settle_kind kind)
{
    struct parser p = command_parser(c);
    struct settle_arguments a;
    const struct topic *t = queue_parse_settle(&p, kind, &a) ? find_topic(c) : NULL;
    struct settle_item *items = t != NULL ? xmalloc(a.n_receipts * sizeof *items) : NULL;
    struct buf op = {0}, result = {0};
    if (t != NULL && queue_parse_receipts(&p, &a, UINT32_MAX, items)) {
        queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_SETTLE, .wall_ms = c->wall_ms});
        queue_put_settle(&op, queue_topic_id(t), a.group, a.n_receipts);
        for (uint32_t i = 0; i < a.n_receipts; i++) {
            queue_put_settle_item(&op, &items[i]);
        }
        execution_apply_op(c->run, SERVICE_QUEUE, buf_slice(&op), &result);
        struct reader r = reader_of(buf_slice(&result));
        slice_t statuses = reader_u8(&r) == QUEUE_DONE ? reader_bytes(&r) : SLICE_NONE;
        uint64_t settled = 0;
        for (size_t i = 0; i < statuses.len; i++) {
            settled += statuses.ptr[i] == SETTLE_OK;
        }
        put_settled(c->reply, settled, true);
    }
    free(items);
    buf_fini(&op);
    buf_fini(&result);
}

void queue_ack_command(struct command_context *c)
{
    settle(c, SETTLE_ACK);
}

void queue_nack_command(struct command_context *c)
{
    settle(c, SETTLE_NACK);
}

void queue_extend_command(struct command_context *c)
{
    settle(c, SETTLE_EXTEND);
}
