/* Connection commands: what drivers send before the user's first command, and what redis-cli uses; CLIENT has a file of its own.
 * Replies and error texts are Redis' own. */
#include "nodes/access/accounts.h"
#include "communication/resp_fields.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/connections/hello_routes.h"
#include "nodes/doors/service_api.h"
#include "nodes/doors/sentinel/sentinel.h"
#include "nodes/doors/subscriptions/subscriptions.h"
#include "nodes/doors/transactions/multi.h"

#include "nodes/replicated/commands/service_commands.h"
#include "nodes/replicated/engine/engine.h"
#include "utils/number.h"

/* False: there is an answer, or it is asked again. */
static bool authenticate(struct call *c, slice_t user, slice_t password)
{
    switch (login_try(c->n, c->conn, user, password)) {
    case LOGIN_YES: return true;
    case LOGIN_LATER: c->again = true; return false;
    case LOGIN_UNKNOWN: call_error(c, "LOADING", "%s", admission_unconfirmed_text(c->n)); return false;
    case LOGIN_SCRAPER:
    case LOGIN_NO: break;
    }
    c->later = conn_login_failed(c->n, c->conn, c->slot);
    buf_clear(c->reply);
    buf_append_str(c->reply, "-" WRONG_PASSWORD "\r\n");
    return false;
}

static void handle_auth(struct call *c)
{
    if (c->argc > 3) {
        call_error(c, "ERR", "syntax error");
        return;
    }
    if (c->argc == 2 && access_is_open(c->n)) {
        call_error(c, "ERR", "AUTH <password> called without any password configured for the default user. Are you sure your "
                             "configuration is correct?");
        return;
    }
    slice_t user = c->argc == 3 ? c->argv[1] : SLICE_LIT("default");
    if (authenticate(c, user, c->argv[c->argc - 1])) {
        resp_simple(c->reply, "OK");
    }
}

static void handle_ping(struct call *c)
{
    if (c->argc <= 2 && conn_is_subscriber(c->conn) && c->conn->proto < 3) {
        resp_array(c->reply, 2);
        resp_bulk_str(c->reply, "pong");
        resp_bulk(c->reply, c->argc == 2 ? c->argv[1] : SLICE_NONE);
    } else {
        ping_command(&(struct command_context){c->cmd, c->argv, c->argc, .reply = c->reply});
    }
}

static void handle_echo(struct call *c)
{
    echo_command(&(struct command_context){.argv = c->argv, .reply = c->reply});
}

static void handle_quit(struct call *c)
{
    if (c->argc > 1) {
        call_error(c, "ERR", "wrong number of arguments for 'quit' command");
        return;
    }
    resp_simple(c->reply, "OK");
    conn_close(c->n, c->conn);
}

static void handle_reset(struct call *c)
{
    apis_call(conn_reset, c->n, c->conn);
    c->conn->no_evict = c->conn->safe_multi = false;
    subscriptions_end(c->n, c->conn);
    list_remove(&c->conn->monitors);
    multi_state_reset(c->n, c->conn);
    c->conn->proto = 2;
    c->conn->db = 0;
    c->conn->selected = false;
    client_store_name(c->n, c->conn, &c->conn->name, SLICE_NONE);
    conn_log_in_default(c->n, c->conn);
    if (c->conn->mute) {
        client_enable_replies(c);
    }
    resp_simple(c->reply, "RESET");
}

static void hello_reply(struct call *c)
{
    resp_map(c->reply, c->conn->sentinel_only ? 6 : 7);
    resp_field_str(c->reply, "server", "redis");
    resp_field_str(c->reply, "version", REDIS_VERSION);
    resp_bulk_str(c->reply, "proto");
    resp_int(c->reply, c->conn->proto);
    resp_field_u64(c->reply, "id", c->conn->id);
    resp_field_str(c->reply, "mode", c->conn->sentinel_only ? "sentinel" : "standalone");
    if (!c->conn->sentinel_only) {
        resp_field_str(c->reply, "role", sentinel_is_master(c->n) ? "master" : "replica");
    }
    resp_bulk_str(c->reply, "modules");
    resp_array(c->reply, 0);
}

static void handle_hello(struct call *c)
{
    int proto = c->conn->proto;
    uint32_t i = 1;
    if (c->argc > 1) {
        if (slice_eq(c->argv[1], SLICE_LIT("2")) || slice_eq(c->argv[1], SLICE_LIT("3"))) {
            proto = c->argv[1].ptr[0] - '0';
        } else {
            int64_t version;
            bool number = number_parse(c->argv[1], &version);
            call_error(c, number ? "NOPROTO" : "ERR", number ? "unsupported protocol version" : "Protocol version is not an integer or out of range");
            return;
        }
        i = 2;
    }
    const slice_t *login = NULL, *name = NULL;
    bool wants_routes = false, wants_safe_multi = false;
    while (i < c->argc) {
        if (slice_ieq(c->argv[i], "AUTH") && i + 2 < c->argc) {
            login = &c->argv[i + 1];
            i += 3;
        } else if (slice_ieq(c->argv[i], "SETNAME") && i + 1 < c->argc) {
            name = &c->argv[i + 1];
            i += 2;
        } else if (slice_ieq(c->argv[i], "ROUTES") && !c->conn->sentinel_only) {
            wants_routes = true;
            i++;
        } else if (slice_ieq(c->argv[i], "SAFEMULTI")) {
            wants_safe_multi = true;
            i++;
        } else {
            call_error(c, "ERR", "Syntax error in HELLO option '%.*s'", shown_length(c->argv[i]),
                       (const char *)c->argv[i].ptr);
            return;
        }
    }
    if (login != NULL && !authenticate(c, login[0], login[1])) {
        return;
    }
    if (!c->conn->authenticated && !access_is_loaded(c->n)) {
        call_error(c, "LOADING", "%s", admission_unconfirmed_text(c->n));
        return;
    }
    if (!c->conn->authenticated) {
        call_error(c, "NOAUTH", "HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH "
                                "<user> <pass> option can be used to authenticate the client and select the RESP protocol "
                                "version at the same time");
        return;
    }
    if (c->argc > 1 && sentinel_turns_away(c->n, c->conn)) {
        call_error(c, "NOQUORUM", "this node is cut off from its cluster and does not know the master: ask another sentinel");
        return;
    }
    if (name != NULL && !client_try_set_name(c, *name)) {
        return;
    }
    c->conn->proto = proto;
    c->conn->chose_proto |= c->argc > 1;
    c->conn->safe_multi |= wants_safe_multi;
    (wants_routes ? hello_routes_reply : hello_reply)(c);
}

static const struct command ROWS[] = {
    {"PING", -1, CMD_TXN_OK | CMD_FAST | CMD_SUBSCRIBED_OK | CMD_MANY_BYTES, handle_ping, "connection", "Returns PONG, or the message.", "[message]", "0.1.0", FEATURE_ENGINE, NO_NAMES, ping_command, TRAIT_SCRIPTS_ONLY},
    {"ECHO", 2, CMD_TXN_OK | CMD_FAST | CMD_MANY_BYTES, handle_echo, "connection", "Returns the message.", "message", "0.1.0", FEATURE_ENGINE, NO_NAMES, echo_command, TRAIT_SCRIPTS_ONLY},
    {"HELLO", -1, CMD_FAST | CMD_NO_AUTH | CMD_ALONE, handle_hello, "connection", "Selects the protocol version, and optionally authenticates and names the connection. With ROUTES, it returns the Raft groups of the database and those that this node leads.",
     "[protover [AUTH username password] [SETNAME clientname] [ROUTES] [SAFEMULTI]]", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"AUTH", -2, CMD_FAST | CMD_NO_AUTH | CMD_ALONE, handle_auth, "connection", "Authenticates the connection.", "[username] password", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"QUIT", -1, CMD_FAST | CMD_NO_AUTH | CMD_NOT_QUEUED | CMD_SUBSCRIBED_OK, handle_quit, "connection", "Closes the connection.", "", "0.1.0", FEATURE_ENGINE, NO_NAMES},
    {"RESET", 1, CMD_FAST | CMD_NO_AUTH | CMD_ALONE | CMD_NOT_QUEUED | CMD_SUBSCRIBED_OK, handle_reset, "connection", "Resets the connection to its initial state.", "", "0.1.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table cmd_conn_rows = COMMAND_TABLE(ROWS);
