/* The life of a QUEUE.CONSUME, XREADGROUP or QUEUE.JOIN: its start, its timers and its end (docs/internals/queue.md,
 * "Waiting for messages"). queue_consume_claims.c sends its claims.
 *
 * Invariants: X1 a command is answered exactly once. X2 deliveries that arrive after it has ended are given back.
 * X3 it has one claim at most. */
#include "nodes/queue_node/doors/queue_offers.h"
#include "nodes/doors/connections/blocked_command.h"
#include "utils/alloc.h"

static void consume_free(struct queue_doors *d, struct consume *x)
{
    topic_release(d, x->topic);
    list_remove(&x->all);
    list_remove(&x->of_offers);
    list_remove(&x->of_member);
    buf_fini(&x->group);
    deferred_call_free(x->deferred);
    free(x);
}

/* The connection that waits for its answer, which is the caller's now. */
static struct conn *consume_end(struct node *n, struct consume *x)
{
    syn_assert(x->state != CONSUME_ENDED);
    offers_dequeue(n, x);
    x->state = CONSUME_ENDED;
    wheel_cancel(&queue_doors(n)->consume_wheel, &x->timer);
    list_remove(&x->of_member);
    consume_abandon_claim(n, x); /* X2 */
    if (x->ahead != NULL || x->behind != NULL) {
        repeats_remove(n, x);
    }
    x->member->polled_ms = n->now_ms;
    x->member = NULL;
    struct conn *c = x->conn != 0 ? conn_find(n, x->conn) : NULL;
    if (c != NULL) {
        blocked_set_owner(n, c, x->slot, NULL, NULL);
        x->conn = 0;
    }
    return c;
}

void consume_reply(struct node *n, struct consume *x, slice_t reply)
{
    struct consume *behind = x->behind;
    struct conn *c = consume_end(n, x);
    if (c != NULL) {
        metrics_request(&n->metrics, METRIC_REQUEST_WRITE, x->o.view == VIEW_JOIN ? METRIC_OPERATION_QUEUE_CHANGE : METRIC_OPERATION_CONSUME, reply, n->now_ms - x->began_ms);
        conn_reply(n, c, x->slot, reply);
        if (x->n_sharers > 0) { /* An error or an empty result applies to all commands that have shared the claims. */
            repeats_reply(n, behind, x->n_sharers, reply);
        }
    }
}

struct deferred_call *consume_take_call(struct node *n, struct consume *x)
{
    struct deferred_call *k = x->deferred;
    x->deferred = NULL;
    consume_end(n, x);
    return k;
}

void consume_topic_gone(struct node *n, struct consume *x)
{
    /* The commands that repeat it run again too, so that they stay behind it. */
    for (x->busy++; x != NULL;) {
        struct consume *behind = x->behind;
        if (behind != NULL) {
            behind->busy++;
        }
        if (x->state != CONSUME_ENDED) {
            x->deferred->topic_gone |= consume_saw_topic(x);
            deferred_call_restart(n, consume_take_call(n, x));
        }
        consume_leave(n, x);
        x = behind;
    }
}

void consume_leave(struct node *n, struct consume *x)
{
    syn_assert(x->busy > 0);
    if (--x->busy == 0 && x->state == CONSUME_ENDED) {
        consume_free(queue_doors(n), x);
    }
}

void consume_wake_at(struct node *n, struct consume *x, uint64_t at_ms)
{
    at_ms = !x->over && x->until_ms < at_ms ? x->until_ms : at_ms;
    at_ms = x->confirm_ms < at_ms ? x->confirm_ms : at_ms;
    if (at_ms != UINT64_MAX) {
        wheel_set(&queue_doors(n)->consume_wheel, &x->timer, at_ms);
    }
}

void consume_reply_nothing(struct node *n, struct consume *x)
{
    struct buf b = {0};
    if (x->unblocked) {
        buf_append_slice(&b, UNBLOCKED_REPLY);
    } else if (x->o.view == VIEW_STREAM) {
        const struct conn *c = conn_find(n, x->conn);
        put_null_array(&b, c != NULL ? c->proto : 3);
    } else {
        resp_array(&b, 0);
    }
    consume_reply(n, x, buf_slice(&b));
    buf_fini(&b);
}

static void end_wait(struct node *n, struct conn *c, uint64_t slot, void *owner, enum unblock why);

struct consume *consume_new(struct call *c, struct local_member *m, const struct consume_options *o)
{
    struct node *n = c->n;
    struct consume *x = xcalloc(1, sizeof *x);
    *x = (struct consume){.conn = c->conn->id, .slot = c->slot, .member = m, .topic = m->topic, .topic_id = m->topic_id, .o = *o,
                          .began_ms = c->began_ms != 0 ? c->began_ms : n->now_ms, .state = CONSUME_JOINING, .deferred = deferred_call_new(c)};
    x->until_ms = o->block && o->block_ms > 0 ? x->began_ms + o->block_ms : UINT64_MAX;
    consume_look_for_topic(n, x);
    timer_init(&x->timer);
    list_init(&x->of_offers);
    buf_append_slice(&x->group, local_member_group(m));
    topic_hold(x->topic);
    list_push_back(&queue_doors(n)->consumes, &x->all);
    list_push_back(&m->consumes, &x->of_member);
    blocked_set_owner(n, c->conn, c->slot, end_wait, x);
    m->conn = c->conn->id;
    m->visibility_ms = o->view != VIEW_JOIN ? o->visibility_ms : m->visibility_ms;
    c->later = true;
    return x;
}

void consume_begin(struct call *c, struct local_member *m, const struct consume_options *o)
{
    struct node *n = c->n;
    struct consume *x = consume_new(c, m, o);
    consume_wake_at(n, x, UINT64_MAX);
    x->busy++;
    if (o->view == VIEW_JOIN) {
        m->force_join = true; /* It may have left through another node, and its consumer group may have been forgotten. */
        m->subscription.admits = m->subscription.is_confirmed = false;
        local_member_join(n, m);
    } else if (!m->joined) {
        local_member_join(n, m);
    } else if (!o->block && o->view == VIEW_QUEUE && c->more_input) {
        x->state = CONSUME_RETRY; /* It starts after this turn, because the next commands may share its claim. */
        consume_wake_at(n, x, n->now_ms);
    } else {
        consume_start(n, x);
    }
    consume_leave(n, x);
}

/* One after the other, though what is done to one may end others: an XREADGROUP can name a stream twice. `left` begins as all of them. */
static struct consume *next_consume(struct list *left, struct local_member *m)
{
    if (list_empty(left)) {
        return NULL;
    }
    struct consume *x = CONTAINER_OF(left->next, struct consume, of_member);
    list_remove(&x->of_member);
    list_push_back(&m->consumes, &x->of_member);
    x->busy++;
    return x;
}

void consumes_of_member(struct node *n, struct local_member *m, slice_t error)
{
    struct list left;
    list_replace(&m->consumes, &left);
    for (struct consume *x; (x = next_consume(&left, m)) != NULL;) {
        if (error.len > 0) {
            consume_reply(n, x, error);
        } else if (x->state == CONSUME_JOINING) {
            consume_start(n, x);
        }
        consume_leave(n, x);
    }
}

void consumes_joined(struct node *n, struct local_member *m, slice_t error)
{
    struct list left;
    list_replace(&m->consumes, &left);
    for (struct consume *x; (x = next_consume(&left, m)) != NULL;) {
        if (x->state == CONSUME_JOINING && error.len > 0) {
            consume_reply(n, x, error);
        } else if (x->state == CONSUME_JOINING) {
            consume_start(n, x);
        }
        consume_leave(n, x);
    }
}

void consumes_topic_gone(struct node *n, struct local_member *m)
{
    struct list left;
    list_replace(&m->consumes, &left);
    for (struct consume *x; (x = next_consume(&left, m)) != NULL;) {
        consume_topic_gone(n, x);
        consume_leave(n, x);
    }
}

static void consume_due(struct node *n, struct consume *x)
{
    bool ends = !x->over && n->now_ms >= x->until_ms;
    x->over |= ends; /* A command that has not looked for messages yet still does so once. */
    x->busy++;
    consume_confirm_topic(n, x);
    consume_wake_at(n, x, UINT64_MAX);
    if (x->state == CONSUME_FOLLOWING && x->ahead == NULL && !repeats_await_reader(n, x)) {
        x->state = CONSUME_RETRY;
    }
    if (x->state == CONSUME_RETRY && x->topic->refreshing) {
        consume_wake_at(n, x, n->now_ms + RETRY_TOPIC_MS);
    } else if (x->state == CONSUME_RETRY && (x->topic->state != TOPIC_KNOWN || x->topic->id != x->topic_id)) {
        consume_topic_gone(n, x);
    } else if (x->state == CONSUME_RETRY) {
        consume_start(n, x);
    } else if (x->state == CONSUME_WAITING && ends) {
        waiting_end(n, x);
    } else {
        consume_send_next(n, x);
    }
    consume_leave(n, x);
}

static void end_wait(struct node *n, struct conn *c, uint64_t slot, void *owner, enum unblock why)
{
    struct consume *x = owner;
    (void)c, (void)slot;
    x->busy++;
    x->unblocked = why >= UNBLOCK_ERROR;
    if (why == UNBLOCK_CLOSED) {
        x->conn = 0;
        consume_reply(n, x, SLICE_NONE);
    } else if (why >= UNBLOCK_UNNEEDED && !x->o.no_ack) { /* A claim with NOACK cannot be given back, so it is awaited. */
        consume_reply_nothing(n, x); /* X2 */
    } else if (!x->over) {
        wheel_cancel(&queue_doors(n)->consume_wheel, &x->timer);
        x->until_ms = n->now_ms;
        consume_due(n, x);
    }
    consume_leave(n, x);
}

void consume_timers(struct node *n)
{
    struct list due;
    list_init(&due);
    wheel_advance(&queue_doors(n)->consume_wheel, n->now_ms, &due);
    while (!list_empty(&due)) {
        struct consume *x = CONTAINER_OF(due.next, struct consume, timer.link);
        list_remove(due.next);
        x->timed_out |= !x->over && n->now_ms >= x->until_ms;
        consume_due(n, x);
    }
}

uint64_t consume_deadline(const struct node *n)
{
    return wheel_next_ms(&queue_doors(n)->consume_wheel);
}

void queue_consume_fini(struct queue_doors *d)
{
    give_backs_fini(d);
    wheel_fini(&d->consume_wheel);
    while (!list_empty(&d->consumes)) {
        struct consume *x = CONTAINER_OF(d->consumes.next, struct consume, all);
        consume_free(d, x);
    }
}
