/* Returns a command that the engine cannot complete to its handler (docs/internals/engine.md, "Streams").
 *
 * The handler runs again, with call.handed_back, once the client's earlier commands have been answered. It must not
 * use the client's queue, because the units there wait for its reply. A lock or queue command, or a transaction, gets
 * its result at that point instead, and then retries by itself. */
#include "nodes/doors/parked_call.h"
#include "nodes/doors/connections/pipeline_order.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/keyspace/routing/client_queue_internal.h"

static void run_handler(struct call *c, struct parked_call *p)
{
    (void)p;
    c->handed_back = &cache_conn(c->conn)->queue->handed_back_result;
    c->cmd->fn(c);
}

/* Copies the unit's command, whose reply slot stays reserved. */
static struct parked_call *park_command(struct node *n, struct conn *conn, const struct pending_unit *u)
{
    static const struct parked_kind KIND = {.size = sizeof(struct parked_call), .run = run_handler, .counted = true};
    const struct cache_ask *ask = cache_ask_find(cache_doors(n), u->route.cookie);
    struct unit unit;
    struct step s;
    struct step_arguments args;
    unit_decode(slice_of(u->bytes, u->len), &unit);
    struct reader steps = reader_of(unit.steps);
    step_next(&steps, &s);
    step_arguments_init(&args, &s);
    struct call c = {.n = n,
                     .conn = conn,
                     .cmd = engine_find_command(n, args.argv[0]),
                     .slot = ask->slot,
                     .began_ms = u->queue->progress_ms, /* BLOCK counts from the command's turn. */
                     .argc = s.argc,
                     .argv = args.argv};
    struct parked_call *p = parked_call_new(&c, &KIND);
    step_arguments_fini(&args);
    return p;
}

static void drop_unit(struct pending_unit *take_u)
{
    list_remove(&take_u->item.link);
    change_work(take_u->queue, -(int64_t)unit_work(take_u));
    if (has_ask(&take_u->route)) {
        cache_ask_forget(take_u->queue->n, take_u->route.cookie);
    }
    pending_unit_free(take_u);
}

static void on_answered(struct conn *c)
{
    hand_back_end(cache_conn(c)->queue);
}

/* Stops the queue until the command in a slot has been answered. */
static void hold_queue(struct client_queue *q, struct conn *conn, uint64_t slot)
{
    q->order.in_flight++;
    q->wave = 0; /* The pacer must not wait for a client that may be blocked. */
    q->awaits_handler = true;
    client_queue_set_stalled(q, true);
    pipeline_hold(conn, slot, on_answered);
}

/* Passes its result to the first unit, which has a request or a transaction. */
static void hand_back_result(struct client_queue *q, struct conn *conn)
{
    struct node *n = q->n;
    struct unit_route route = first_unit(&q->order.waiting)->route;
    struct buf result = q->handed_back_result;
    q->handed_back_result = (struct buf){0};
    drop_unit(first_unit(&q->order.waiting));
    hold_queue(q, conn, slot_of_route(&route));
    if (route.request != NULL) {
        request_finish_detached(n, route.request, reply_result(buf_slice(&result)));
    } else {
        route.transaction->is_held = true;
        transaction_finish(route.transaction, (struct reply){REPLY_REFUSED, buf_slice(&result)}, false);
    }
    buf_fini(&result);
}

bool hand_back_begin(struct client_queue *q)
{
    while (q->conn == 0 && !list_empty(&q->order.waiting) && first_unit(&q->order.waiting)->route.may_block) {
        drop_unit(first_unit(&q->order.waiting)); /* It would take entries that nobody receives. */
    }
    struct pending_unit *u = list_empty(&q->order.waiting) ? NULL : first_unit(&q->order.waiting);
    if (u == NULL || !u->handed_back) {
        return false;
    }
    struct conn *conn = conn_find(q->n, q->conn);
    if (conn == NULL) {
        q->is_cut = true;
        return false;
    }
    if (q->handed_back_unit != u->item.number) {
        buf_clear(&q->handed_back_result);
    }
    if (!u->route.may_lack_topic) {
        struct parked_call *p = park_command(q->n, conn, u);
        drop_unit(u);
        hold_queue(q, conn, p->slot);
        parked_call_run(q->n, p);
    } else if (q->handed_back_result.len > 0) {
        hand_back_result(q, conn);
    } else {
        u->handed_back = false; /* Another unit has replaced its result, so it is sent again. */
        return false;
    }
    return true;
}

void hand_back_end(struct client_queue *q)
{
    q->is_cut |= q->conn == 0;
    /* The next unit is sent again even if it was handed back too, so that no handler runs inside another's reply. */
    if (!list_empty(&q->order.waiting)) {
        first_unit(&q->order.waiting)->handed_back = false;
    }
    q->awaits_handler = false;
    q->passed_over = false;
    q->progress_ms = q->n->now_ms;
    client_queue_set_stalled(q, false);
    client_queue_unit_landed(q);
}
