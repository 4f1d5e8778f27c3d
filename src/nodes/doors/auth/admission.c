/* Holds or refuses requests while the node cannot confirm that its access rules are up to date (admission.h).
 *
 * Client libraries pipeline their handshake with the first commands, and some ignore its errors. A connection whose
 * AUTH, HELLO, SELECT or MULTI is refused here must therefore not carry on as another user, in another protocol or
 * database, or outside its transaction. It may repeat the refused command. Any command that would depend on it gets an
 * error and closes the connection, which makes the library connect again and repeat its handshake. */
#include "nodes/doors/auth/admission.h"

#include "nodes/access/accounts.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/transactions/multi.h"
#include "nodes/doors/service_api.h"

/* The bits of conn_admission.unmet. Each stands for connection state that a refused AUTH, HELLO, SELECT or MULTI would
 * have set. */
enum { UNMET_LOGIN = 1, UNMET_PROTOCOL = 2, UNMET_DATABASE = 4, UNMET_MULTI = 8, UNMET_ALL = 15 };

static bool is_command(const struct call *c, const char *name)
{
    return strcmp(c->cmd->name, name) == 0;
}

static bool is_among(slice_t arg, const char *const *names)
{
    while (*names != NULL && !slice_ieq(arg, *names)) {
        names++;
    }
    return *names != NULL;
}

/* Stores the user that an AUTH or HELLO logs in as. Returns false if the command is no login. */
static bool login_user(const struct call *c, slice_t *user)
{
    if (is_command(c, "AUTH")) {
        *user = c->argc == 2 ? SLICE_LIT("default") : c->argv[1];
        return true;
    }
    bool found = false;
    for (uint32_t i = 2; is_command(c, "HELLO") && i + 1 < c->argc; i++) {
        if (slice_ieq(c->argv[i], "AUTH")) {
            found = true;
            *user = c->argv[i + 1];
            i += 2;
        } else if (slice_ieq(c->argv[i], "SETNAME")) {
            i++;
        }
    }
    return found;
}

/* Returns the UNMET bits for the connection state that the command sets. */
static uint8_t state_set_by(const struct call *c)
{
    slice_t user;
    if (is_command(c, "RESET")) {
        return UNMET_ALL;
    }
    if (c->conn->multi) {
        return 0; /* The command is only queued, and a refusal aborts the whole transaction. */
    }
    if (c->conn->safe_multi && is_command(c, "MULTI")) {
        return 0; /* Even a refused MULTI opens a transaction. */
    }
    return (login_user(c, &user) ? UNMET_LOGIN : 0) | (is_command(c, "HELLO") && c->argc > 1 ? UNMET_PROTOCOL : 0) |
           (is_command(c, "SELECT") ? UNMET_DATABASE : 0) |
           (is_command(c, "MULTI") || is_command(c, "DISCARD") ? UNMET_MULTI : 0);
}

/* Status commands describe this node or the connection. They neither read nor change anything that clients store.
 * A subscription to published messages waits for current access rules by itself (keyspace/pubsub/feed.h). */
static bool is_status_command(const struct call *c)
{
    static const char *const commands[] = {
        "PING",        "ECHO",       "HELLO",        "TIME",          "INFO",           "ROLE",     "COMMAND",
        "CLUSTER",     "SELECT",     "MULTI",        "CLUSTER.NODES", "CLUSTER.GROUPS", "SENTINEL", "SUBSCRIBE",
        "UNSUBSCRIBE", "PSUBSCRIBE", "PUNSUBSCRIBE", "SSUBSCRIBE",    "SUNSUBSCRIBE",   NULL};
    static const char *const client_subcommands[] = {"ID", "GETNAME", "SETNAME", "SETINFO", NULL};
    return is_among(slice_str(c->cmd->name), commands) ||
           (is_command(c, "CLIENT") && c->argc > 1 && is_among(c->argv[1], client_subcommands));
}

static bool only_releases_state(const struct call *c)
{
    return is_command(c, "QUIT") || is_command(c, "RESET") || is_command(c, "DISCARD");
}

/* Returns true if a login as `user` depends only on REQUIREPASS. That is a setting of this node, so it can be checked
 * without the cluster. */
static bool logs_in_locally(const struct node *n, slice_t user)
{
    return n->opt.requirepass[0] != '\0' && slice_eq(user, SLICE_LIT("default")) &&
           access_node(n)->default_account->passwords.len == 0 && !access_table_missing(n);
}

/* Returns true if the command may run without current access rules. That includes the status commands, which an
 * operator needs to find out what is wrong. */
static bool needs_no_current_rules(const struct call *c)
{
    const struct conn *conn = c->conn;
    slice_t user;
    if (only_releases_state(c)) {
        return true;
    }
    if (login_user(c, &user)) {
        return logs_in_locally(c->n, user);
    }
    if (!conn->authenticated) {
        return c->n->opt.requirepass[0] != '\0'; /* The reply is NOAUTH whatever the access rules say. */
    }
    return conn->account == access_node(c->n)->default_account && !access_table_missing(c->n) && is_status_command(c);
}

/* Holds the connection's request until the access rules are confirmed. Returns false, without holding it, once it has
 * waited for REQUEST_TIMEOUT. The requests that are pipelined behind it share that deadline, as many as could have
 * waited for a leader together. */
static bool hold(struct node *n, struct conn *c)
{
    struct conn_admission *a = &c->admission;
    uint64_t deadline_ms = busy_extended_ms(n, a->deadline_ms, n->opt.request_timeout_ms);
    uint64_t together = c->kind == DOOR_RESP ? bound_of(n->opt.bounds, BOUND_PIPELINE) : LIMIT_HTTP_PIPELINE;
    if (a->deadline_ms == 0 || a->refused >= together) {
        a->deadline_ms = deadline_ms = n->now_ms + n->opt.request_timeout_ms;
        a->refused = 0;
    }
    access_node(n)->freshness.awaited |= !freshness_is_current(n);
    a->held = n->now_ms < deadline_ms && !n->divergence.found;
    a->refused += !a->held;
    if (a->held) {
        a->wake_ms = deadline_ms;
        doors_wake(n, a->wake_ms);
    }
    return a->held;
}

static void release(struct node *n, struct conn *c)
{
    c->admission.held = c->retry = false;
    conn_clock_data(n, c);
    conn_resume(n, c);
}

const char *admission_problem(const struct node *n)
{
    return freshness_has_lapsed(n) ? ADMISSION_UNCONFIRMED : access_file_is_edited(n) ? ADMISSION_FILE_EDITED : NULL;
}

const char *admission_unconfirmed_text(const struct node *n)
{
    if (freshness_is_current(n) && access_file_is_edited(n)) {
        return ADMISSION_FILE_EDITED;
    }
    if (floor_problem(n) != NULL) {
        return floor_problem(n);
    }
    if (restored_is_dormant(n)) {
        return "this node waits for all members to be restored and started: nothing was done, retry";
    }
    if (n->bootstrap.waiting || n->bootstrap.sealed_seq != 0) {
        return "this node is empty and waits for all members of a new cluster to start, or for an existing cluster to "
               "add it: nothing was done, retry; synaxis status says who is missing";
    }
    return ADMISSION_UNCONFIRMED "; nothing was done, retry or ask another node";
}

static void refuse_unconfirmed(struct call *c)
{
    if (c->n->divergence.found) {
        call_error(c, "NOQUORUM", DIVERGED_TEXT ": nothing was done, retry on another node");
    } else if (members_linked(c->n) < members_quorum(c->n) && floor_problem(c->n) == NULL) {
        buf_clear(c->reply);
        route_no_leader(c->n, c->reply);
    } else {
        call_error(c, "LOADING", "%s", admission_unconfirmed_text(c->n));
    }
}

/* Returns true if the command depends on an earlier AUTH, HELLO, SELECT or MULTI that was refused, and so would run
 * with connection state that its client does not expect. */
static bool depends_on_unmet(const struct call *c)
{
    uint8_t unmet = c->conn->admission.unmet;
    if (state_set_by(c) != 0 || only_releases_state(c)) {
        return is_command(c, "MULTI") && (unmet & ~UNMET_MULTI) != 0;
    }
    return unmet != UNMET_DATABASE || !is_status_command(c);
}

static void refuse_unmet(struct call *c)
{
    uint8_t unmet = c->conn->admission.unmet;
    const char *command = unmet & UNMET_PROTOCOL   ? "HELLO"
                          : unmet & UNMET_LOGIN    ? "AUTH"
                          : unmet & UNMET_DATABASE ? "SELECT"
                                                   : "MULTI";
    call_error(c, "LOADING", "the command was not executed, because this connection's %s was refused: reconnect",
               command);
    conn_close(c->n, c->conn);
}

/* The slow path of admission_allows(). `current` says whether the access rules are confirmed. */
static bool decide(struct call *c, bool current)
{
    struct conn *conn = c->conn;
    if (conn->admission.unmet != 0 && depends_on_unmet(c)) {
        refuse_unmet(c);
        return false;
    }
    if (current || needs_no_current_rules(c)) {
        /* Repeating a refused command clears its UNMET bit. SELECT may still fail, so conn_select() clears that bit on
         * success. */
        uint8_t met = is_command(c, "SELECT") ? 0 : state_set_by(c);
        conn->admission.unmet &= (uint8_t)~met;
        return true;
    }
    /* Only an operator can resolve an edited file, and `synaxis status` must learn the reason before it gives up. */
    bool awaits_operator = is_status_command(c) && freshness_is_current(c->n) && access_file_is_edited(c->n);
    c->again = !awaits_operator && hold(c->n, conn);
    if (c->again) {
        return false;
    }
    refuse_unconfirmed(c);
    conn->admission.unmet |= state_set_by(c);
    conn->multi_refused = true;
    if (conn->multi && is_command(c, "EXEC")) {
        multi_state_reset(c->n, conn);
    }
    return false;
}

/* Returns true for the commands with which an operator resolves an edited ACL_FILE. */
static bool resolves_edit(const struct call *c)
{
    static const char *const subcommands[] = {"LOAD", "SAVE", "LIST", NULL};
    return c->cmd->flags & CMD_NO_AUTH || (is_command(c, "ACL") && c->argc > 1 && is_among(c->argv[1], subcommands));
}

bool admission_allows(struct call *c)
{
    bool is_edited = c->n->opt.acl_file != NULL && access_file_is_edited(c->n); /* Most nodes can skip the call. */
    bool current = freshness_use(c->n) && (!is_edited || resolves_edit(c));
    return (current && c->conn->admission.unmet == 0) || decide(c, current);
}

void admission_selected(struct conn *c)
{
    c->admission.unmet &= (uint8_t)~UNMET_DATABASE;
}

static bool is_status_path(const struct http_request *r)
{
    return access_path_has_public_part(r) || slice_eq(r->path, SLICE_LIT("/cluster")) ||
           slice_eq(r->path, SLICE_LIT("/raft/state")) || slice_eq(r->path, SLICE_LIT("/consensus/state")) ||
           slice_eq(r->path, SLICE_LIT("/openapi.json")) || access_path_is_metrics(r);
}

enum admission admission_of_http(struct node *n, struct conn *c, const struct http_request *r, const slice_t *user)
{
    if (access_path_is_open(r)) {
        return ADMISSION_YES;
    }
    /* Health probes and unauthenticated clients are never held, and do not make the node reconfirm its access rules. */
    if (user == NULL && (access_path_has_public_part(r) || n->opt.requirepass[0] != '\0')) {
        return access_table_missing(n) && n->opt.requirepass[0] == '\0' ? ADMISSION_NO : ADMISSION_YES;
    }
    if ((freshness_use(n) && !access_file_is_edited(n)) ||
        (is_status_path(r) && (user != NULL ? logs_in_locally(n, *user) : !access_table_missing(n)))) {
        return ADMISSION_YES;
    }
    return hold(n, c) ? ADMISSION_LATER : ADMISSION_NO;
}

bool admission_refuses(struct call *c)
{
    if (freshness_use(c->n) || !freshness_has_lapsed(c->n) || needs_no_current_rules(c)) {
        return false;
    }
    /* The upload of a long argument has no visible effect, and its command is checked again once it is complete. */
    if (freshness_is_pending(c->n) && c->argv == c->conn->resp.argv && c->argc == c->conn->resp.long_at) {
        return false;
    }
    refuse_unconfirmed(c);
    return true;
}

bool admission_delays_refusal(struct node *n, struct conn *c)
{
    return !freshness_is_current(n) && hold(n, c);
}

bool admission_allows_push(struct node *n, struct conn *c)
{
    if ((freshness_use(n) || !freshness_has_lapsed(n)) && !access_file_is_edited(n)) {
        return true;
    }
    conn_close(n, c);
    return false;
}

void admission_logged_in(struct node *n, struct conn *c)
{
    c->admission.provisional = c->kind == DOOR_RESP && c->authenticated && !freshness_use(n);
    access_node(n)->freshness.awaited |= c->admission.provisional;
}

void admission_timers(struct node *n, struct conn *c)
{
    if (c->admission.held && n->now_ms >= c->admission.wake_ms) {
        release(n, c);
    } else if (c->admission.held) {
        doors_wake(n, c->admission.wake_ms);
    }
}

/* Rechecks a connection that became user default, without a password or by REQUIREPASS, while the access rules were
 * unconfirmed. It is logged out if the confirmed rules do not allow that login. */
static void check_provisional_login(struct node *n, struct conn *c)
{
    c->admission.provisional = false;
    if (c->account != NULL && (c->implicit_login ? !access_is_open(n) : !c->account->on)) {
        conn_log_in(n, c, NULL);
        conn_clock_data(n, c);
    }
}

void admission_rules_confirmed(struct node *n)
{
    list_each (it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (c->admission.provisional) {
            check_provisional_login(n, c);
        }
        c->admission.deadline_ms = 0;
        if (c->admission.held) {
            c->unauthenticated_since_ms = n->now_ms; /* The client is not to blame for the delay of its login. */
            release(n, c);
        }
    }
}

void admission_rules_lapsed(struct node *n)
{
    if (access_node(n)->freshness.confirmed && !access_awaits_file(n)) {
        node_log(n, LOG_WARN, ABOUT(AUDIT), "clients are refused: %s", ADMISSION_UNCONFIRMED);
    }
    list_each_safe (it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (c->watcher != NULL) {
            watcher_end(n, c);
            conn_end(n, c);
        }
    }
}
