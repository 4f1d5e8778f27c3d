/* Copies, runs, answers and frees parked calls (parked_call.h). */
#include "nodes/doors/parked_call.h"

#include "nodes/doors/door.h"
#include "utils/alloc.h"

#include <stdlib.h>

/* One allocation holds the service's struct, then argv, then the bytes of the arguments. */
void *parked_call_new(const struct call *c, const struct parked_kind *kind)
{
    syn_assert(kind->size >= sizeof(struct parked_call));
    uint32_t argc = kind->run != NULL ? c->argc : 0;
    size_t bytes = kind->size + argc * sizeof(slice_t);
    for (uint32_t i = 0; i < argc; i++) {
        bytes += c->argv[i].len;
    }
    struct parked_call *p = xmalloc(bytes);
    memset(p, 0, kind->size);
    *p = (struct parked_call){.kind = kind, .cmd = c->cmd, .conn = c->conn->id, .slot = c->slot, .argc = argc};
    p->began_ms = c->began_ms != 0 ? c->began_ms : c->n->now_ms;
    p->argv = (void *)((uint8_t *)p + kind->size);
    list_init(&p->link);
    uint8_t *at = (uint8_t *)&p->argv[argc];
    for (uint32_t i = 0; i < argc; i++) {
        if (c->argv[i].len > 0) {
            memcpy(at, c->argv[i].ptr, c->argv[i].len);
        }
        p->argv[i] = slice_of(at, c->argv[i].len);
        at += c->argv[i].len;
    }
    return p;
}

void *call_park(struct call *c, const struct parked_kind *kind, struct list *list)
{
    struct parked_call *p = parked_call_new(c, kind);
    list_push_back(list, &p->link);
    c->later = true;
    return p;
}

void parked_call_free(struct parked_call *take_p)
{
    list_remove(&take_p->link);
    if (take_p->kind->fini != NULL) {
        take_p->kind->fini(take_p);
    }
    free(take_p);
}

void parked_call_reply(struct node *n, struct parked_call *take_p, slice_t reply)
{
    struct conn *conn = conn_find(n, take_p->conn);
    if (conn != NULL) {
        if (take_p->kind->counted) {
            metrics_request(&n->metrics, METRIC_REQUEST_LOCAL, command_operation(take_p->cmd), reply,
                            n->now_ms - take_p->began_ms);
        }
        conn_reply(n, conn, take_p->slot, reply);
    }
    parked_call_free(take_p);
}

void parked_call_run(struct node *n, struct parked_call *take_p)
{
    struct buf reply = {0};
    struct call c = {.n = n,
                     .conn = conn_find(n, take_p->conn),
                     .cmd = take_p->cmd,
                     .slot = take_p->slot,
                     .argc = take_p->argc,
                     .argv = take_p->argv,
                     .reply = &reply,
                     .began_ms = take_p->began_ms};
    if (c.conn != NULL) {
        take_p->kind->run(&c, take_p);
    }
    if (c.later) {
        parked_call_free(take_p);
    } else {
        parked_call_reply(n, take_p, buf_slice(&reply));
    }
    buf_fini(&reply);
}

void parked_calls_run(struct node *n, struct list *list)
{
    struct list due;
    list_replace(list, &due);
    while (!list_empty(&due)) {
        parked_call_run(n, CONTAINER_OF(due.next, struct parked_call, link));
    }
}

void parked_calls_free(struct list *list)
{
    while (!list_empty(list)) {
        parked_call_free(CONTAINER_OF(list->next, struct parked_call, link));
    }
}
