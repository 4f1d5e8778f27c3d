/* Lets a connection's identical QUEUE.CONSUME commands share claims (docs/internals/queue.md, "Pipelined consumers").
 *
 * Such commands form a list in the order of their slots. Only the first sends claims, so none can overtake another. */
#include "nodes/queue_node/doors/queue_consume.h"

#include "nodes/doors/stats/command_stats.h"
#include "utils/alloc.h"

/* The commands of a client that does not read its replies. They have left their member, so MAXPOLL applies to it. */
struct held_repeats {
    struct deferred_reply resume;
    struct list calls;
};

/* Returns the unanswered command directly before the call if the two are identical, and otherwise NULL. */
static struct consume *find_original(const struct call *c)
{
    if (c->conn->kind != DOOR_RESP || c->slot == c->conn->first_slot) {
        return NULL;
    }
    const struct door_slot *s = conn_slot(c->conn, c->slot - 1);
    const struct doors *d = c->n->doors;
    struct consume *x = s->stats != NULL && d->table[s->stats - d->stats] == c->cmd ? s->blocked.owner : NULL;
    bool is_same = x != NULL && x->deferred->call.argc == c->argc;
    for (uint32_t i = 1; is_same && i < c->argc; i++) {
        is_same = slice_eq(x->deferred->call.argv[i], c->argv[i]);
    }
    return is_same ? x : NULL;
}

bool consume_repeat(struct call *c)
{
    struct consume *ahead = find_original(c);
    bool has_begun = c->deferred != NULL;
    /* A member without partitions sends no claim, so each of its commands must ask the directory. */
    if (ahead == NULL || (!has_begun && ahead->member->n_parts == 0)) {
        return false;
    }
    if (has_begun || call_admit_big_reply(c)) {
        struct consume *x = consume_new(c, ahead->member, &ahead->o);
        x->state = CONSUME_FOLLOWING;
        x->ahead = ahead;
        ahead->behind = x;
    }
    return true;
}

uint32_t repeats_count(const struct consume *x)
{
    uint32_t count = 0;
    for (; x->behind != NULL && (count + 2) * x->o.count <= LIMIT_CLAIM_MESSAGES; x = x->behind) {
        count++;
    }
    return count;
}

void repeats_remove(struct node *n, struct consume *x)
{
    if (x->ahead != NULL) {
        x->ahead->behind = x->behind;
    } else {
        consume_wake_at(n, x->behind, n->now_ms); /* The timer starts it, after the replies that are due now. */
    }
    if (x->behind != NULL) {
        x->behind->ahead = x->ahead;
    }
    x->ahead = x->behind = NULL;
}

static void run_held(struct node *n, struct deferred_reply *take_d)
{
    struct held_repeats *held = CONTAINER_OF(take_d, struct held_repeats, resume);
    while (!list_empty(&held->calls)) {
        struct deferred_call *k = CONTAINER_OF(held->calls.next, struct deferred_call, call.link);
        list_remove(&k->call.link);
        k->call.began_ms = n->now_ms; /* The wait for the client does not count towards a timeout. */
        deferred_call_restart(n, k);
    }
    free(held);
}

static void discard_held(struct node *n, struct deferred_reply *take_d)
{
    struct held_repeats *held = CONTAINER_OF(take_d, struct held_repeats, resume);
    (void)n;
    parked_calls_free(&held->calls);
    free(held);
}

bool repeats_await_reader(struct node *n, struct consume *x)
{
    struct conn *c = conn_find(n, x->conn);
    if (c == NULL || conn_has_room(c)) {
        return false;
    }
    struct held_repeats *held = xmalloc(sizeof *held);
    held->resume = (struct deferred_reply){.make = run_held, .discard = discard_held};
    list_init(&held->calls);
    conn_defer(n, c, x->slot, false, &held->resume);
    while (x != NULL) {
        struct consume *next = x->behind;
        x->busy++;
        list_push_back(&held->calls, &consume_take_call(n, x)->call.link);
        consume_leave(n, x);
        x = next;
    }
    return true;
}

void repeats_reply(struct node *n, struct consume *x, uint32_t count, slice_t reply)
{
    for (; x != NULL && count > 0; count--) {
        struct consume *next = x->behind;
        x->busy++;
        consume_reply(n, x, reply);
        consume_leave(n, x);
        x = next;
    }
}
