/* Addresses, one question, and the words for a refusal.
 *
 * Not here: sockets (resp_client.c). An error is told in three parts: what happened, why (the server's sentence), what to do (the
 * table of utils/errors.h). Bytes of a server reach a terminal only escaped. */
#include "cli/cli_ask.h"

#include "cli/cli.h"
#include "cli/cli_output.h"
#include "cli/connection/cluster_dir.h"
#include "client/dial.h"
#include "client/node_url.h"
#include "client/system.h"
#include "communication/resp.h"
#include "communication/resp_values.h"
#include "utils/errors.h"
#include "utils/limits.h"

#include <inttypes.h>
#include <stdlib.h>

#define DEFAULT_NODES "127.0.0.1:7379,127.0.0.1:7389,127.0.0.1:7399"
enum { DEFAULT_PORT = 7379, RETRY_PAUSE_MS = 200 };

/* The login in the addresses that cli_endpoints has read. */
static struct url_login url;

const char *cli_server_setting(const char *name)
{
    char prefixed[64];
    snprintf(prefixed, sizeof prefixed, "SYNAXIS_%s", name);
    const char *places[] = {getenv(prefixed), getenv(name)};
    for (size_t i = 0; i < sizeof places / sizeof *places; i++) {
        if (places[i] != NULL && places[i][0] != '\0' && strstr(places[i], "://") == NULL) {
            return places[i];
        }
    }
    return cluster_dir_setting(name) != NULL ? cluster_dir_setting(name) : cli_config_setting(name);
}

void cli_own_address(const char *port, char *out, size_t size)
{
    const char *host = cli_server_setting("NODE_HOST");
    bool any = host == NULL || strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0;
    snprintf(out, size, "%s:%s", any ? "127.0.0.1" : host, port);
}

/* An empty variable is not set. */
static const char *variable(const char *name)
{
    const char *value = getenv(name);
    return value != NULL && value[0] != '\0' ? value : NULL;
}

int cli_endpoints(struct cli *c, struct endpoint *out, uint32_t *n)
{
    const char *text = c->opt.nodes != NULL ? c->opt.nodes : variable("SYNAXIS_NODES");
    if (!c->has_read_nodes && cluster_dir_select(c, text) != CLI_OK) {
        return CLI_USAGE;
    }
    text = text != NULL ? text : cluster_dir_nodes();
    if (text == NULL) {
        cli_config_read();
    }
    const char *port = cli_server_setting("RESP_PORT");
    char own[300], why[300];
    if (text == NULL && port != NULL) {
        cli_own_address(port, own, sizeof own);
        text = own;
    }
    long own_port = port != NULL ? strtol(port, NULL, 10) : 0;
    uint16_t default_port = own_port > 0 && own_port <= UINT16_MAX ? (uint16_t)own_port : DEFAULT_PORT;
    struct url_login login = {0};
    *n = node_url_parse(text != NULL ? text : DEFAULT_NODES, default_port, out, &login, why, sizeof why);
    if (!c->has_read_nodes) { /* The command's earlier clients borrow the first copy. */
        url_login_fini(&url);
        url = login;
    } else {
        url_login_fini(&login);
    }
    if (*n == 0) {
        fprintf(c->err, "synaxis: --nodes: %s\n", why);
        return CLI_USAGE;
    }
    out[0].own = text == own;
    if (!c->opt.timeout_given) { /* The resolver needs all of the default timeout to give up on its first name server. */
        dial_await_name(out, *n, 0, now_ms() + c->opt.timeout_ms, NULL);
    }
    int code = c->has_read_nodes ? CLI_OK : cli_tls(c, text != NULL ? text : "", false); /* A pipe can be read only once. */
    c->has_read_nodes = code == CLI_OK;
    return code;
}

/* Returns true for the subcommands that may connect to a node that has reached MAXCLIENTS. */
static bool administers(const struct cli *c)
{
    static const char *const PREFIXES[] = {"status", "cluster ", "user ", "backup", "switch", "promote"};
    bool found = false;
    for (size_t i = 0; i < sizeof PREFIXES / sizeof *PREFIXES; i++) {
        found |= strncmp(c->command->path, PREFIXES[i], strlen(PREFIXES[i])) == 0;
    }
    return found;
}

/* The server's own password is for the server's own address, as in a container, and that of a cluster's directory for its nodes. */
struct resp_login cli_login(const struct cli *c)
{
    const char *given = c->opt.password != NULL ? c->opt.password : url.password != NULL ? url.password : variable("SYNAXIS_PASSWORD");
    bool own = cluster_dir_nodes() != NULL || (c->opt.nodes == NULL && variable("SYNAXIS_NODES") == NULL);
    struct resp_login login = {.user = c->opt.user != NULL ? c->opt.user : url.user != NULL ? url.user : variable("SYNAXIS_USER"),
                               .password = given,
                               .name = administers(c) ? ADMIN_CLIENT_NAME : NULL,
                               .database = c->opt.database == CLI_UNSET ? UINT32_MAX : (uint32_t)c->opt.database,
                               .on_tls_refusal = cli_warn_of_tls_refusal};
    if (given == NULL && own) {
        cli_use_server_password(&login);
    }
    /* Without a login, the command would run with the rights of user default. */
    login.password = login.password == NULL && login.user != NULL ? "" : login.password;
    return login;
}

int cli_client(struct cli *c, struct resp_client *client)
{
    struct endpoint endpoints[ENDPOINTS_MAX];
    uint32_t n;
    int code = cli_endpoints(c, endpoints, &n);
    if (code == CLI_OK) {
        resp_client_init(client, endpoints, n, cli_login(c));
        /* A node that is cut off executes an abandoned command if it rejoins soon. Commands for which that is harmless clear this flag. */
        client->stays = true;
    }
    return code;
}

static int code_of(enum error_word e)
{
    switch (e) {
    case ERROR_LOADING:
    case ERROR_UNCERTAIN:
    case ERROR_NOQUORUM:
    case ERROR_NOREPLICAS:
    case ERROR_SEALED:
        return CLI_NO_QUORUM;
    case ERROR_LOCKED:
    case ERROR_TIMEOUT:
    case ERROR_DEADLOCK:
    case ERROR_UNBLOCKED:
        return CLI_NOT_ACQUIRED;
    default:
        return CLI_FAILED;
    }
}

/* Returns advice in terms of the command line for an error whose own advice is meant for other clients, or NULL. */
static const char *command_line_advice(slice_t error)
{
    static const struct {
        const char *prefix, *advice;
    } table[] = {
        {"NOAUTH ", "Log in with --password and --user, or with SYNAXIS_PASSWORD and SYNAXIS_USER."},
        {"ERR max number of clients", "The node has reached MAXCLIENTS. An administrator can still run synaxis status, and CLIENT LIST and CLIENT KILL with redis-cli."},
        {"ERR this port speaks TLS", "Add --tls, or --cacert with the certificate of the server's authority."},
        {"ERR unknown command ", "The node's release may be too old for this command; synaxis status shows the versions."},
    };
    for (size_t i = 0; i < sizeof table / sizeof *table; i++) {
        size_t len = strlen(table[i].prefix);
        if (error.len >= len && memcmp(error.ptr, table[i].prefix, len) == 0) {
            return table[i].advice;
        }
    }
    return NULL;
}

int cli_refused(struct cli *c, slice_t error_reply)
{
    struct resp_value v = resp_first_value(error_reply);
    enum error_word e;
    if (v.type != RT_ERROR) {
        fprintf(c->err, "synaxis: %s: the answer cannot be read: is this a Synaxis node of the same version?\n", c->command->path);
        return CLI_FAILED;
    }
    fprintf(c->err, "synaxis: %s: ", c->command->path);
    output_text(c->err, v.str);
    fputc('\n', c->err);
    if (!error_find(v.str, &e)) {
        return CLI_FAILED;
    }
    const char *advice = command_line_advice(v.str);
    if (advice != NULL || e != ERROR_ERR) {
        fprintf(c->err, "  %s\n", advice != NULL ? advice : error_table[e].todo);
    }
    return code_of(e);
}

int cli_no_answer(struct cli *c, const struct resp_client *client, enum call_status status, uint64_t waited_ms)
{
    if (client->refusal.len > 0) {
        int code = cli_refused(c, buf_slice(&client->refusal));
        if (client->was_asked) {
            fprintf(c->err, "  It was tried again for %" PRIu64 " ms. The last try had no answer, so it may have been done all the same.\n", waited_ms);
        }
        return code;
    }
    if (status == CALL_TIMEOUT) {
        fprintf(c->err,
                "synaxis: %s: %s\n  The node was silent for %" PRIu64 " ms, so it may have been done or not. See synaxis status, or wait longer"
                " with --timeout.\n",
                c->command->path, client->why, waited_ms);
        return CLI_TIMEOUT;
    }
    if (client->at_most_once && client->maybe_executed) {
        fprintf(c->err, "synaxis: %s: %s\n  The reply was lost, so it may have been done or not. Check before you repeat it.\n", c->command->path, client->why);
        return CLI_NO_QUORUM;
    }
    fprintf(c->err, "synaxis: %s: no node could be reached (%u tried; the last: %s)\n", c->command->path, client->n_endpoints,
            client->why);
    if (strstr(client->why, ": TLS: ") != NULL) {
        fprintf(c->err, "  Check --tls, --cacert (the server's authority), --tls-server-name, and --cert with --cert-key (a client certificate).\n");
        return CLI_NO_QUORUM;
    }
    fprintf(c->err, "  Start a cluster (./run, or synaxis server), or name its addresses with --nodes or SYNAXIS_NODES.\n");
    return CLI_NO_QUORUM;
}

int cli_ask(struct cli *c, struct resp_client *client, const struct words *w, uint64_t extra_ms, slice_t *reply)
{
    uint64_t wait_ms = c->opt.timeout_ms + extra_ms;
    client->at_most_once = command_is_unrepeatable(w->v[0]);
    enum call_status status = extra_ms > 0 ? resp_call_waiting(client, wait_ms, w->v, w->n, reply)
                                           : resp_call(client, now_ms() + wait_ms, w->v, w->n, reply);
    if (status != CALL_OK) {
        return cli_no_answer(c, client, status, wait_ms);
    }
    return resp_error_word(*reply).len > 0 ? cli_refused(c, *reply) : CLI_OK;
}

static void say_trouble(struct cli *c, const struct resp_client *client, enum call_status status, slice_t reply)
{
    fprintf(c->err, "synaxis: %s: ", c->command->path);
    output_text(c->err, status == CALL_OK ? slice_of(reply.ptr + 1, reply.len - 3) : slice_str(client->why));
    fputs("; trying on\n", c->err);
    fflush(c->err);
}

int cli_ask_allowing(struct cli *c, struct resp_client *client, const char *expected, const slice_t *argv, uint32_t argc, uint64_t extra_ms,
                     uint64_t until_ms, slice_t *reply)
{
    uint64_t wait_ms = c->opt.timeout_ms + extra_ms;
    client->at_most_once = command_is_unrepeatable(argv[0]);
    for (bool told = c->opt.quiet;; told = true) {
        enum call_status status = resp_call_waiting(client, wait_ms, argv, argc, reply);
        bool again = status != CALL_OK || resp_worth_retrying(*reply), stopped = client->stop != NULL && *client->stop != 0;
        /* A command that has begun its work keeps trying, because the node's certificate may be renewed. */
        bool refused = status == CALL_UNREACHABLE && !client->has_replied && channel_is_tls_refusal(client->why);
        if (again && !stopped && !refused && now_ms() < until_ms) {
            if (!told) {
                say_trouble(c, client, status, *reply);
            }
            sleep_ms(RETRY_PAUSE_MS); /* a signal ends it */
            continue;
        }
        if (status != CALL_OK) {
            return stopped ? CLI_STOPPED : cli_no_answer(c, client, status, wait_ms);
        }
        slice_t word = resp_error_word(*reply);
        return word.len > 0 && !slice_eq(word, slice_str(expected)) ? cli_refused(c, *reply) : CLI_OK;
    }
}

int cli_ask_on(struct cli *c, struct resp_client *client, const slice_t *argv, uint32_t argc, uint64_t extra_ms, uint64_t until_ms, slice_t *reply)
{
    return cli_ask_allowing(c, client, "", argv, argc, extra_ms, until_ms, reply);
}

int cli_show(struct cli *c, slice_t reply)
{
    c->opt.json ? output_json(c->out, reply) : output_reply(c, reply);
    return CLI_OK;
}
