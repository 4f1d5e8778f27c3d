/* Runs the rounds of an outbox. The services define the items, and requests.c retries requests after a leader
 * change. */
#include "nodes/base_node/routing/outbox.h"

#include "nodes/base_node/groups.h"
#include "nodes/base_node/requests.h"
#include "nodes/node_state.h"

#include "utils/assert.h"

/* Ends an item's part in this round. If it was not confirmed, the next round sends it again. */
static void finish_item(struct node *n, const struct outbox_ops *ops)
{
    struct outbox_state *c = ops->state(n);
    syn_assert(c->in_flight > 0);
    c->in_flight--;
}

static void done_confirm(struct node *n, struct request *r, struct reply a)
{
    (void)a;
    finish_item(n, (const struct outbox_ops *)(uintptr_t)r->arg);
}

static void done_send(struct node *n, struct request *r, struct reply a)
{
    const struct outbox_ops *ops = (const struct outbox_ops *)(uintptr_t)r->arg;
    if (a.kind != REPLY_RESULT || (ops->is_ack != NULL && !ops->is_ack(a.bytes))) {
        finish_item(n, ops);
        return;
    }
    struct request *confirm = request_new(n, node_groups_of(n, ops->service).first, REQUEST_WRITE, false, done_confirm);
    confirm->arg = r->arg;
    ops->confirm(n, confirm, &ops->state(n)->items[r->arg2], a.bytes);
    request_submit(n, confirm);
}

bool outbox_begin_round(struct node *n, const struct node_group *g, const struct outbox_ops *ops)
{
    struct outbox_state *c = ops->state(n);
    if (g->id != node_groups_of(n, ops->service).first || !group_leads(g) || !g->ready || c->in_flight > 0 ||
        n->now_ms < c->next_ms) {
        return false;
    }
    c->next_ms = n->now_ms + ops->interval_ms;
    c->n = 0;
    return true;
}

struct request *outbox_add(struct node *n, const struct outbox_ops *ops, uint32_t group, uint64_t id, uint64_t version)
{
    struct outbox_state *c = ops->state(n);
    syn_assert(c->n < CARRY_MAX);
    c->items[c->n] = (struct outbox_item){id, version, group};
    struct request *r = request_new(n, group, REQUEST_WRITE, false, done_send);
    r->arg = (uintptr_t)ops;
    r->arg2 = c->n++;
    c->in_flight++;
    return r;
}
