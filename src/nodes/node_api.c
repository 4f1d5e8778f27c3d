/* Lists the commands and routes that belong to no service, such as those about the cluster, the connection and the
 * server. It also iterates over the APIs of all services. */
#include "nodes/doors/service_api.h"
#include "nodes/doors/server/cmd_switch.h"
#include "nodes/doors/server/cmd_waitaof.h"
#include "nodes/doors/http_door.h"
#include "nodes/doors/stats/latency.h"
#include "nodes/doors/stats/slowlog.h"
#include "nodes/keyspace/pubsub/pubsub.h"

static const struct command_table *const COMMANDS[] = {&cmd_acl_rows,
                                                       &cmd_cluster_rows,
                                                       &cmd_sentinel_rows,
                                                       &subscribe_rows,
                                                       &cmd_backup_rows,
                                                       &cmd_switch_rows,
                                                       &cmd_config_rows,
                                                       &cmd_conn_rows,
                                                       &cmd_client_rows,
                                                       &databases_rows,
                                                       &multi_rows,
                                                       &command_docs_rows,
                                                       &cmd_info_rows,
                                                       &monitor_rows,
                                                       &cmd_server_rows,
                                                       &slowlog_rows,
                                                       &latency_rows,
                                                       &cmd_waitaof_rows,
                                                       NULL};

static const struct route_table *const ROUTES[] = {&http_status_routes,
                                                   &http_metrics_routes,
                                                   &http_page_routes,
                                                   &http_transaction_routes,
                                                   &http_events_routes,
                                                   &http_permissions_routes,
                                                   NULL};

static const struct service_api DOORS_API = {.commands = COMMANDS, .routes = ROUTES};

const struct service_api *api_next(const struct service_api *k)
{
    bool after = k == NULL;
    services_each (s) {
        if (after && (*s)->api != NULL) {
            return (*s)->api;
        }
        after = after || (*s)->api == k;
    }
    return k != &DOORS_API ? &DOORS_API : NULL;
}
