/* Decides when a postponed queue command runs again: when its topic's entry in the topic directory (its row) has
 * arrived, after a short delay, or because this node's copy of the row was stale.
 *
 * A command runs again from the start, so it must have had no effect yet, or only on a topic that has been deleted. */
#include "nodes/queue_node/doors/queue_door.h"

#include "nodes/doors/connections/overload.h"

static void run(struct call *c, struct parked_call *p)
{
    c->deferred = (struct deferred_call *)p;
    if (c->deferred->resumes) {
        conn_resume(c->n, c->conn);
        /* This call only resumes the connection and owes no reply, so keep the caller from sending one. */
        c->later = true;
    } else {
        c->cmd->fn(c);
    }
}

static void fini(struct parked_call *p)
{
    struct deferred_call *k = (struct deferred_call *)p;
    k->n->pending_work -= k->work;
}

struct deferred_call *deferred_call_new(const struct call *c)
{
    static const struct parked_kind KIND = {
        .size = sizeof(struct deferred_call), .run = run, .fini = fini, .counted = true};
    struct deferred_call *k = parked_call_new(c, &KIND);
    k->n = c->n;
    k->since_ms = c->n->now_ms;
    if (c->deferred != NULL) {
        k->row_is_new = c->deferred->row_is_new;
        k->topic_gone = c->deferred->topic_gone;
        k->since_ms = c->deferred->since_ms;
    }
    return k;
}

void deferred_call_free(struct deferred_call *k)
{
    if (k != NULL) {
        parked_call_free(&k->call);
    }
}

void deferred_call_restart(struct node *n, struct deferred_call *take_k)
{
    take_k->since_ms = n->now_ms;
    parked_call_run(n, &take_k->call);
}

void deferred_call_retry_later(struct node *n, struct deferred_call *take_k)
{
    take_k->since_ms = n->now_ms;
    take_k->at_ms = n->now_ms + RETRY_TOPIC_MS;
    list_push_back(&queue_doors(n)->put_off, &take_k->call.link);
    doors_wake(n, take_k->at_ms);
}

void call_defer(struct call *c, struct topic_ref *t)
{
    struct deferred_call *k = deferred_call_new(c);
    size_t bytes = call_expansion(c);
    for (uint32_t i = 0; i < c->argc; i++) {
        bytes += c->argv[i].len;
    }
    /* Without back-pressure, a whole pipeline would be read during the lookup, and then be sent at once. */
    k->work = command_work(c->argc, bytes);
    c->n->pending_work += k->work;
    list_push_back(&t->put_off, &k->call.link);
    c->later = true;
}

/* The arguments are not copied, because the transaction still holds them and may be retried many times. */
void conn_resume_with(const struct call *c, struct topic_ref *t)
{
    struct call bare = *c;
    bare.argc = 0;
    struct deferred_call *k = deferred_call_new(&bare);
    k->resumes = true;
    list_push_back(&t->put_off, &k->call.link);
}

void put_off_timers(struct node *n)
{
    struct list now;
    list_init(&now);
    list_each_safe (it, &queue_doors(n)->put_off) {
        struct deferred_call *k = CONTAINER_OF(it, struct deferred_call, call.link);
        if (k->at_ms <= n->now_ms) {
            list_remove(it);
            list_push_back(&now, it);
        } else {
            doors_wake(n, k->at_ms);
        }
    }
    parked_calls_run(n, &now);
}
