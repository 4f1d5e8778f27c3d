/* Implements scatter-gather (gather.h). The services write the requests, and base_node/requests.c routes them to the
 * leaders. */
#include "nodes/doors/gather.h"

#include "nodes/doors/door.h"
#include "utils/alloc.h"

#include <stdlib.h>

void *gather_new(struct node *n, const struct gather_kind *kind, struct call *c)
{
    struct gather *g = xcalloc(1, kind->size);
    syn_assert(kind->size >= sizeof *g);
    *g = (struct gather){.kind = kind, .began_ms = n->now_ms, .awaited = 1};
    list_push_back(&n->doors->gathers, &g->link);
    if (c != NULL) {
        g->conn = c->conn->id;
        g->slot = c->slot;
        g->began_ms = c->began_ms != 0 ? c->began_ms : n->now_ms;
        g->metric = c->cmd->flags & CMD_WRITE ? METRIC_REQUEST_WRITE : METRIC_REQUEST_READ;
        g->operation = command_operation(c->cmd);
        c->later = true;
    }
    return g;
}

static void gather_free(struct gather *g)
{
    list_remove(&g->link);
    if (g->kind->fini != NULL) {
        g->kind->fini(g);
    }
    buf_fini(&g->error);
    free(g);
}

void gathers_free(struct doors *d)
{
    while (!list_empty(&d->gathers)) {
        gather_free(CONTAINER_OF(d->gathers.next, struct gather, link));
    }
}

void gather_fail(struct gather *g, slice_t error)
{
    if (g->error.len == 0) {
        buf_append_slice(&g->error, error);
    }
}

void gather_leave(struct gather *g)
{
    g->over = true;
}

bool gather_hold(struct node *n, struct gather *g, conn_id_t conn, uint64_t bytes)
{
    struct conn *c = conn_find(n, conn);
    if (c != NULL) {
        conn_holds_long(n, c, (int64_t)(bytes - g->held_bytes));
        g->holder = conn;
        g->held_bytes = bytes;
    }
    return c != NULL && !c->evicted;
}

void gathers_abandon_reads(struct node *n, conn_id_t holder)
{
    for (struct node_group *group = n->groups; group < n->groups + n->opt.groups; group++) {
        list_each (it, &group->pending[false]) {
            struct request *r = CONTAINER_OF(it, struct request, in_group);
            if (r->done == gather_done && r->kind == REQUEST_READ &&
                ((struct gather *)(uintptr_t)r->arg)->holder == holder) {
                request_expire(n, r);
            }
        }
    }
}

void gather_reply(struct node *n, struct gather *g, slice_t reply)
{
    if (g->held_bytes > 0) {
        gather_hold(n, g, g->holder, 0);
    }
    struct conn *c = g->over ? NULL : conn_find(n, g->conn);
    if (c != NULL) {
        if (g->kind->counted) {
            metrics_request(&n->metrics, g->metric, g->operation, reply, n->now_ms - g->began_ms);
        }
        conn_reply(n, c, g->slot, reply);
    }
    g->over = true;
}

bool gather_is_wanted(const struct node *n, const struct gather *g)
{
    return !g->over && (g->conn == 0 || conn_find(n, g->conn) != NULL);
}

/* Counts one awaited answer as received. After the last one, it builds and sends the reply and frees the gather. */
static void count_answer(struct node *n, struct gather *g)
{
    struct buf reply = {0};
    syn_assert(g->awaited > 0);
    for (uint32_t asked = g->asked - 1;
         g->awaited == 1 && g->asked != asked && g->error.len == 0 && gather_is_wanted(n, g);) {
        /* end() may send further requests. If they are all answered before it returns, the loop calls it again. */
        asked = g->asked;
        buf_clear(&reply);
        g->kind->end(n, g, &reply);
    }
    if (--g->awaited == 0) {
        gather_reply(n, g, g->error.len > 0 ? buf_slice(&g->error) : buf_slice(&reply));
        gather_free(g);
    }
    buf_fini(&reply);
}

void gather_go(struct node *n, struct gather *g)
{
    count_answer(n, g);
}

void gather_done(struct node *n, struct request *r, struct reply a)
{
    struct gather *g = (struct gather *)(uintptr_t)r->arg;
    uint32_t number = (uint32_t)r->arg2;
    if (a.kind == REPLY_RESULT && !g->over) {
        g->kind->take(n, g, number, a.bytes);
    } else if (a.kind != REPLY_RESULT && g->kind->refused != NULL) {
        g->kind->refused(n, g, number, a.bytes);
    } else if (a.kind != REPLY_RESULT) {
        gather_fail(g, a.bytes);
    }
    count_answer(n, g);
}

void gather_expect(struct gather *g, uint32_t answers)
{
    g->awaited += answers;
    g->asked += answers;
}

void gather_answer(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    if (!g->over) {
        g->kind->take(n, g, number, result);
    }
    count_answer(n, g);
}

void gather_cancel(struct node *n, struct gather *g, uint32_t answers)
{
    syn_assert(answers <= g->awaited);
    if (answers > 0) {
        g->awaited -= answers - 1;
        count_answer(n, g);
    }
}

void gather_ignore(struct node *n, struct gather *g, uint32_t number, slice_t answer)
{
    (void)n, (void)g, (void)number, (void)answer;
}

void gather_await(struct gather *g, struct request *r, uint32_t number)
{
    r->arg = (uintptr_t)g;
    r->arg2 = number;
    g->awaited++;
    g->asked++;
}

struct request *gather_ask(struct node *n, struct gather *g, uint32_t group, uint32_t number)
{
    struct request *r = request_new(n, group, REQUEST_READ, false, gather_done);
    gather_await(g, r, number);
    return r;
}
