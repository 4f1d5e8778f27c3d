/* See carry.h. Not responsible for what is carried, nor for asking again after a change of leader (requests.c). */
#include "nodes/base_node/carry.h"

#include "nodes/base_node/groups.h"
#include "nodes/base_node/requests.h"
#include "nodes/node_state.h"

#include "utils/assert.h"

/* Nobody waits for it any more: confirmed, or to be told again in the next round. */
static void leave(struct node *n, const struct carry_kind *kind)
{
    struct carry *c = kind->state(n);
    syn_assert(c->on_their_way > 0);
    c->on_their_way--;
}

static void done_confirm(struct node *n, struct request *r, struct answer a)
{
    (void)a;
    leave(n, (const struct carry_kind *)(uintptr_t)r->arg);
}

static void done_tell(struct node *n, struct request *r, struct answer a)
{
    const struct carry_kind *kind = (const struct carry_kind *)(uintptr_t)r->arg;
    if (a.kind != ANSWER_RESULT || (kind->heard != NULL && !kind->heard(a.bytes))) {
        leave(n, kind);
        return;
    }
    struct request *confirm =
        request_new(n, node_groups_of(n, kind->service).first, REQUEST_WRITE, false, done_confirm);
    confirm->arg = r->arg;
    kind->confirm(n, confirm, &kind->state(n)->items[r->arg2]);
    request_submit(n, confirm);
}

bool carry_begins(struct node *n, const struct node_group *g, const struct carry_kind *kind)
{
    struct carry *c = kind->state(n);
    if (g->id != node_groups_of(n, kind->service).first || !group_leads(g) || !g->ready || c->on_their_way > 0 ||
        n->now_ms < c->next_ms) {
        return false;
    }
    c->next_ms = n->now_ms + kind->pause_ms;
    c->n = 0;
    return true;
}

struct request *carry_to(struct node *n, const struct carry_kind *kind, uint32_t group, uint64_t what, uint64_t version)
{
    struct carry *c = kind->state(n);
    syn_assert(c->n < CARRY_MAX);
    c->items[c->n] = (struct carried){what, version, group};
    struct request *r = request_new(n, group, REQUEST_WRITE, false, done_tell);
    r->arg = (uintptr_t)kind;
    r->arg2 = c->n++;
    c->on_their_way++;
    return r;
}
