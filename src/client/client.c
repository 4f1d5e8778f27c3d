/* Implements clients and their pools of connections, and turns the result of a call into a status (client.h). Failover
 * and retries are in cli/resp_client.c, which the command line uses too. */
#include "client/client.h"

#include "client/node_url.h"
#include "client/process.h"
#include "tls/tls_context.h"
#include "utils/database.h"
#include "utils/limits.h"
#include "utils/mutant.h"

#include <openssl/ssl.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { DEFAULT_PORT = 7379, DEFAULT_TIMEOUT_MS = 30000, TIMEOUT_MS_MAX = 100000, SHOWN_BYTES_MAX = 500 };
_Static_assert((int)TIMEOUT_MS_MAX < (int)LIMIT_IDEM_MS, "a retry must arrive while the server remembers its ID");

/* --- Failures */

static _Thread_local struct failure failure;

struct failure *client_failure(void)
{
    return &failure;
}

const char *synaxis_error(void)
{
    return failure.text;
}

const char *synaxis_error_code(void)
{
    return failure.code;
}

const char *synaxis_version(void)
{
    return SYNAXIS_VERSION;
}

enum synaxis_status client_fail(enum synaxis_status status, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(failure.text, sizeof failure.text, format, arguments);
    va_end(arguments);
    failure.code[0] = '\0';
    return status;
}

enum synaxis_status client_out_of_memory(void)
{
    return client_fail(SYNAXIS_NO_RESOURCES, "out of memory");
}

enum synaxis_status client_bad_reply(const char *command)
{
    return client_fail(SYNAXIS_UNKNOWN, "the reply to %s cannot be read: is this a Synaxis node?", command);
}

enum synaxis_status client_partly_done(void)
{
    struct failure cause = failure;
    client_fail(SYNAXIS_UNKNOWN, "part of the request may have been executed: %s", cause.text);
    memcpy(failure.code, cause.code, sizeof failure.code);
    return SYNAXIS_UNKNOWN;
}

bool client_failed_with(const char *code)
{
    return strcmp(failure.code, code) == 0;
}

/* Records an error reply, with `preface` before its text. */
static enum synaxis_status fail_with_reply(enum synaxis_status status, const char *preface, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value error;
    slice_t code = resp_error_word(reply), text = resp_next(&r, &error) ? error.str : code;
    client_fail(status, "%s%.*s", preface, (int)(text.len < SHOWN_BYTES_MAX ? text.len : SHOWN_BYTES_MAX),
                (const char *)text.ptr);
    snprintf(failure.code, sizeof failure.code, "%.*s", code.len < sizeof failure.code ? (int)code.len : 0,
             (const char *)code.ptr);
    return status;
}

static enum synaxis_status status_of_error(slice_t reply)
{
    static const struct {
        const char *code;
        enum synaxis_status status;
    } table[] = {
        {"LOCKED", SYNAXIS_LOCKED},    {"TIMEOUT", SYNAXIS_LOCKED}, {"STALE", SYNAXIS_LOCK_LOST},
        {"FENCED", SYNAXIS_LOCK_LOST}, {"NOAUTH", SYNAXIS_DENIED},  {"WRONGPASS", SYNAXIS_DENIED},
        {"NOPERM", SYNAXIS_DENIED},
    };
    for (size_t i = 0; i < sizeof table / sizeof *table; i++) {
        if (slice_ieq(resp_error_word(reply), table[i].code)) {
            return table[i].status;
        }
    }
    return SYNAXIS_REFUSED;
}

enum synaxis_status connection_explain(const struct connection *c, enum request_kind kind, slice_t error)
{
    const struct resp_client *resp = &c->resp;
    static const char UNKNOWN[] = "the request may or may not have been executed: ";
    slice_t last = error.len > 0 ? error : buf_slice(&resp->refusal);
    /* The refusal of a retry does not show that an earlier attempt had no effect. */
    if (resp->maybe_executed && kind != REQUEST_READ) {
        return error.len > 0 ? fail_with_reply(SYNAXIS_UNKNOWN, UNKNOWN, error)
                             : client_fail(SYNAXIS_UNKNOWN, "%s%s", UNKNOWN, resp->why);
    }
    if (error.len == 0 && !resp->has_replied && channel_is_tls_refusal(resp->why)) {
        return client_fail(SYNAXIS_DENIED, "%s", resp->why);
    }
    if (last.len > 0) {
        bool is_temporary = error.len == 0 || resp_client_would_retry(resp, error);
        return fail_with_reply(is_temporary ? SYNAXIS_UNAVAILABLE : status_of_error(error), "", last);
    }
    return client_fail(SYNAXIS_UNAVAILABLE, "no node answered in time (%u tried; the last: %s)", resp->n_endpoints,
                       resp->why);
}

/* --- Connections */

uint64_t time_until(uint64_t deadline_ms)
{
    uint64_t now = now_ms();
    return deadline_ms > now ? deadline_ms - now : 0;
}

bool pause_before_retry(uint64_t deadline_ms)
{
    enum { PAUSE_MS = 20 };
    bool has_time = time_until(deadline_ms) > PAUSE_MS;
    poll(NULL, 0, has_time ? PAUSE_MS : 0);
    return has_time;
}

static void connection_free(struct connection *c)
{
    resp_client_fini(&c->resp);
    free(c);
}

struct connection *connection_take(struct synaxis *client)
{
    pthread_mutex_lock(&client->mutex);
    struct connection *c = client->n_idle > 0 ? client->idle[--client->n_idle] : NULL;
    pthread_mutex_unlock(&client->mutex);
    if (c == NULL && (c = calloc(1, sizeof *c)) != NULL) {
        c->client = client;
        resp_client_init(&c->resp, client->endpoints, client->n_endpoints, client->login);
        c->resp.persistent = true;
    }
    return c;
}

void connection_return(struct connection *c)
{
    if (c == NULL) {
        return;
    }
    struct synaxis *client = c->client;
    c->resp.stop = NULL;
    c->route = (struct route){0};
    c->is_unused = true;
    resp_client_trim(&c->resp);
    pthread_mutex_lock(&client->mutex);
    bool kept = client->n_idle < CLIENT_IDLE_MAX;
    if (kept) {
        client->idle[client->n_idle++] = c;
    }
    pthread_mutex_unlock(&client->mutex);
    if (!kept) {
        connection_free(c);
    }
}

/* Removes a spare socket to that address from the pool. The caller holds the mutex. */
static bool take_spare(struct synaxis *client, uint32_t address, struct channel *wire)
{
    for (uint32_t i = client->n_spares; i-- > 0;) {
        if (client->spares[i].address == address) {
            *wire = client->spares[i].wire;
            client->spares[i] = client->spares[--client->n_spares];
            return true;
        }
    }
    return false;
}

/* Stops using a node as a leader. The caller holds the mutex. */
static void avoid_node(struct synaxis *client, uint32_t address)
{
    routes_avoid(&client->routes, address);
    for (struct channel wire; take_spare(client, address, &wire);) {
        channel_close(&wire);
    }
}

/* If the connection has failed over, and is the first to leave the client's node, the others follow it. */
static void share_failover(struct connection *c, struct resp_client *resp)
{
    struct synaxis *client = c->client;
    pthread_mutex_lock(&client->mutex);
    resp->has_replied = client->has_replied |= resp->has_replied;
    if (resp->at != c->taken_at) {
        avoid_node(client, c->taken_at);
        client->preferred = client->preferred == c->taken_at ? resp->at : client->preferred;
    }
    pthread_mutex_unlock(&client->mutex);
    c->taken_at = resp->at;
}

/* Gives `resp` another socket, which may be closed. Its old one is kept only if its user has sent nothing on it,
 * because a node renews the memberships of a consumer's connection for as long as that is open. */
static void replace_socket(struct connection *c, struct resp_client *resp, uint32_t address, struct channel wire)
{
    struct synaxis *client = c->client;
    pthread_mutex_lock(&client->mutex);
    if (c->is_unused && resp->wire.fd >= 0 && client->n_spares < CLIENT_IDLE_MAX &&
        now_ms() >= client->routes.avoided_until_ms[resp->at]) {
        client->spares[client->n_spares++] = (struct spare_socket){resp->wire, resp->at};
        resp->wire = (struct channel){.fd = -1};
    }
    pthread_mutex_unlock(&client->mutex);
    resp_client_close(resp);
    resp->wire = wire;
    resp->at = c->taken_at = address;
}

/* Connects to one address of `model` and logs in. On failure, the result is closed. */
static struct channel open_socket(const struct resp_client *model, uint32_t address, uint64_t limit_ms)
{
    struct resp_client single;
    slice_t refusal;
    resp_client_init(&single, &model->endpoints[address], 1, model->login);
    single.stop = model->stop;
    resp_pipeline(&single, now_ms() + limit_ms, SLICE_NONE, 0, NULL, NULL, &refusal);
    struct channel wire = single.wire;
    single.wire = (struct channel){.fd = -1};
    resp_client_fini(&single);
    return wire;
}

bool connection_follow_leader(struct connection *c, struct resp_client *resp, uint64_t limit_ms)
{
    struct synaxis *client = c->client;
    struct channel wire = {.fd = -1};
    uint32_t leader = resp->at;
    share_failover(c, resp);
    pthread_mutex_lock(&client->mutex);
    bool known = routes_find_leader(client, c->route, &leader);
    bool connects = leader != resp->at && !take_spare(client, leader, &wire);
    pthread_mutex_unlock(&client->mutex);
    if (connects && (wire = open_socket(resp, leader, limit_ms < ROUTE_PROBE_MS ? limit_ms : ROUTE_PROBE_MS)).fd < 0) {
        pthread_mutex_lock(&client->mutex);
        avoid_node(client, leader);
        pthread_mutex_unlock(&client->mutex);
        return false;
    }
    if (leader != resp->at) {
        replace_socket(c, resp, leader, wire);
    }
    return known;
}

/* Moves the connection to the node that the client uses now, so that one failover serves all connections. */
static void follow_client(struct connection *c)
{
    struct channel wire = {.fd = -1};
    pthread_mutex_lock(&c->client->mutex);
    uint32_t address = c->client->preferred;
    if (address != c->resp.at) {
        take_spare(c->client, address, &wire);
    }
    pthread_mutex_unlock(&c->client->mutex);
    if (address != c->resp.at) {
        replace_socket(c, &c->resp, address, wire);
    }
}

void connection_prepare(struct connection *c, enum request_kind kind, uint64_t limit_ms)
{
    if (!connection_follow_leader(c, &c->resp, limit_ms / 2)) {
        follow_client(c);
    }
    /* On a connection that the node has closed while it was idle, a request would have an unknown outcome. */
    struct pollfd p = {.fd = c->resp.wire.fd, .events = POLLIN};
    if (p.fd >= 0 && poll(&p, 1, 0) > 0) {
        resp_client_close(&c->resp);
    }
    c->is_unused = false;
    c->resp.at_most_once = kind == REQUEST_ONCE && !MUTANT("CLIENT_REPEAT");
}

enum synaxis_status connection_request(struct connection *c, enum request_kind kind, uint64_t limit_ms,
                                       const slice_t *argv, uint32_t argc, slice_t *reply)
{
    for (uint32_t i = 0; i < argc; i++) {
        if (argv[i].len > LIMIT_LARGE_BYTES) {
            return client_fail(SYNAXIS_INVALID, "an argument has %zu bytes, and the limit is %d", argv[i].len,
                               LIMIT_LARGE_BYTES);
        }
    }
    c->resp.maybe_executed = false;
    if (resp_client_is_stopped(&c->resp)) {
        return client_fail(SYNAXIS_STOPPED, "the stop flag was set");
    }
    uint64_t deadline_ms = now_ms() + limit_ms;
    route_of_command(argv, argc, &c->route);
    connection_prepare(c, kind, limit_ms);
    enum call_status status = resp_call(&c->resp, deadline_ms, argv, argc, reply);
    return connection_finish(c, kind, status, *reply);
}

enum synaxis_status connection_finish(struct connection *c, enum request_kind kind, enum call_status status,
                                      slice_t reply)
{
    share_failover(c, &c->resp);
    if (status == CALL_OK && !resp_is_error(reply)) {
        return SYNAXIS_OK;
    }
    if (status != CALL_OK && resp_client_is_stopped(&c->resp)) {
        return client_fail(SYNAXIS_STOPPED, "the stop flag was set");
    }
    return connection_explain(c, kind, status == CALL_OK ? reply : SLICE_NONE);
}

enum synaxis_status client_request(struct synaxis *client, enum request_kind kind, const slice_t *argv, uint32_t argc)
{
    return client_query(client, kind, 0, argv, argc, NULL);
}

enum synaxis_status client_query(struct synaxis *client, enum request_kind kind, uint64_t wait_ms, const slice_t *argv,
                                 uint32_t argc, struct synaxis_reply **reply)
{
    slice_t bytes = SLICE_NONE;
    struct connection *c = connection_take(client);
    enum synaxis_status status = c != NULL
                                     ? connection_request(c, kind, client->timeout_ms + wait_ms, argv, argc, &bytes)
                                     : client_out_of_memory();
    status = status == SYNAXIS_OK ? reply_return(bytes, reply) : status;
    connection_return(c);
    return status;
}

/* --- Clients */

bool client_is_inherited(const struct synaxis *client)
{
    return client->process != process_identity();
}

enum synaxis_status client_check(const struct synaxis *client, const char *name, const char *what)
{
    if (client == NULL || name == NULL) {
        return client_fail(SYNAXIS_INVALID, "the %s is NULL", client == NULL ? "client" : what);
    }
    if (client_is_inherited(client)) {
        return client_fail(SYNAXIS_INVALID, "the client was created before a fork: connect again in this process");
    }
    return SYNAXIS_OK;
}

/* Returns `given`, or else the environment variable unless that is empty. */
static const char *or_variable(const char *given, const char *name)
{
    const char *value = secure_getenv(name);
    return given != NULL ? given : value != NULL && value[0] != '\0' ? value : NULL;
}

static enum synaxis_status configure_tls(struct synaxis *client, const char *nodes, const struct synaxis_options *o)
{
    struct tls_files files = {.ca = or_variable(o->tls_ca, "SYNAXIS_TLS_CA"),
                              .server_name = or_variable(o->tls_server_name, "SYNAXIS_TLS_SERVER_NAME"),
                              .cert = o->tls_cert,
                              .key = o->tls_key != NULL ? o->tls_key : o->tls_cert};
    if (o->tls_key != NULL && o->tls_cert == NULL) {
        return client_fail(SYNAXIS_INVALID, "tls_key needs tls_cert");
    }
    enum synaxis_status status = SYNAXIS_OK;
    if (o->tls || files.ca != NULL || files.cert != NULL || files.server_name != NULL ||
        strcasestr(nodes, "rediss://") != NULL) {
        struct buf error = {0};
        OPENSSL_init_ssl(OPENSSL_INIT_NO_ATEXIT, NULL); /* A survey may still run when the program exits. */
        client->tls = tls_context_new(TLS_ROLE_DIAL, &files, &error);
        if (client->tls == NULL) {
            status = client_fail(SYNAXIS_INVALID, "%.*s", (int)error.len, (const char *)error.ptr);
        }
        buf_fini(&error);
    }
    for (uint32_t i = 0; i < client->n_endpoints; i++) {
        client->endpoints[i].separate_tls = true;
        client->endpoints[i].tls = client->tls;
    }
    return status;
}

static bool copy_login(struct synaxis *client, const char *user, const char *password)
{
    return (user == NULL || (client->login.user = strdup(user)) != NULL) &&
           (password == NULL || (client->login.password = strdup(password)) != NULL);
}

static enum synaxis_status configure(struct synaxis *client, const char *nodes, const struct synaxis_options *o,
                                     struct url_login *url)
{
    char why[300];
    if (nodes == NULL) {
        return client_fail(SYNAXIS_INVALID, "no nodes are given, and SYNAXIS_NODES is not set");
    }
    /* It would be taken for part of a host name, which nobody might notice until a failover needs that node. */
    if (strpbrk(nodes, " \t\r\n") != NULL) {
        return client_fail(SYNAXIS_INVALID, "the addresses contain white space: separate them with commas alone");
    }
    for (const char *p = o->client_name; p != NULL && *p != '\0'; p++) {
        if (*p <= ' ' || *p > '~') {
            return client_fail(SYNAXIS_INVALID, "client_name must be printable ASCII without spaces");
        }
    }
    if (o->client_name != NULL && (client->login.name = strdup(o->client_name)) == NULL) {
        return client_out_of_memory();
    }
    client->n_endpoints = node_url_parse(nodes, DEFAULT_PORT, client->endpoints, url, why, sizeof why);
    if (client->n_endpoints == 0) {
        return client_fail(SYNAXIS_INVALID, "%s", why);
    }
    if (o->timeout_ms > TIMEOUT_MS_MAX || o->database >= DATABASES) {
        return client_fail(SYNAXIS_INVALID, "timeout_ms is at most %d, and database at most %d", TIMEOUT_MS_MAX,
                           DATABASES - 1);
    }
    client->timeout_ms = o->timeout_ms != 0 ? o->timeout_ms : DEFAULT_TIMEOUT_MS;
    client->login.database = o->database;
    client->login.on_tls_refusal = o->on_tls_refusal;
    for (uint32_t i = 0; i < client->n_endpoints; i++) {
        uint32_t named = client->endpoints[i].database;
        if (named != 0 && client->login.database != 0 && named != client->login.database) {
            return client_fail(SYNAXIS_INVALID, "the addresses and options name different databases");
        }
        client->login.database = named != 0 ? named : client->login.database;
    }
    const char *user = or_variable(o->user != NULL ? o->user : url->user, "SYNAXIS_USER"),
               *password = or_variable(o->password != NULL ? o->password : url->password, "SYNAXIS_PASSWORD");
    /* A user without a password still has to log in, or the commands would run as the default user. */
    password = password == NULL && user != NULL ? "" : password;
    return copy_login(client, user, password) ? configure_tls(client, nodes, o) : client_out_of_memory();
}

static struct synaxis *client_new(void)
{
    struct synaxis *client = calloc(1, sizeof *client);
    if (client != NULL) {
        client->process = process_identity();
        client->references = 1;
        client->routes.survey_at_ms = now_ms() + ROUTE_FIRST_SURVEY_MS;
        pthread_mutex_init(&client->mutex, NULL);
        pthread_cond_init(&client->load_ended, NULL);
        list_init(&client->fill_calls);
    }
    return client;
}

struct synaxis *client_like(const struct resp_client *model, uint64_t timeout_ms)
{
    struct synaxis *client = client_new();
    if (client == NULL || !copy_login(client, model->login.user, model->login.password)) {
        synaxis_close(client);
        return NULL;
    }
    memcpy(client->endpoints, model->endpoints, sizeof client->endpoints);
    client->n_endpoints = model->n_endpoints;
    client->preferred = model->at;
    client->has_replied = model->has_replied;
    client->login.database = model->login.database;
    client->login.reload_password = model->login.reload_password;
    client->login.on_tls_refusal = model->login.on_tls_refusal;
    client->timeout_ms = timeout_ms;
    return client;
}

enum synaxis_status synaxis_connect(const char *nodes, const struct synaxis_options *options, struct synaxis **client)
{
    if (client == NULL) {
        return client_fail(SYNAXIS_INVALID, "the pointer for the client is NULL");
    }
    *client = NULL;
    struct synaxis *made = client_new();
    if (made == NULL) {
        return client_out_of_memory();
    }
    struct url_login url = {0};
    enum synaxis_status status = configure(made, or_variable(nodes, "SYNAXIS_NODES"),
                                           options != NULL ? options : &(struct synaxis_options){0}, &url);
    url_login_fini(&url);
    if (status == SYNAXIS_OK) { /* Unlike PING, HELLO needs no permission. */
        status = client_request(made, REQUEST_READ, &SLICE_LIT("HELLO"), 1);
    }
    if (status != SYNAXIS_OK) {
        synaxis_close(made);
        return status;
    }
    *client = made;
    return SYNAXIS_OK;
}

void client_retain(struct synaxis *client)
{
    pthread_mutex_lock(&client->mutex);
    client->references++;
    pthread_mutex_unlock(&client->mutex);
}

void synaxis_close(struct synaxis *client)
{
    /* After a fork, the mutex may be held for ever, and closing a TLS connection would end it for the parent too. */
    if (client == NULL || client_is_inherited(client)) {
        return;
    }
    pthread_mutex_lock(&client->mutex);
    bool last = --client->references == 0;
    pthread_mutex_unlock(&client->mutex);
    if (!last) {
        return;
    }
    routes_fini(&client->routes);
    while (client->n_spares > 0) {
        channel_close(&client->spares[--client->n_spares].wire);
    }
    while (client->n_idle > 0) {
        connection_free(client->idle[--client->n_idle]);
    }
    if (client->login.password != NULL) {
        explicit_bzero((char *)client->login.password, strlen(client->login.password));
    }
    free((char *)client->login.password);
    free((char *)client->login.user);
    free((char *)client->login.name);
    tls_context_release(client->tls);
    pthread_cond_destroy(&client->load_ended);
    pthread_mutex_destroy(&client->mutex);
    free(client);
}
