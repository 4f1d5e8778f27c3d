/* What the files of libsynaxis share: the pool of connections, sending a request, and reporting a failure. */
#ifndef SYN_CLIENT_CLIENT_H
#define SYN_CLIENT_CLIENT_H

#include "cli/resp_client.h"
#include "client/routes.h"
#include "client/synaxis.h"
#include "client/words.h"
#include "communication/resp.h"
#include "utils/list.h"

#include <pthread.h>

enum { CLIENT_IDLE_MAX = 64, VISIBILITY_MS_MIN = 100 };
#define DEFAULT_GROUP "workers"

/* An open socket that no connection of the pool uses, because that has gone to another group's leader. */
struct spare_socket {
    struct channel wire;
    uint32_t address;
};

/* A position in a group's log, as the option SINCE takes it. It is empty before the first write. */
struct write_mark {
    char text[32];
};

struct synaxis {
    /* These do not change after synaxis_connect. */
    struct endpoint endpoints[ENDPOINTS_MAX];
    uint32_t n_endpoints;
    struct resp_login login; /* Its strings belong to the client. */
    struct tls_context *tls;
    uint64_t timeout_ms;
    uint64_t process; /* the identity of the process that has created the client */

    pthread_mutex_t mutex; /* Guards the fields below. */
    uint32_t references;   /* one for the application, and one for each lock and schedule */
    bool has_replied;      /* A node has accepted this client's TLS settings. */
    uint32_t preferred;    /* the index of the address that the latest failover went to */
    struct connection *idle[CLIENT_IDLE_MAX];
    uint32_t n_idle;
    struct spare_socket spares[CLIENT_IDLE_MAX];
    uint32_t n_spares;
    struct routes routes;
    struct write_mark marks[ROUTE_GROUPS_MAX];
    uint64_t watches_until_ms;     /* Until then, a deletion uses WATCH because DELEX was refused. */
    uint64_t omits_epoch_until_ms; /* Until then, SINCE lacks the epoch, which the cluster has refused. */
    char name[17];                 /* the name under which it writes keys; empty before the first write */
    uint64_t epoch;                /* the number of such writes whose outcome has stayed unknown */
    struct list fill_calls;        /* the running calls of synaxis_cache_get_or_fill() */
    uint64_t fill_calls_begun;     /* This numbers those calls. */
    uint64_t fill_probe_at_ms; /* when a call with `fallback` next tries the cluster; 0 unless that is unavailable */
    pthread_cond_t load_ended;
};

/* A connection of the pool, which one thread at a time uses. */
struct connection {
    struct synaxis *client;
    struct resp_client resp;
    uint32_t taken_at;  /* resp.at when it was last chosen; a difference means a failover */
    struct route route; /* that of the latest command with arguments, which a MULTI therefore follows */
    bool is_unused;     /* It has sent nothing since it was taken from the pool. */
    char writer[17];    /* the name under which it numbers its writes of keys (guarded_write.c) */
    char publisher[17]; /* its name in the IDs of its publishes (publish.c), or empty */
    uint64_t writes;    /* the number of the latest */
};

/* What may be done with a request whose reply is lost. */
enum request_kind {
    REQUEST_READ,       /* It is resent, and its outcome does not matter. */
    REQUEST_IDEMPOTENT, /* It is resent. */
    REQUEST_ONCE,       /* It is not resent. */
};

/* A failure, as synaxis_error() and synaxis_error_code() report it. */
struct failure {
    char text[768], code[32];
};

/* Returns this thread's latest failure. */
struct failure *client_failure(void);

/* Records a failure that has no code from the server, and returns `status`. */
enum synaxis_status client_fail(enum synaxis_status status, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Records that memory has run out, and returns SYNAXIS_NO_RESOURCES. */
enum synaxis_status client_out_of_memory(void);

/* Records that a reply to `command` has the wrong form, so that its outcome is not known. Returns SYNAXIS_UNKNOWN. */
enum synaxis_status client_bad_reply(const char *command);

/* Adds to this thread's latest failure that part of the call may have had an effect. Returns SYNAXIS_UNKNOWN. */
enum synaxis_status client_partly_done(void);

/* Returns the time until the deadline, or 0 if it has passed. */
uint64_t time_until(uint64_t deadline_ms);

/* Pauses briefly, or returns false if that would leave no time for another attempt. */
bool pause_before_retry(uint64_t deadline_ms);

/* Returns true if the server's code for this thread's latest failure is `code`. */
bool client_failed_with(const char *code);

/* Returns true in a child of the process that has created the client, where nothing of it may be used. */
bool client_is_inherited(const struct synaxis *client);

/* Returns SYNAXIS_INVALID if `client` or `name` is NULL, or if the client belongs to another process. `what` says what
 * `name` is. */
enum synaxis_status client_check(const struct synaxis *client, const char *name, const char *what);

/* Returns a client with the addresses and login of `model`, for the command line. Returns NULL without memory. */
struct synaxis *client_like(const struct resp_client *model, uint64_t timeout_ms);

/* Adds a reference, which synaxis_close drops. */
void client_retain(struct synaxis *client);

/* Takes a connection from the pool, or makes a new one, which connects when it is used. Returns NULL without memory. */
struct connection *connection_take(struct synaxis *client);

/* Returns a connection, which may be NULL, to the pool. */
void connection_return(struct connection *c);

/* Sends a command, failing over and retrying for limit_ms. On SYNAXIS_OK *reply is no error, and is valid until the
 * connection is used again or returned. */
enum synaxis_status connection_request(struct connection *c, enum request_kind kind, uint64_t limit_ms,
                                       const slice_t *argv, uint32_t argc, slice_t *reply);

/* These are the steps of connection_request before and after resp_call, for code that uses c->resp itself. */
void connection_prepare(struct connection *c, enum request_kind kind, uint64_t limit_ms);
enum synaxis_status connection_finish(struct connection *c, enum request_kind kind, enum call_status status,
                                      slice_t reply);

/* Moves `resp`, which is c->resp or has taken it over, to the leader for c->route. Returns false, and leaves it as it
 * is, if no leader is known or can be reached within limit_ms. */
bool connection_follow_leader(struct connection *c, struct resp_client *resp, uint64_t limit_ms);

/* Records why a request has failed, and returns its status. `error` is its error reply, or empty if it has none. */
enum synaxis_status connection_explain(const struct connection *c, enum request_kind kind, slice_t error);

/* Sends a command whose reply is not needed through any connection, within the client's timeout. */
enum synaxis_status client_request(struct synaxis *client, enum request_kind kind, const slice_t *argv, uint32_t argc);

/* Does the same with wait_ms more time, and returns the reply as reply_return does. */
enum synaxis_status client_query(struct synaxis *client, enum request_kind kind, uint64_t wait_ms, const slice_t *argv,
                                 uint32_t argc, struct synaxis_reply **reply);

/* Sends a SET or DEL of one key, which takes effect at most once (guarded_write.c). */
enum synaxis_status client_write_key(struct synaxis *client, const struct words *w);

/* Parses a complete reply into one allocation, which the caller frees (command.c). Returns NULL without memory. */
struct synaxis_reply *reply_parse(slice_t bytes);

/* Parses the reply of a command that was executed into *reply, unless `reply` is NULL. */
enum synaxis_status reply_return(slice_t bytes, struct synaxis_reply **reply);

/* Checks an application's command, and returns its arguments (command.c). The caller always frees *argv. */
enum synaxis_status statement_read(const struct synaxis_statement *s, slice_t **argv);

/* Returns SYNAXIS_INVALID if the payload or an option cannot be sent (publish.c). */
enum synaxis_status publish_check(slice_t payload, const struct synaxis_publish_options *o);

/* Appends the option FENCE if `lock` is not NULL (lock.c). Returns SYNAXIS_LOCK_LOST if the lock may be lost. */
enum synaxis_status lock_add_fence(struct words *w, struct synaxis_lock *lock);

/* What `synaxis queue work` needs beyond synaxis_work_options. A limit of UINT64_MAX means none. */
struct worker_extras {
    uint64_t count;   /* The worker stops after this many deliveries. */
    uint64_t idle_ms; /* It stops when it has had no message for this long, with an error if the cluster is down. */
    /* If not NULL, this receives the handler's argument after a failure that the worker outlasts, on any thread. */
    void (*on_failure)(void *arg);
};

/* Implements synaxis_queue_work (worker.c). */
enum synaxis_status worker_run(struct synaxis *client, const char *topic, synaxis_handler *handler, void *arg,
                               const struct synaxis_work_options *options, const struct worker_extras *extras);

/* Stops the worker from within a handler, whose SYNAXIS_RETRY then does not count as a failed delivery. */
void worker_give_up(struct synaxis_message *message);

#endif
