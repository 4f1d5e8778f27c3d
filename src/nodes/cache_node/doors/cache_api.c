/* Registers the cache's commands, HTTP routes and connection hooks with the client-facing layer (struct
 * service_api). */
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/doors/gateway_tracking.h"
#include "nodes/keyspace/blocking/blocking.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/keyspace/pubsub/pubsub.h"
#include "nodes/keyspace/routing/client_queue.h"
#include "nodes/keyspace/routing/http_read.h"

#include <stdlib.h>

static const struct command_table *const COMMANDS[] = {KEY_COMMAND_TABLES,    &cmd_cache_lease_rows, &cmd_cache_rows,
                                                       &cmd_cache_watch_rows, &cmd_cache_flush_rows, &script_rows,
                                                       &publish_rows,         &blocking_rows,        NULL};

static const struct route_table *const ROUTES[] = {&http_cache_routes, &http_read_routes, NULL};

static void close_doors(struct node *n)
{
    list_each (it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        track_forget(n, c);
        large_download_closed(n, c);
        buf_fini(&cache_conn(c)->prefixes);
        free(cache_conn(c)->indexed);
    }
    buf_fini(&cache_doors(n)->written_keys);
    large_upload_free(cache_doors(n));
    cache_doors_free(cache_doors(n));
}

static void conn_opened(struct conn *c)
{
    struct cache_conn *k = cache_conn(c);
    k->conn = c;
    list_init(&k->no_room);
    list_init(&k->tracked);
    list_init(&k->of_bcast);
    list_init(&k->of_catching_up);
}

static void conn_closed(struct node *n, struct conn *c)
{
    tracking_off(n, c);
    client_queue_leave(c);
    receipts_conn_closed(n, c);
    large_download_closed(n, c);
    list_remove(&cache_conn(c)->no_room);
    list_remove(&cache_conn(c)->of_catching_up);
    buf_fini(&cache_conn(c)->prefixes);
}

/* Speeds up a pipeline by loading this node's copies of the upcoming keys into the CPU cache, all at once. */
static void read_ahead(struct node *n, struct ahead_command *commands, uint32_t count)
{
    uint32_t hashes[32], n_hashes = 0;
    for (uint32_t i = 0; i < count && n_hashes < sizeof hashes / sizeof hashes[0]; i++) {
        struct ahead_command *k = &commands[i];
        /* A three-letter name is a cheap test for GET, SET and DEL, whose first argument is a key. */
        if (k->words.argc > 1 && k->words.argv[0].len == 3) {
            struct cache_place at = cache_place(n, k->words.argv[1]);
            k->placed = true;
            k->place = (struct name_place){at.group, at.hash};
            hashes[n_hashes++] = at.hash;
        }
    }
    if (n_hashes > 1) {
        cacher_expect(cache_here(n)->cacher, hashes, n_hashes);
    }
}

static void flush(struct node *n)
{
    back_pressure_turn(n);
    track_invalidate_written(n);
    track_send_delayed(n);
    track_repeat_overtaking(n);
}

static bool has_pending_work(const struct node *n)
{
    return pubsub_has_pending_work(n) || cache_many_can_resume(n) || cache_doors(n)->redirected_repeats.len > 0 ||
           track_has_new_held_reply(n);
}

static void stats(struct node *n, struct buf *b)
{
    cache_info_stats(n, b);
    tracking_info(n, b);
    buf_printf(b, "unconfirmed_pops:%llu\r\n", (unsigned long long)receipts_open_handovers(n));
}

const struct service_api cache_api = {
    .commands = COMMANDS,
    .routes = ROUTES,
    .info = {"cache", cache_info},
    .stats = stats,
    .counters = cache_info_counters,
    .memory = cache_info_memory,
    .keyspace = cache_info_keyspace,
    .metrics = cache_metrics,
    .client_subcommands = tracking_subcommands,
    .client_list_fields = tracking_list_fields,
    .doors_bytes = sizeof(struct cache_doors),
    .conn_bytes = sizeof(struct cache_conn),
    .open = cache_doors_open,
    .close = close_doors,
    .conn_opened = conn_opened,
    .conn_reset = tracking_off,
    .conn_closed = conn_closed,
    .timers = cache_doors_timers,
    .has_pending_work = has_pending_work,
    .reply_held = track_reply_held,
    .flush = flush,
    .read_ahead = read_ahead,
    .long_args = &large_upload_ops,
    .turn = cache_many_turn,
};
