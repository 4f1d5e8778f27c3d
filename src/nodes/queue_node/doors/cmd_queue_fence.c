/* Implements QUEUE.RESETFENCE, with which an operator lowers the fencing token that a topic remembers. The reset is
 * sent to every group that has a partition of the topic. */
#include "nodes/queue_node/doors/queue_door.h"

#include "nodes/doors/auth/audit.h"

static void on_result(struct multi *m, uint32_t group, slice_t reply)
{
    (void)group;
    struct reader r = reader_of(reply);
    if (reader_u8(&r) == QUEUE_DONE) {
        m->sum |= reader_u64(&r);
    } else {
        multi_no_topic(m, false);
    }
}

static void reply_and_audit(struct multi *m, struct buf *reply)
{
    if (m->stale > 0) {
        resp_error(reply, "UNCERTAIN", "%llu of the topic's groups did not confirm the reset: retry the command",
                   (unsigned long long)m->stale);
    } else {
        resp_int(reply, (int64_t)m->sum);
    }
    audit_write(m->n, buf_slice(reply), buf_slice(&m->name), buf_slice(&m->side));
}

static void handle_queue_resetfence(struct call *c)
{
    struct queue_reset_fence op = {.resource = c->argv[2]};
    if (!arg_name(c, op.resource, "the resource", LIMIT_KEY_BYTES) ||
        !arg_u64(c, c->argv[3], "the token", 0, UINT64_MAX, &op.token)) {
        return;
    }
    struct topic_ref *t = call_topic(c, c->argv[1], WANT_FRESH);
    if (t == NULL) {
        return;
    }
    struct multi *m = multi_new(c, t, on_result, reply_and_audit);
    /* Do not end at the first error. The other groups may still have applied the reset, and the audit log must say
     * so. */
    m->keep_errors = true;
    audit_who(&m->name, c->conn);
    audit_what(&m->side, c);
    op.topic = t->id;
    for (uint32_t group = 0; group < c->n->opt.groups; group++) {
        if (topic_has_group(t, group)) {
            struct request *r = multi_op(m, group, QUEUE_OP_RESET_FENCE, group);
            queue_put_reset_fence(&r->payload, &op);
            request_submit(c->n, r);
        }
    }
    multi_begin(m);
}

static const struct command ROWS[] = {
    {"QUEUE.RESETFENCE", 4, CMD_WRITE | CMD_ADMIN | CMD_ALONE | CMD_AUDITED | CMD_METRIC(QUEUE_CHANGE),
     handle_queue_resetfence, "queue",
     "Lowers the highest FENCE token that a topic has recorded for a resource to the given token. Returns 1, or 0 if "
     "the recorded token is not greater.",
     "topic resource token", "0.6.0", FEATURE_ENGINE,
     NAMES(0, 0, 0, {.kind = NAME_STREAM, .first = 1}, {.kind = NAME_RESOURCE, .first = 2})},
};
const struct command_table cmd_queue_fence_rows = COMMAND_TABLE(ROWS);
