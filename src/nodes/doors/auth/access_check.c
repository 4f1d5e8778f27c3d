/* Authorises commands, for RESP and HTTP alike.
 *
 * A connection belongs to a user (nodes/access/), who has rights by command, by category and by name. find_key_args.c
 * finds the keys, topics and resources among the arguments. An HTTP route that runs no command is checked against a
 * command that reveals the same data (http_lacks_right). */
#include "nodes/doors/auth/access_check.h"

#include "nodes/access/accounts.h"
#include "nodes/doors/transactions/multi.h"
#include "nodes/state_machine/idem.h"

bool access_is_open(const struct node *n)
{
    const struct access_node *h = access_node(n);
    return h->loaded && n->opt.requirepass[0] == '\0' && h->default_account->on && h->default_account->nopass &&
           !h->default_locked;
}

slice_t access_user(const struct conn *c)
{
    return c->account != NULL ? buf_slice(&c->account->name) : SLICE_NONE;
}

uint64_t access_id_user(const struct call *c)
{
    return idem_user(access_user(c->conn));
}

bool access_path_is_probe(const struct http_request *r)
{
    return slice_eq(r->path, SLICE_LIT("/readyz")) || slice_eq(r->path, SLICE_LIT("/livez")) ||
           slice_eq(r->path, SLICE_LIT("/servez"));
}

bool access_path_is_metrics(const struct http_request *r)
{
    return slice_eq(r->path, SLICE_LIT("/metrics"));
}

bool access_may_scrape(const struct node *n, const struct conn *c)
{
    return access_may(n, c, "INFO", NULL) && access_may(n, c, "QUEUE.LIST", NULL) &&
           access_databases(n, c, "QUEUE.LIST") == EVERY_DATABASE;
}

bool access_path_is_open(const struct http_request *r)
{
    static const char manual[] = "/docs/", console[] = "/console/";
    return access_path_is_probe(r) || slice_eq(r->path, SLICE_LIT("/docs")) ||
           (r->path.len >= sizeof manual - 1 && memcmp(r->path.ptr, manual, sizeof manual - 1) == 0) ||
           (r->path.len >= sizeof console && memcmp(r->path.ptr, console, sizeof console - 1) == 0);
}

bool access_path_has_public_part(const struct http_request *r)
{
    slice_t details;
    return slice_eq(r->path, SLICE_LIT("/health")) ||
           (slice_eq(r->path, SLICE_LIT("/")) && !http_query(r, "cluster", &details));
}

bool access_may(const struct node *n, const struct conn *c, const char *command, const slice_t *name)
{
    return access_may_in(n, c, c->db, command, name);
}

bool access_may_in(const struct node *n, const struct conn *c, uint32_t database, const char *command,
                   const slice_t *name)
{
    if (!c->authenticated || c->account->rights.all) {
        return c->authenticated;
    }
    const slice_t argv[] = {slice_str(command), name != NULL ? *name : SLICE_NONE};
    const struct access_catalogue *k = access_node(n)->catalogue;
    struct access_refusal refusal;
    return access_rights_allow(&c->account->rights, k, k->entries[access_command_id(k, argv[0])].cmd, argv,
                               name != NULL ? 2 : 1, database, &refusal);
}

bool access_may_push(struct node *n, struct conn *c, const char *command, const slice_t *stored)
{
    slice_t whole = stored != NULL ? *stored : SLICE_LIT(""), name = name_strip_db_prefix(c, whole);
    return admission_allows_push(n, c) &&
           access_may_in(n, c, database_of(whole), command, stored != NULL ? &name : NULL);
}

uint32_t access_databases(const struct node *n, const struct conn *c, const char *command)
{
    uint32_t id = access_command_id(access_node(n)->catalogue, slice_str(command));
    return c->authenticated ? access_rights_databases(&c->account->rights, id) : 0;
}

bool access_is_unrestricted(const struct conn *c)
{
    return c->authenticated && c->account->rights.all;
}

bool access_is_confined(const struct conn *c)
{
    return c->authenticated && c->account->rights.is_confined;
}

bool access_is_worker(const struct conn *c)
{
    return c->authenticated && c->account->is_worker;
}

bool access_reads_all(const struct conn *c)
{
    return c->authenticated && access_rights_read_all(&c->account->rights);
}

/* Refuses most commands on a subscribed RESP2 connection, whose client could not tell a reply from a message. */
static bool refuse_subscribed(struct call *c)
{
    if (c->conn->proto == 3 || c->cmd->flags & CMD_SUBSCRIBED_OK) {
        return false;
    }
    char name[COMMAND_NAME_MAX + 1];
    command_lower_name(c->cmd, name);
    call_error(
        c, "ERR",
        "Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
        name);
    return true;
}

static bool refuse_unauthenticated(struct call *c)
{
    if (access_is_loaded(c->n)) {
        call_error(c, "NOAUTH", "Authentication required.");
    } else {
        call_error(c, "LOADING", "%s", admission_unconfirmed_text(c->n));
    }
    return true;
}

/* Returns true, with a NOPERM error in Redis' wording, if the user's rights do not allow the command. */
static bool refuse_by_rights(struct call *c, uint32_t database)
{
    static const enum acl_reason reasons[] = {[ACCESS_NO_COMMAND] = ACL_REASON_COMMAND,
                                              [ACCESS_NO_DATABASE] = ACL_REASON_DATABASE,
                                              [ACCESS_NO_KEY] = ACL_REASON_KEY,
                                              [ACCESS_NO_CHANNEL] = ACL_REASON_CHANNEL};
    const struct access_account *a = c->conn->account;
    struct access_refusal refusal;
    if (access_rights_allow(&a->rights, access_node(c->n)->catalogue, c->cmd, c->argv, c->argc, database, &refusal) ||
        access_rights_allow_as_del(&a->rights, access_node(c->n)->catalogue, c->argv, c->argc, database, &refusal)) {
        return false;
    }
    c->conn->multi_refused = true;
    acl_log_add(c->n, c->conn, reasons[refusal.verdict], buf_slice(&a->name), refusal.object);
    if (refusal.verdict == ACCESS_NO_COMMAND) {
        call_error(c, "NOPERM", "this user has no permissions to run the '%.*s' command", (int)refusal.object.len,
                   (const char *)refusal.object.ptr);
    } else if (refusal.verdict == ACCESS_NO_DATABASE) {
        call_error(c, "NOPERM", "No permissions to access database %s%s", refusal.name,
                   refusal.needs_every_database ? ": this command needs the ACL rule alldbs" : "");
    } else if (refusal.verdict == ACCESS_NO_KEY && refusal.object.ptr == c->argv[0].ptr) {
        call_error(c, "NOPERM",
                   "this user has no permissions to read every name, which %s requires: add the ACL rule %%R~*",
                   c->cmd->name);
    } else {
        call_error(c, "NOPERM", "this user has no permissions to access one of the %s used as arguments",
                   refusal.verdict == ACCESS_NO_KEY ? "keys" : "channels");
    }
    return true;
}

/* Refuses a command that is newer than the cluster's version, and with it the transaction that it was meant for. */
static bool refuse_too_new(struct call *c)
{
    bool too_new = !arg_needs_version(c, c->cmd->name, c->cmd->cluster_version);
    c->conn->multi_refused |= too_new;
    return too_new;
}

bool access_refuses(struct call *c)
{
    bool is_queued = c->conn->multi && c->transaction == NULL;
    return access_refuses_in(c, is_queued ? multi_database(c->conn, c->conn->multi_state) : c->conn->db);
}

bool access_refuses_in(struct call *c, uint32_t database)
{
    const struct conn *conn = c->conn;
    if (admission_refuses(c)) {
        return true;
    }
    if (!conn->authenticated && !(c->cmd->flags & CMD_NO_AUTH)) {
        return refuse_unauthenticated(c);
    }
    if (c->n->divergence.found && command_operation(c->cmd) != METRIC_OPERATION_OTHER) {
        call_error(c, "NOQUORUM", DIVERGED_TEXT ": nothing was done, retry on another node");
        return true;
    }
    return (conn->authenticated && !conn->account->rights.all && refuse_by_rights(c, database)) ||
           (conn_is_subscriber(conn) && refuse_subscribed(c)) ||
           (c->cmd->cluster_version > CLUSTER_VERSION_FLOOR && refuse_too_new(c));
}
