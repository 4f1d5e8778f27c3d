/* Starts `synaxis gateway`: discovers the cluster through its seeds, and then runs a node without a store. */
#include "io/startup/server_state.h"

#include "io/server.h"
#include "utils/alloc.h"

#include <stdio.h>
#include <stdlib.h>

/* The members' values are the defaults of these settings. */
static void keep_own_settings(const struct config *c, const struct node_options *own, struct node_options *o)
{
#define KEEP(setting, option) o->option = config_is_set(c, SETTING_##setting) ? own->option : o->option
    KEEP(REQUEST_TIMEOUT, request_timeout_ms);
    KEEP(LOCK_TTL, lock_ttl_ms);
    KEEP(NUM_PARTITIONS, num_partitions);
    KEEP(MAX_DELIVERY_ATTEMPTS, max_deliver);
    KEEP(ACK_TIMEOUT, ack_timeout_ms);
    KEEP(UNDELIVERED_POPS, pops_aside);
#undef KEEP
}

int server_run_without_store(struct server *sv)
{
    sv->options.seed = server_random();
    sv->recovered = (struct store_recovery){.node_uuid = sv->options.node_uuid, .incarnation = sv->options.incarnation};
    sv->recovered.groups = xcalloc(sv->options.groups, sizeof *sv->recovered.groups);
    server_logger(sv);
    int code = server_run(sv);
    logger_fini(&sv->logger);
    free(sv->recovered.groups);
    return code;
}

/* Serves the cluster that a seed has described. */
static int serve(struct server *sv)
{
    struct buf description = {0};
    struct node_options *own = xmalloc(sizeof *own);
    *own = sv->options;
    buf_swap(&description, &sv->learned);
    bool is_valid = gateway_adopt_description(&sv->options, buf_slice(&description));
    keep_own_settings(&sv->config, own, &sv->options);
    sv->options.gateway.seeds = own->members;
    sv->options.gateway.n_seeds = own->n_members;
    if (!is_valid) {
        fputs("synaxis: the cluster's description cannot be read: run the members' release\n", stderr);
    }
    int code = is_valid ? server_run_without_store(sv) : EXIT_FAILURE;
    free(own);
    buf_fini(&description);
    return code;
}

int gateway_start(struct server *sv)
{
    int code;
    notify_open(&sv->notify);
    do { /* The node stops without a description if its number is taken. */
        server_node_options(&sv->config, &sv->options);
        gateway_set_identity(&sv->options, server_random());
        code = server_run_without_store(sv);
    } while (code == NODE_EXIT_RESTART && sv->learned.len == 0);
    code = code == NODE_EXIT_RESTART ? serve(sv) : code;
    notify_close(&sv->notify);
    buf_fini(&sv->learned);
    return code;
}

int gateway_run_loop(struct server *sv)
{
    bool serves = sv->options.gateway.description.len > 0;
    shell_catch_stop_signals(sv->shell);
    int code = serves ? server_listen(sv) : 0;
    if (code == 0 && serves) {
        char text[256];
        snprintf(text, sizeof text, "synaxis %s: gateway %s for %u members, %u groups; RESP %u, HTTP %u",
                 SYNAXIS_VERSION, sv->options.gateway.name, sv->options.n_members, sv->options.groups,
                 sv->options.resp_port, sv->options.http_port);
        shell_log(sv->shell, LOG_INFO, ABOUT(START), text);
        server_begin_serving(sv);
    }
    if (code == 0) {
        secret_watch_start(&sv->secret_watch, sv->shell, &sv->options.gateway);
        code = shell_run(sv->shell);
        shell_finish_writes(sv->shell);
    }
    return code;
}
