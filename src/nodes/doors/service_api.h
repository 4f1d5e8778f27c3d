/* Declares how a service (locks, queues, the cache) plugs into the doors, the layer that serves RESP and HTTP clients.
 * The doors know a service's commands and routes only through its struct service_api. */
#ifndef SYN_NODES_DOORS_SERVICE_API_H
#define SYN_NODES_DOORS_SERVICE_API_H

#include "nodes/doors/door.h"

struct route_table;

/* A section of the INFO reply. */
struct info_section {
    const char *name;                             /* lower case; NULL if there is no section */
    void (*put)(struct node *n, struct buf *out); /* appends the section, including its heading */
};

/* A numeric setting that CONFIG GET shows. */
struct config_setting {
    const char *name;
    size_t offset;       /* offset of a uint64_t in struct node_options */
    const char *setting; /* its name in utils/config_table.h */
};

/* A subcommand of CLIENT. */
struct client_subcommand {
    /* The name in lower case, and the arguments as CLIENT HELP shows them. */
    const char *name, *syntax;
    /* The allowed number of arguments, counting CLIENT and the subcommand. An argc_max of 0 means no upper limit. */
    uint32_t argc_min, argc_max;
    command_fn fn;
};

/* The fields of a connection's line in CLIENT LIST that a service may change. */
struct client_list_fields {
    /* A NUL-terminated string of flag letters, to which a service appends its own. */
    char flags[16];
    /* The `redir` field: the REDIRECT target of CLIENT TRACKING, or -1 if tracking is off. */
    int64_t redirect;
};

/* A short command of a pipeline that was parsed ahead of its execution, so that a service can prefetch its key. */
struct ahead_command {
    struct resp_short words;
    bool placed; /* if true, `place` holds the group and hash of argv[1] */
    struct name_place place;
};

/* Receives an argument that is longer than LIMIT_VALUE_BYTES while it arrives, for commands with CMD_LONG_ARG
 * (long_args.c). A connection has at most one such argument at a time. */
struct long_arg_ops {
    /* Returns true if the service wants an argument of this size. c->argv holds the arguments before it. Otherwise the
     * argument is skipped and the command is refused as too long. */
    bool (*accepts)(struct call *c, uint64_t bytes);
    /* Starts to receive an accepted argument, after the user's rights have been checked. */
    void (*begin)(struct call *c, uint64_t bytes);
    /* Consumes the next bytes of the argument, and returns how many it took. If it returns 0, the connection is paused
     * until the service calls long_arg_resume(). */
    size_t (*consume)(struct node *n, struct conn *c, slice_t part);
    /* Called when the whole command has arrived. Returns true and sets the placeholder that the handler gets instead of
     * the long argument. If it returns false, the connection is paused until the service calls long_arg_resume(). */
    bool (*ready)(struct node *n, struct conn *c, slice_t *placeholder);
    /* Releases what begin() allocated. Called when the command has run or failed, or its client has gone. */
    void (*end)(struct node *n, struct conn *c);
};

/* Everything that a service offers to clients. Except for `commands` and `routes`, any member may be NULL or 0. */
struct service_api {
    /* The service's RESP commands and HTTP routes: NULL-terminated arrays with one table for each source file. */
    const struct command_table *const *commands;
    const struct route_table *const *routes;

    /* The service's own section of INFO. */
    struct info_section info;
    /* Appends lines to the "stats" section of INFO, using Redis' field names. */
    void (*stats)(struct node *n, struct buf *out);
    /* Copies the totals that the service keeps itself to node.counters. */
    void (*counters)(struct node *n);
    /* Appends lines to the "memory" section of INFO. */
    void (*memory)(struct node *n, struct buf *out);
    /* Appends lines to the "keyspace" section of INFO, for the databases whose bits are set. */
    void (*keyspace)(struct node *n, uint32_t databases, struct buf *out);
    /* Called before the metrics are rendered, to update gauges that are computed on demand. Metrics without a row in
     * metrics_table.h are appended to `out` in the text format. */
    void (*metrics)(struct node *n, struct buf *out);
    /* Adds fields to the JSON body of an HTTP error. Each field must be started with json_key(). */
    void (*error_fields)(struct buf *json, enum error_word word, slice_t text);

    /* The service's settings for CONFIG GET. The array ends with an entry whose name is NULL. */
    const struct config_setting *config;
    /* Additional subcommands of CLIENT. The array ends with an entry whose name is NULL. */
    const struct client_subcommand *client_subcommands;
    /* Adds the service's information to a connection's line in CLIENT LIST. */
    void (*client_list_fields)(const struct conn *c, struct client_list_fields *v);

    /* The sizes of the service's private state per node and per connection. The doors allocate it zeroed, as
     * doors.priv[id] and conn.priv[id], where id is the service's id. */
    size_t doors_bytes, conn_bytes;
    /* Called when the node starts, before there is any connection. */
    void (*open)(struct node *n);
    /* Called when the node is freed. The connections still exist, but nothing is sent to them and conn_closed is not
     * called. */
    void (*close)(struct node *n);
    /* Called for each new connection. */
    void (*conn_opened)(struct conn *c);
    /* Called for RESET. It returns the service's state of the connection to that of a new connection. */
    void (*conn_reset)(struct node *n, struct conn *c);
    /* Called when a connection has closed, just before it is freed. */
    void (*conn_closed)(struct node *n, struct conn *c);
    /* Called for each connection when the time passed to doors_wake() is reached, and possibly earlier. */
    void (*conn_timers)(struct node *n, struct conn *c);
    /* Called once after each round of conn_timers calls. */
    void (*timers)(struct node *n);
    /* Returns true if the `turn` hook has work to do, so that the event loop must run again soon. */
    bool (*has_pending_work)(const struct node *n);
    /* The receiver for long arguments. Only one service may have one. */
    const struct long_arg_ops *long_args;
    /* Called when a connection's oldest slot has a held reply. The service must call conn_release_reply() later. */
    void (*reply_held)(struct node *n, struct conn *c);
    /* Called just before the buffered output of the connections is handed to the I/O layer. */
    void (*flush)(struct node *n);
    /* Shows the service the next commands of a pipeline. It may prefetch their keys, and set `placed` and `place`. */
    void (*read_ahead)(struct node *n, struct ahead_command *commands, uint32_t count);
    /* Called at the end of each event-loop iteration, to submit in batches what clients requested during it. */
    void (*turn)(struct node *n);
};

/* Calls a hook with the given arguments in every service that implements it. */
#define apis_call(hook, ...)                                                                                           \
    do {                                                                                                               \
        services_each (s_) {                                                                                           \
            if ((*s_)->api != NULL && (*s_)->api->hook != NULL) {                                                      \
                (*s_)->api->hook(__VA_ARGS__);                                                                         \
            }                                                                                                          \
        }                                                                                                              \
    } while (0)

/* Iterates over the APIs of all services in order, and then over the node's own commands and routes (node_api.c). */
#define apis_each(k) for (const struct service_api *k = api_next(NULL); k != NULL; k = api_next(k))

/* Returns the API after `k`, or the first one if `k` is NULL. Returns NULL after the last one. */
const struct service_api *api_next(const struct service_api *k);

/* If the API `k` belongs to a service that the cluster was created without (NODE_TYPE), returns that service. Otherwise
 * returns NULL. */
const struct service *api_missing_service(const struct node *n, const struct service_api *k);

/* Appends the text of the NOSERVICE error for a service that the cluster lacks. */
void missing_service_message(const struct node *n, const struct service *s, struct buf *out);

/* Returns true, with a NOSERVICE error in c->reply, if argv[0] is a command of a service that the cluster lacks. */
bool command_refuse_missing_service(struct call *c);

#endif
