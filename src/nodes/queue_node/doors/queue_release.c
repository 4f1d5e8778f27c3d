/* Returns the messages of a consumer that leaves (queue_release.h). */
#include "nodes/queue_node/doors/queue_release.h"

bool release_check_arguments(struct call *c)
{
    if (c->argc == LEAVE_KEEP_AT) {
        return true;
    }
    if (!slice_ieq(c->argv[LEAVE_KEEP_AT], "KEEP")) {
        return arg_unknown(c, c->argv[LEAVE_KEEP_AT]);
    }
    if (c->argc - LEAVE_KEEP_AT - 1 > LIMIT_KEPT_RECEIPTS) {
        call_error(c, "LIMIT", "KEEP takes at most %u receipts: nothing was done", LIMIT_KEPT_RECEIPTS);
        return false;
    }
    struct receipt receipt;
    for (uint32_t i = LEAVE_KEEP_AT + 1; i < c->argc; i++) {
        if (!get_receipt(c->argv[i], &receipt)) {
            call_error(c, "ERR", "'%.*s' is not a receipt", shown_length(c->argv[i]), (const char *)c->argv[i].ptr);
            return false;
        }
    }
    return true;
}

void release_submit(struct call *c, struct multi *m, slice_t group, slice_t consumer)
{
    const struct topic_ref *t = m->topic;
    for (uint32_t g = 0; g < c->n->opt.groups; g++) {
        if (!topic_has_group(t, g)) {
            continue;
        }
        struct request *r = c->argc > LEAVE_KEEP_AT ? multi_op(m, g, QUEUE_OP_RELEASE, PART_OF_RELEASE)
                                                    : queue_request(c->n, g, QUEUE_OP_RELEASE, request_done_ignore);
        queue_put_release(&r->payload, &(struct queue_release){.topic = t->id, .group = group, .consumer = consumer});
        struct settle_item kept = {.kind = SETTLE_EXTEND, .delay_ms = SETTLE_DELAY_DEFAULT};
        for (uint32_t i = LEAVE_KEEP_AT + 1; i < c->argc && get_receipt(c->argv[i], &kept.receipt); i++) {
            if (kept.receipt.partition < t->config.partitions && t->groups[kept.receipt.partition] == g) {
                queue_put_settle_item(&r->payload, &kept);
            }
        }
        request_submit(c->n, r);
    }
}
