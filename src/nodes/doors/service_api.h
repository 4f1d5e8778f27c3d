/* What clients may ask of a service: the doors know each service by this table alone. */
#ifndef SYN_NODES_DOORS_SERVICE_API_H
#define SYN_NODES_DOORS_SERVICE_API_H

#include "nodes/doors/door.h"

struct route_table;

struct info_section {
    const char *name;                             /* lower case; NULL: none */
    void (*put)(struct node *n, struct buf *out); /* with its heading */
};

struct config_setting {
    const char *name;
    size_t offset; /* a uint64_t of struct node_options */
};

struct client_subcommand {
    const char *name, *syntax;
    uint32_t argc_min, argc_max; /* max 0: any number */
    command_fn fn;
};

/* What CLIENT LIST shows of a connection. */
struct client_list_fields {
    char flags[8];
    int64_t redirect; /* -1: nowhere */
};

struct ahead_command {
    struct resp_short words;
    bool placed; /* as in struct call */
    struct name_place place;
};

/* Arguments beyond LIMIT_VALUE_BYTES, of commands with CMD_LONG_ARG (long_args.c): one at a time for each connection.
 */
struct long_arg_ops {
    bool (*accepts)(struct call *c,
                    uint64_t bytes); /* argv: the words before it. False: it is skipped, and refused as too long */
    void (*begin)(struct call *c, uint64_t bytes);
    size_t (*consume)(struct node *n, struct conn *c,
                      slice_t part); /* how much of it; 0: nothing now, and long_arg_resume will be called */
    bool (*ready)(
        struct node *n, struct conn *c,
        slice_t *word); /* all was taken, and this is what the command is given instead. False: likewise, later */
    void (*end)(struct node *n, struct conn *c); /* the command is done with, or its client is gone */
};

struct service_api {
    /* One for each file that has some; NULL behind the last. */
    const struct command_table *const *commands;
    const struct route_table *const *routes;

    /* NULL: it has nothing to say. */
    struct info_section info;
    void (*stats)(struct node *n, struct buf *out);    /* lines of INFO's section stats, under Redis' own names */
    void (*keyspace)(struct node *n, struct buf *out); /* the same, of its section keyspace */
    void (*metrics)(struct node *n, struct buf *out);  /* sets the gauges that are taken when somebody looks; out:
                                                          metrics_put, for those without a row in metrics_table.h */
    void (*error_fields)(struct buf *json, enum error_word word,
                         slice_t text); /* more fields of an error in JSON, each begun with json_key */

    const struct config_setting *config;                /* what CONFIG GET shows of it; the last has no name */
    const struct client_subcommand *client_subcommands; /* further subcommands of CLIENT; the last has no name */
    void (*client_list_fields)(const struct conn *c, struct client_list_fields *v);
    bool (*unblock)(struct node *n, const struct conn *c, uint64_t slot,
                    enum unblock how); /* false: nothing of this service waits there */

    /* What it keeps beside the doors, and beside each connection: kept[] of struct doors and struct conn, by the
     * service's id; zeroed at first. */
    size_t doors_bytes, conn_bytes;
    void (*open)(struct node *n);  /* there is no connection yet */
    void (*close)(struct node *n); /* the node is freed: connections are still there, and are told nothing */
    void (*conn_opened)(struct conn *c);
    void (*conn_reset)(struct node *n, struct conn *c);  /* RESET: as if it had just been opened */
    void (*conn_closed)(struct node *n, struct conn *c); /* its client is gone */
    void (*conn_timers)(struct node *n, struct conn *c); /* both by the time that doors_wake was told, or earlier */
    void (*timers)(struct node *n);
    bool (*has_pending_work)(
        const struct node *n); /* it has something to do in the next turn: turn is to be called soon */
    const struct long_arg_ops *long_args;
    void (*flush)(struct node *n); /* answers are about to leave */
    void (*read_ahead)(struct node *n, struct ahead_command *commands,
                       uint32_t count); /* these come next: it may say where their first argument is */
    void (*turn)(struct node *n);       /* a turn ends: what its clients asked for goes on its way, together */
};

/* Calls it in every service that has it. */
#define apis_call(hook, ...)                                                                                           \
    do {                                                                                                               \
        services_each (s_) {                                                                                           \
            if ((*s_)->api != NULL && (*s_)->api->hook != NULL) {                                                      \
                (*s_)->api->hook(__VA_ARGS__);                                                                         \
            }                                                                                                          \
        }                                                                                                              \
    } while (0)

/* Those of the services in their order, then the doors' own. */
#define apis_each(k) for (const struct service_api *k = api_next(NULL); k != NULL; k = api_next(k))
const struct service_api *api_next(const struct service_api *k); /* NULL: the first one; there are no more */

/* missing_service.c: its service, if this cluster has no nodes for it (NODE_TYPE), or NULL. */
const struct service *api_missing_service(const struct node *n, const struct service_api *k);
void missing_service_message(const struct node *n, const struct service *s, struct buf *out);
bool command_refuse_missing_service(
    struct call *c); /* true: its name is a command of such a service, and it is answered */

#endif
