/* Registers the lock service's commands, HTTP routes, metrics and connection hooks with the client-facing layer
 * (doors/service_api.h). */
#include "nodes/lock_manager/doors/lock_door.h"

static const struct command_table *const COMMANDS[] = {&cmd_lock_rows, &cmd_lock_query_rows, &observe_rows, NULL};

static const struct route_table *const ROUTES[] = {&http_lock_routes, &observe_routes, NULL};

static void open_doors(struct node *n)
{
    map_init(&lock_doors(n)->watches);
    observe_open(n);
}

static void close_doors(struct node *n)
{
    list_each (it, &n->doors->all) {
        watch_drop_all(n, CONTAINER_OF(it, struct conn, all));
    }
    map_fini(&lock_doors(n)->watches);
    observe_close(n);
}

static void conn_opened(struct conn *c)
{
    list_init(&lock_conn(c)->watches);
}

static void conn_closed(struct node *n, struct conn *c)
{
    conn_session_closed(n, c);
    watch_drop_all(n, c);
}

static void timers(struct node *n)
{
    watch_timers(n);
    observe_timers(n);
}

static const struct config_setting CONFIG[] = {{"lock-ttl", offsetof(struct node_options, lock_ttl_ms), "LOCK_TTL"},
                                               {0}};

const struct service_api lock_api = {
    .commands = COMMANDS,
    .routes = ROUTES,
    .info = {"locks", lock_info},
    .metrics = lock_metrics,
    .error_fields = lock_error_fields,
    .config = CONFIG,
    .doors_bytes = sizeof(struct lock_doors),
    .conn_bytes = sizeof(struct lock_conn),
    .open = open_doors,
    .close = close_doors,
    .conn_opened = conn_opened,
    .conn_reset = watch_drop_all,
    .conn_closed = conn_closed,
    .conn_timers = conn_session_timers,
    .timers = timers,
};
