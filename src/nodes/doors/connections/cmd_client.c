/* Implements the CLIENT command: dispatches its subcommands, including those that services add, and handles the simple
 * ones. Replies and error texts follow Redis. */
#include "nodes/doors/service_api.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/connections/client_pause.h"
#include "utils/number.h"

#include <stdio.h>

enum { SHORT_NAME_BYTES = 64 };

/* Returns true if Redis would accept this as a client name: printable ASCII without spaces. */
static bool name_ok(slice_t s)
{
    for (size_t i = 0; i < s.len; i++) {
        if (s.ptr[i] < '!' || s.ptr[i] > '~') {
            return false;
        }
    }
    return true;
}

/* Returns what a name adds to CLIENT_MEMORY. A short one is part of the fixed cost of its connection. */
static int64_t name_cost(const struct buf *name)
{
    return name->len > SHORT_NAME_BYTES ? (int64_t)name->cap : 0;
}

void client_store_name(struct node *n, struct conn *c, struct buf *name, slice_t value)
{
    int64_t before = name_cost(name);
    buf_fini(name);
    buf_append_slice(name, value);
    conn_holds_long(n, c, name_cost(name) - before);
}

/* Returns false, with an error that begins with `what`, if the value is not a valid name. */
static bool try_store_name(struct call *c, slice_t what, struct buf *name, slice_t value)
{
    if (value.len > LIMIT_NAME_BYTES) {
        call_error(c, "ERR", "%.*s cannot have more than %d bytes.", shown_length(what), (const char *)what.ptr,
                   LIMIT_NAME_BYTES);
        return false;
    }
    if (!name_ok(value)) {
        call_error(c, "ERR", "%.*s cannot contain spaces, newlines or special characters.", shown_length(what),
                   (const char *)what.ptr);
        return false;
    }
    client_store_name(c->n, c->conn, name, value);
    return true;
}

bool client_try_set_name(struct call *c, slice_t name)
{
    return try_store_name(c, SLICE_LIT("Client names"), &c->conn->name, name);
}

static void client_setinfo(struct call *c)
{
    slice_t what = c->argv[2], v = c->argv[3];
    bool name = slice_ieq(what, "LIB-NAME");
    if (!name && !slice_ieq(what, "LIB-VER")) {
        call_error(c, "ERR", "Unrecognized option '%.*s'", shown_length(what), (const char *)what.ptr);
    } else if (try_store_name(c, what, name ? &c->conn->lib_name : &c->conn->lib_ver, v)) {
        resp_simple(c->reply, "OK");
    }
}

static void client_id(struct call *c)
{
    resp_u64(c->reply, c->conn->id);
}

static void client_getname(struct call *c)
{
    if (c->conn->name.len > 0) {
        resp_bulk(c->reply, buf_slice(&c->conn->name));
    } else {
        resp_null(c->reply);
    }
}

static void client_setname(struct call *c)
{
    if (client_try_set_name(c, c->argv[2])) {
        resp_simple(c->reply, "OK");
    }
}

static bool on_or_off(struct call *c)
{
    bool ok = slice_ieq(c->argv[2], "ON") || slice_ieq(c->argv[2], "OFF");
    ok ? resp_simple(c->reply, "OK") : call_error(c, "ERR", "syntax error");
    return ok;
}

static void client_no_evict(struct call *c)
{
    if (on_or_off(c)) {
        c->conn->no_evict = slice_ieq(c->argv[2], "ON");
    }
}

/* CLIENT NO-TOUCH is accepted but has no effect. In Redis it keeps a client's reads out of the eviction statistics;
 * here all reads count when a node decides which keys to cache or to evict. */
static void client_no_touch(struct call *c)
{
    on_or_off(c);
}

void client_enable_replies(struct call *c)
{
    c->conn->mute = false;
    conn_slot(c->conn, c->slot)->silent = false;
}

static void client_reply(struct call *c)
{
    slice_t how = c->argv[2];
    if (slice_ieq(how, "ON")) {
        client_enable_replies(c);
        resp_simple(c->reply, "OK");
    } else if (slice_ieq(how, "OFF")) {
        c->conn->mute = conn_slot(c->conn, c->slot)->silent = true;
    } else if (slice_ieq(how, "SKIP")) {
        conn_slot(c->conn, c->slot)->silent = true;
        c->conn->skipped_slot = c->slot + 1;
    } else {
        call_error(c, "ERR", "syntax error");
    }
}

static void client_unblock_id(struct call *c)
{
    enum unblock how = c->argc == 4 && slice_ieq(c->argv[3], "ERROR") ? UNBLOCK_ERROR : UNBLOCK_TIMEOUT;
    int64_t id;
    if (c->argc == 4 && how == UNBLOCK_TIMEOUT && !slice_ieq(c->argv[3], "TIMEOUT")) {
        call_error(c, "ERR", "CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
    } else if (!number_parse(c->argv[2], &id)) {
        call_error(c, "ERR", "value is not an integer or out of range");
    } else {
        struct conn *o = id > 0 ? conn_find(c->n, (conn_id_t)id) : NULL;
        resp_int(c->reply, o != NULL && blocked_end_oldest(c->n, o, how));
    }
}

static void client_help(struct call *c);

static const struct client_subcommand own_subcommands[] = {
    {"getname", "", 2, 2, client_getname},
    {"help", "", 2, 2, client_help},
    {"id", "", 2, 2, client_id},
    {"info", "", 2, 2, client_info},
    {"kill",
     "<address | [ID client-id] [TYPE type] [ADDR address] [LADDR address] [USER user] [MAXAGE seconds] [SKIPME <YES | "
     "NO>]>",
     3, 0, client_kill},
    {"list", "[TYPE type | ID client-id ...]", 2, 0, client_list},
    {"no-evict", "<ON | OFF>", 3, 3, client_no_evict},
    {"no-touch", "<ON | OFF>", 3, 3, client_no_touch},
    {"pause", "milliseconds [WRITE | ALL]", 3, 4, client_pause},
    {"reply", "<ON | OFF | SKIP>", 3, 3, client_reply},
    {"setinfo", "<LIB-NAME name | LIB-VER version>", 4, 4, client_setinfo},
    {"setname", "name", 3, 3, client_setname},
    {"unblock", "client-id [TIMEOUT | ERROR]", 3, 4, client_unblock_id},
    {"unpause", "", 2, 2, client_unpause},
    {NULL, NULL, 0, 0, NULL},
};

/* Iterates over this file's subcommands and then over those of the services. Both the subcommand and the API cursor
 * start as NULL. Returns NULL after the last subcommand. */
static const struct client_subcommand *next_subcommand(const struct client_subcommand *entry,
                                                       const struct service_api **api)
{
    const struct client_subcommand *next = entry != NULL ? entry + 1 : own_subcommands;
    while (next == NULL || next->name == NULL) {
        *api = api_next(*api);
        if (*api == NULL) {
            return NULL;
        }
        next = (*api)->client_subcommands;
    }
    return next;
}

static void client_help(struct call *c)
{
    const struct service_api *api = NULL;
    uint32_t n = 0;
    for (const struct client_subcommand *entry = NULL; (entry = next_subcommand(entry, &api)) != NULL;) {
        n++;
    }
    resp_array(c->reply, n + 1);
    resp_simple(c->reply, "CLIENT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    for (const struct client_subcommand *entry = NULL; (entry = next_subcommand(entry, &api)) != NULL;) {
        char line[160];
        snprintf(line, sizeof line, "%s %s", entry->name, entry->syntax);
        resp_simple(c->reply, line);
    }
}

static void handle_client(struct call *c)
{
    slice_t sub = c->argv[1];
    const struct service_api *api = NULL;
    const struct client_subcommand *entry = NULL;
    while ((entry = next_subcommand(entry, &api)) != NULL && !slice_ieq(sub, entry->name)) {
    }
    if (entry == NULL) {
        call_error(c, "ERR", "unknown subcommand '%.*s'. Try CLIENT HELP.", shown_length(sub), (const char *)sub.ptr);
    } else if (c->argc < entry->argc_min || (c->argc > entry->argc_max && entry->argc_max == entry->argc_min)) {
        call_error(c, "ERR", "wrong number of arguments for 'client|%s' command", entry->name);
    } else if (c->argc > entry->argc_max && entry->argc_max != 0) {
        call_error(c, "ERR", "unknown subcommand or wrong number of arguments for '%.*s'. Try CLIENT HELP.",
                   shown_length(sub), (const char *)sub.ptr);
    } else {
        entry->fn(c);
    }
}

static const struct command ROWS[] = {
    {"CLIENT", -2, CMD_READ | CMD_KEEPS_CACHING, handle_client, "connection",
     "Names, lists and closes client connections.", "subcommand [argument ...]", "0.1.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table cmd_client_rows = COMMAND_TABLE(ROWS);
