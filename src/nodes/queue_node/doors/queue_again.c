/* Calls that are kept, with their arguments and their reply place, and run again from the start: when the row of their
 * topic has come, at a time, or because what this node knew of the topic was old.
 *
 * A call is run again only where it has done nothing yet, or nothing that still is: its topic was deleted. */
#include "nodes/queue_node/doors/queue_door.h"

#include "utils/alloc.h"

#include <stdlib.h>

struct kept_call *call_keep(const struct call *c)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < c->argc; i++) {
        bytes += c->argv[i].len;
    }
    struct kept_call *k = xmalloc(sizeof *k + c->argc * sizeof k->argv[0] + bytes);
    *k = (struct kept_call){
        .conn = c->conn->id, .slot = c->slot, .cmd = c->cmd, .argc = c->argc, .since_ms = c->n->now_ms};
    if (c->kept != NULL) {
        k->row_is_new = c->kept->row_is_new;
        k->topic_gone = c->kept->topic_gone;
        k->since_ms = c->kept->since_ms;
        k->absent = c->kept->absent;
    }
    k->began_ms = c->began_ms != 0 ? c->began_ms : c->n->now_ms;
    list_init(&k->link);
    uint8_t *at = (uint8_t *)&k->argv[c->argc];
    for (uint32_t i = 0; i < c->argc; i++) {
        if (c->argv[i].len > 0) {
            memcpy(at, c->argv[i].ptr, c->argv[i].len);
        }
        k->argv[i] = slice_of(at, c->argv[i].len);
        at += c->argv[i].len;
    }
    return k;
}

void kept_call_free(struct kept_call *k)
{
    if (k != NULL) {
        list_remove(&k->link);
        free(k);
    }
}

void kept_calls_free(struct list *all)
{
    while (!list_empty(all)) {
        kept_call_free(CONTAINER_OF(all->next, struct kept_call, link));
    }
}

void kept_call_reply(struct node *n, struct kept_call *take_k, slice_t reply)
{
    struct conn *conn = conn_find(n, take_k->conn);
    if (conn != NULL) {
        metrics_request(&n->metrics, METRIC_REQUEST_LOCAL, command_operation(take_k->cmd), reply,
                        n->now_ms - take_k->began_ms);
        conn_reply(n, conn, take_k->slot, reply);
    }
    kept_call_free(take_k);
}

void kept_call_run(struct node *n, struct kept_call *take_k)
{
    struct kept_call *k = take_k;
    struct conn *conn = conn_find(n, k->conn);
    if (conn == NULL) {
        kept_call_free(k);
        return;
    }
    if (k->resumes) {
        kept_call_free(k);
        conn_resume(n, conn);
        return;
    }
    struct buf reply = {0};
    struct call c = {.n = n,
                     .conn = conn,
                     .cmd = k->cmd,
                     .slot = k->slot,
                     .argc = k->argc,
                     .argv = k->argv,
                     .reply = &reply,
                     .kept = k,
                     .began_ms = k->began_ms};
    k->cmd->fn(&c);
    if (c.later) {
        kept_call_free(k);
    } else {
        kept_call_reply(n, k, buf_slice(&reply));
    }
    buf_fini(&reply);
}

void kept_call_anew(struct node *n, struct kept_call *take_k)
{
    take_k->since_ms = n->now_ms;
    take_k->absent = 0;
    kept_call_run(n, take_k);
}

/* Those that are put off anew meanwhile come later. */
void kept_calls_run(struct node *n, struct list *from)
{
    struct list now;
    list_init(&now);
    while (!list_empty(from)) {
        struct list *it = from->next;
        list_remove(it);
        list_push_back(&now, it);
    }
    while (!list_empty(&now)) {
        kept_call_run(n, CONTAINER_OF(now.next, struct kept_call, link));
    }
}

void kept_call_defer(struct node *n, struct kept_call *take_k)
{
    take_k->since_ms = n->now_ms;
    take_k->absent = 0;
    take_k->at_ms = n->now_ms + RETRY_TOPIC_MS;
    list_push_back(&queue_doors(n)->put_off, &take_k->link);
    doors_wake(n, take_k->at_ms);
}

void call_defer(struct call *c, struct topic_ref *t)
{
    struct kept_call *k = call_keep(c);
    c->later = true;
    if (t != NULL) {
        list_push_back(&t->put_off, &k->link);
    } else {
        kept_call_defer(c->n, k);
    }
}

/* Its words stand behind MULTI: a transaction that is begun every few milliseconds until the row has come keeps no
 * further copies of them. */
void conn_resume_with(const struct call *c, struct topic_ref *t)
{
    struct call bare = *c;
    bare.argc = 0;
    struct kept_call *k = call_keep(&bare);
    k->resumes = true;
    list_push_back(&t->put_off, &k->link);
}

void put_off_timers(struct node *n)
{
    struct list now;
    list_init(&now);
    list_each_safe (it, &queue_doors(n)->put_off) {
        struct kept_call *k = CONTAINER_OF(it, struct kept_call, link);
        if (k->at_ms <= n->now_ms) {
            list_remove(it);
            list_push_back(&now, it);
        } else {
            doors_wake(n, k->at_ms);
        }
    }
    kept_calls_run(n, &now);
}
