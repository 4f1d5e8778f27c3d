/* Registers the queue service's commands, HTTP routes, metrics and connection hooks with the client-facing layer
 * (doors/service_api.h). */
#include "nodes/queue_node/doors/http_queue_outcomes.h"
#include "nodes/queue_node/doors/queue_door.h"

#include "nodes/replicated/commands/command_tables.h"
#include "nodes/queue_node/doors/write_queue.h"
#include "nodes/queue_node/doors/cmd_queue_control.h"

static const struct command_table *const COMMANDS[] = {
    &cmd_queue_rows,       &cmd_queue_settle_rows, &cmd_queue_control_rows,
    &cmd_queue_fence_rows, &cmd_queue_query_rows,  &cmd_queue_states_rows,
    &cmd_queue_wait_rows,  STREAM_COMMAND_TABLES,  NULL};

static const struct route_table *const ROUTES[] = {&http_queue_routes, &http_queue_control_routes,
                                                   &http_queue_outcome_routes, NULL};

static void open_doors(struct node *n)
{
    struct queue_doors *d = queue_doors(n);
    struct list *lists[] = {&d->put_off,      &d->put_off_fresh, &d->open_batches,     &d->id_checks,
                            &d->writes_ready, &d->writes_paused, &d->writes_in_flight, &d->members_all,
                            &d->joins,        &d->consumes,      &d->topics_all,       &d->multi_reads,
                            &d->offers_all,   &d->offers_changed};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        list_init(lists[i]);
    }
    map_init(&d->topics);
    map_init(&d->topics_by_id);
    map_init(&d->filling_batches);
    map_init(&d->fence_rounds);
    list_init(&d->fence_rounds_waiting);
    map_init(&d->members);
    map_init(&d->give_backs);
    map_init(&d->shared_offers);
    wheel_init(&d->offers_wheel, n->now_ms);
    wheel_init(&d->consume_wheel, n->now_ms);
}

static void close_doors(struct node *n)
{
    struct queue_doors *d = queue_doors(n);
    list_each (it, &n->doors->all) {
        topics_release_txn(n, CONTAINER_OF(it, struct conn, all));
    }
    queue_consume_fini(d);
    local_members_fini(d);
    offers_fini(d);
    write_queues_fini(d);
    map_fini(&d->fence_rounds);
    queue_topics_fini(d);
    buf_fini(&d->body);
}

static void conn_closed(struct node *n, struct conn *c)
{
    topics_release_txn(n, c);
}

static void timers(struct node *n)
{
    put_off_timers(n);
    multi_read_timers(n);
    write_queues_timers(n);
    fence_rounds_start(n);
}

const struct service_api queue_api = {
    .commands = COMMANDS,
    .routes = ROUTES,
    .info = {"queues", queue_info},
    .metrics = queue_metrics,
    .doors_bytes = sizeof(struct queue_doors),
    .conn_bytes = sizeof(struct queue_conn),
    .open = open_doors,
    .close = close_doors,
    .conn_closed = conn_closed,
    .timers = timers,
    .turn = write_queues_flush,
    .has_pending_work = write_queues_are_ready,
};
